// The page that teaches Raft, as docs/learn.md promises it. It is opened as a file.

const assert = require("node:assert/strict");
const { execFileSync, spawn } = require("node:child_process");
const { once } = require("node:events");
const { readFileSync } = require("node:fs");
const { createInterface } = require("node:readline");
const { gzipSync } = require("node:zlib");
const { eventually, isInSight } = require("../stage.js");
const { FILE, ROOT, onPage, open, pathOf, press, scriptsOf } = require("./on_page.js");
const { generator } = require("./random.js");

/** Returns the sentence that the native tests have written under each block but the first. */
const sentences = (script) => readFileSync(pathOf(script), "utf8").match(/(?<=^---\n).*/gm).slice(1);

const shows = (page, selector, hasText) => page.locator(selector, { hasText }).first().waitFor();
const violations = (page) => page.locator("#properties .bad").count();
const cluster = (page) => page.locator("#traffic, #cluster").allTextContents();

async function sharedLink(page) {
  await page.click("#share");
  return page.url().split("#")[1];
}

/** Runs in the browser. Clicks buttons, a share of them at random and the others as a busy cluster would. */
function clickAround({ seed, steps, percentRandom }) {
  const below = window.generator(seed);
  const usable = (selector) => [...document.querySelectorAll(`${selector}[aria-disabled=false]`)];
  return Array.from({ length: steps }, () => {
    const all = usable("[data-command]");
    const wanted = ["[data-label=Deliver]", "[data-label=Sync]", "[data-role=leader] [data-label=Write]", "[data-label=Timeout]"];
    const button = (below(100) >= percentRandom && wanted.flatMap(usable)[0]) || all[below(all.length)];
    const { command } = button.dataset;
    button.click();
    return { command, trace: document.getElementById("trace").textContent };
  });
}

onPage("every lesson is played by clicks, and each leads to the next", async (page) => {
  await open(page, "");
  for (const script of scriptsOf("lessons")) {
    await page.waitForSelector(`#scripts [aria-current][href$="${script}"]`);
    for (const sentence of sentences(script)) {
      await page.click("#next");
      assert.equal(await page.textContent("#sentence"), sentence);
    }
    assert.match(await page.textContent("#excerpt"), /(paper|thesis), .*states\/src/s);
    assert.equal(await violations(page), 0);
    await page.click("#next");
  }
  await shows(page, "#progress", "Challenge 1");
});

onPage("a lesson is played by keyboard alone, on a narrow screen, with motion", async (page) => {
  const reach = async (selector, key = "Tab") => {
    for (let tabs = 0; !(await page.evaluate((it) => document.activeElement.matches(it), selector)); tabs++) {
      assert.ok(tabs < 150, `${selector} cannot be reached`);
      await page.keyboard.press(key);
    }
    await page.keyboard.press("Enter");
  };
  await open(page, "");
  await reach("[href$=replication]");
  await shows(page, "h1", "Replication");
  const expected = sentences("lessons/3-replication");
  for (const sentence of expected) {
    await reach("#next");
    assert.equal(await page.textContent("#sentence"), sentence);
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth), 0);
  }
  await page.keyboard.press("ArrowLeft");
  assert.equal(await page.textContent("#sentence"), expected.at(-2));
  // In Firefox, Tab does not wrap around at the end of the page.
  await reach("[aria-label='Write n1']", "Shift+Tab");
  await reach("#messages li:first-child [data-label=Drop]", "Shift+Tab");
  await page.keyboard.press("Enter");
  await shows(page, "#sentence", "drops the AppendEntries from n1 to n3");
  assert.equal(await page.evaluate(() => document.activeElement.textContent), "Deliver all");
}, { viewport: { width: 360, height: 740 }, reducedMotion: "no-preference" });

onPage("every solution loses a write, and none does with the rule on", async (page) => {
  for (const script of scriptsOf("challenges")) {
    await open(page, `script=${script}`);
    await page.getByText("A hint").click();
    assert.match(await page.innerText("#hint"), /\w+ \w+/);
    const expected = sentences(script);
    for (let step = 0; step < expected.length; step++) {
      assert.doesNotMatch(await page.textContent("#verdict"), /lost|assertion/);
      await page.click("#next");
      assert.doesNotMatch(await page.textContent("#count"), /skipped/);
    }
    assert.match(await page.textContent("#verdict"), /^A committed write is lost/, script);
    await page.uncheck("#broken");
    assert.match(await page.textContent("#verdict"), /^Nothing is lost/, script);
    await page.click("#restart");
    for (const sentence of expected) {
      await page.click("#next");
      assert.equal(await page.textContent("#sentence"), sentence);
      assert.equal(await violations(page), 0);
    }
  }
});

onPage("a write is lost by hand, and the link shows the same", async (page) => {
  await open(page, "script=challenges/2-acknowledgement-before-sync");
  await press(page, "Partition n3", "Write n1", "Sync n1", "Deliver AppendEntries from n1 to n2");
  await press(page, "Deliver AppendEntriesReply from n2 to n1", "Crash n2", "Restart n2", "Crash n1", "Heal", "Timeout n3", "Settle");
  await shows(page, "#verdict", "A committed write is lost");
  const seen = await cluster(page);
  await open(page, await sharedLink(page));
  assert.deepEqual(await cluster(page), seen);
  await page.uncheck("#broken");
  await shows(page, "#verdict", "Nothing is lost");
  await page.locator("#position").fill("6");
  await shows(page, "#sentence", "Skipped “deliver from=n2 to=n1 nth=1”");
});

onPage("a failed assertion is shown, and can be undone", async (page) => {
  await open(page, "script=challenges/3-truncates-on-a-stale-append");
  for (let step = 0; step < 3; step++) await page.click("#next");
  await press(page, "Timeout n1", "Settle");
  await shows(page, "#verdict", /An assertion failed.*states\/src\/replica.rs.*commit index ≤ last/s);
  await open(page, await sharedLink(page));
  await shows(page, "#verdict", "An assertion failed");
  await press(page, "Undo", "Drop Heartbeat from n1 to n2");
  await shows(page, "#sentence", "drops the Heartbeat");
});

onPage("it runs by itself, and steps are undone and redone", async (page) => {
  await open(page, "script=sandbox/5-nodes");
  const empty = await cluster(page);
  await page.selectOption("#speed", "Fastest");
  await press(page, "Run");
  await page.waitForSelector(".row .committed");
  await press(page, "Pause");
  const seen = await cluster(page);
  await press(page, "Undo");
  assert.notDeepEqual(await cluster(page), seen);
  await press(page, "Redo");
  assert.deepEqual(await cluster(page), seen);
  await press(page, "Start over");
  assert.deepEqual(await cluster(page), empty);
  await page.goBack();
  await page.waitForSelector(".row .committed");
  assert.deepEqual(await cluster(page), seen);
});

onPage("the → key goes on with the lesson after a move of one's own", async (page) => {
  await open(page, "script=lessons/3-replication");
  await page.keyboard.press("ArrowRight");
  await press(page, "Read n1");
  for (const key of ["ArrowLeft", "ArrowRight"]) await page.keyboard.press(key);
  await shows(page, "#prose", "your own moves");
  for (let count = 0; count < 3; count++) await page.keyboard.press("ArrowRight");
  assert.match(await page.textContent("#progress"), /step 3 of/);
});

onPage("the → key never replaces an attempt at a challenge", async (page) => {
  await open(page, "script=challenges/2-acknowledgement-before-sync");
  await press(page, "Partition n3", "Write n1", "Sync n1");
  const attempt = await cluster(page);
  for (const key of ["ArrowLeft", "ArrowRight", "ArrowRight"]) await page.keyboard.press(key);
  assert.deepEqual(await cluster(page), attempt);
});

onPage("on a small laptop, each step's text is in sight together with the messages and all logs", async (page) => {
  for (const script of scriptsOf("lessons")) {
    await open(page, `script=${script}`);
    for (const sentence of sentences(script)) {
      // Before a click, Playwright would scroll Firefox.
      await page.keyboard.press("ArrowRight");
      for (const part of ["#prose", "#network", "#nodes .row:last-child .entries"]) assert.ok(await isInSight(page, part), `${part} at: ${sentence}`);
    }
  }
}, { viewport: { width: 1280, height: 800 } });

onPage("the address follows a fast run, and has a challenge's switch before the first move", async (page) => {
  await open(page, "script=sandbox/3-nodes");
  await page.selectOption("#speed", "Fast");
  await press(page, "Run");
  await eventually(async () => assert.match(await page.evaluate(() => location.hash), /moves=timeout/));
  await page.reload();
  await page.waitForSelector("#undo[aria-disabled=false]");

  await open(page, "script=challenges/1-quorum-of-half");
  await page.uncheck("#broken");
  await open(page, await sharedLink(page));
  assert.equal(await page.isChecked("#broken"), false);
});

onPage("an exercise stays while the learner goes back for it", async (page) => {
  await open(page, "script=lessons/5-old-terms");
  for (let step = 0; step < 6; step++) await page.click("#next");
  const exercise = await page.textContent(".try");
  await press(page, "Undo", "Undo");
  assert.match(await page.textContent("#progress"), new RegExp(exercise.match(/step \d/)[0]));
  assert.equal(await page.textContent(".try"), exercise);
  await press(page, "Settle");
  assert.equal(await page.textContent(".try"), exercise);
  await eventually(async () => assert.match(await page.evaluate(() => location.hash), /moves=settle/));
  await page.reload();
  await shows(page, ".try", exercise);
  await page.click("[href$=pre-vote]");
  await shows(page, "h1", "Pre-vote");
  assert.equal(await page.locator(".try").count(), 0);
});

const PHONE = { viewport: { width: 360, height: 740 } };

onPage("on a phone, the nodes' buttons stay in place while messages come and go", async (page) => {
  await open(page, "script=sandbox/3-nodes");
  await press(page, "Timeout n1", "Settle");
  const places = new Set();
  for (const name of ["Timeout n1", "Deliver all", "Deliver all", "Write n1", "Deliver all", "Settle"]) {
    await press(page, name);
    places.add(await page.locator(".row .buttons").evaluateAll((rows) => rows.map((row) => row.offsetTop).join()));
  }
  assert.equal(places.size, 1, [...places].join(" | "));
}, PHONE);

onPage("a new lesson's title, a lost write and a notice come into sight", async (page) => {
  const scrollDown = () => page.evaluate(() => scrollTo(0, document.body.scrollHeight));
  await open(page, "script=challenges/1-quorum-of-half");
  await page.click("#next");
  await scrollDown();
  await page.click("#next");
  assert.ok(await isInSight(page, "#verdict"));
  await scrollDown();
  await page.click("#next");
  await shows(page, "#progress", "Challenge 2");
  assert.ok(await isInSight(page, "#guide"));
  await open(page, "");
  await scrollDown();
  await page.evaluate(() => (location.hash = "damaged"));
  await shows(page, "#notice", "is damaged");
  assert.ok(await isInSight(page, "#notice"));
}, PHONE);

onPage("with half of the voters as a quorum, time passes and the clocks cause no panic", async (page) => {
  await page.addInitScript(`window.generator = ${generator}`);
  await open(page, "script=challenges/1-quorum-of-half");
  await page.selectOption("#speed", "Fastest");
  await press(page, "Run");
  await shows(page, "#clock", /at \d{4} ms/);
  assert.match(await page.textContent(".row[data-role=leader]"), /term 1,/);
  for (let seed = 1; seed <= 10; seed++) {
    await open(page, "script=challenges/1-quorum-of-half");
    await page.evaluate(clickAround, { seed, steps: 150, percentRandom: 40 });
    assert.doesNotMatch(await page.textContent("#verdict"), /wall_clocks/);
  }
});

onPage("a bad link gives a message, and its text stays text", async (page) => {
  await open(page, "script=sandbox/3-nodes");
  await press(page, "Timeout n1", "Settle");
  const [good, markup] = [await sharedLink(page), "<img src=x>"];
  for (const [hash, message] of [
    [good.slice(0, -25), "is damaged"],
    [good.replace("n1", "n2"), "is damaged"],
    [good.replace("settle", markup), "is damaged"],
    ["%E0%A4%A", "is damaged"],
    [good.replace("settle", "heal,".repeat(5001)), "is too long"],
    [good + "0".repeat(1_000_000), "is too long"],
    [good.replace(/version=[^&]*/, "version=0.1.0"), "is for version “0.1.0”"],
    [good.replace(/version=[^&]*/, `version=${markup}`), `“${markup}”`],
    [`script=${markup}`, `does not exist: “${markup}”`],
  ]) {
    await open(page, hash);
    assert.ok((await page.innerText("#notice")).includes(message), message);
    assert.equal(await page.textContent("h1"), "An election");
    assert.equal(await page.locator("img").count(), 0);
  }
  const [{ digest }] = native("sandbox/3-nodes", [`1 ${markup}`]);
  await open(page, good.replace(/moves=.*/, `moves=${encodeURIComponent(markup)}&sum=${digest}`));
  await shows(page, "#sentence", `Skipped “${markup}”`);
  assert.equal(await page.locator("img").count(), 0);
});

function native(script, schedules) {
  const words = ["run", "--quiet", "--locked", "-p", "learn", "--example", "replay", "--", pathOf(script)];
  const output = execFileSync("cargo", words, { cwd: ROOT, input: schedules.join("\n"), maxBuffer: 1 << 28 });
  return String(output).trimEnd().split("\n").map((line) => JSON.parse(line));
}

onPage("twenty random schedules give the same trace natively", async (page) => {
  await page.addInitScript(`window.generator = ${generator}`);
  const scripts = [...scriptsOf("sandbox"), ...scriptsOf("lessons")];
  for (let seed = 1; seed <= 20; seed++) {
    const script = scripts[seed % scripts.length];
    await open(page, `script=${script}`);
    const steps = await page.evaluate(clickAround, { seed, steps: 100, percentRandom: 40 });
    const commands = steps.map(({ command }) => command);
    const views = native(script, commands.map((_, last) => `1 ${commands.slice(0, last + 1)}`));
    assert.deepEqual(steps.map(({ trace }) => trace), views.map(({ trace }) => trace));
    assert.equal(await violations(page), 0);
  }
});

onPage("the page is under 1 MB compressed, and a step takes under 50 ms after 1,000", async (page, context) => {
  const bytes = gzipSync(readFileSync(FILE)).length;
  context.diagnostic(`${bytes} bytes compressed`);
  assert.ok(bytes < 1_000_000);
  await page.addInitScript(`window.generator = ${generator}`);
  await open(page, "script=sandbox/5-nodes");
  await page.evaluate(clickAround, { seed: 1, steps: 1000, percentRandom: 2 });
  for (const selector of ["[data-label=Write][aria-disabled=false]", "#undo"]) {
    const times = await page.evaluate((it) => Array.from({ length: 21 }, () => {
      const start = performance.now();
      document.querySelector(it).click();
      document.body.getBoundingClientRect(); // includes the layout
      return Math.round(performance.now() - start);
    }).sort((a, b) => a - b), selector);
    context.diagnostic(`${selector}: median ${times[10]} ms, longest ${times[20]} ms`);
    assert.ok(times[10] < 50);
  }
  assert.equal(await page.inputValue("#position"), "1001");
});

onPage("one command serves the page", async (page, context) => {
  const server = spawn(`${ROOT}/learn/run`, { stdio: ["ignore", "pipe", "ignore"] });
  const ended = once(server, "exit");
  context.after(() => server.kill() && ended);
  let address;
  for await (const line of createInterface(server.stdout)) {
    if ((address = line.match(/http:\/\/127\.0\.0\.1:\d+\//)?.[0])) break;
  }
  await page.goto(address);
  await shows(page, "h1", "An election");
});
