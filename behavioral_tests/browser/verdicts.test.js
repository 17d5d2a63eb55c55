// The live page says what `raft status` and `raft doctor` say.

const assert = require("node:assert/strict");
const { onStage } = require("./on_stage.js");
const { eventually } = require("./stage.js");

/** Leaves what the page and a terminal have in common. Times and rates differ from call to call. */
const letters = (text) => text.replace(/\d+(\.\d+)? m?s\b/g, "").replace(/[^\p{L}\d]/gu, "").toLowerCase();

/** Waits until the page has this colour and finding, and each verdict is that of its command. */
function agrees(stage, colour, finding) {
  const { page } = stage;
  return eventually(async () => {
    const [status, doctor] = await Promise.all([stage.command("status"), stage.command("doctor", "--last", "30s")]);
    assert.equal(letters(await page.textContent(`#health`).then((text) => text.split(".")[0])), letters(status.lines.at(-1)));
    assert.equal(await page.getAttribute("#health b", "class"), colour);
    const kinds = doctor.lines.flatMap((line) => line.match(/^([a-z-]+): /)?.[1] ?? []).sort();
    assert.deepEqual((await page.locator("#diagnosis li > code").allTextContents()).sort(), kinds);
    assert.equal(await page.locator("#diagnosis .good").count(), doctor.code === 0 ? 1 : 0);
    if (!finding) return;
    const first = doctor.lines.findIndex((line) => line.startsWith(`${finding}: `));
    assert.ok(first >= 0, doctor.lines.join("\n"));
    const end = doctor.lines.findIndex((line, place) => place > first && !line.startsWith("  "));
    const shown = await page.locator("#diagnosis li", { has: page.locator("> code", { hasText: new RegExp(`^${finding}$`) }) }).allTextContents();
    assert.equal(letters(shown[0] ?? ""), letters(doctor.lines.slice(first, end < 0 ? undefined : end).join(" ")));
  });
}

onStage("the page agrees with both commands as nodes fail, and after the program has ended", async (stage, page) => {
  await agrees(stage, "good");
  assert.match(await page.textContent("#health"), /; writes work; survives 1 more failure/);
  const [one, other] = await stage.inRole("follower");
  await stage.press("Kill", one);
  await agrees(stage, "warn", "silent");
  await stage.shows("#diagnosis", `Start node ${one}`);
  await stage.press("Load on");
  await stage.press("Kill", other);
  await agrees(stage, "bad", "no-leader");
  await stage.shows("#diagnosis", "start the voters that do not answer");
  await stage.shows("#diagnosis", "says: no leader for");
  assert.doesNotMatch(await page.textContent("#findings"), /proxy|secret|TLS/);
  await stage.press("Restart", one);
  await stage.press("Restart", other);
  await stage.shows("#health .good", "survives 1 more failure");

  await stage.endDemo();
  await stage.shows("#source", "disconnected");
  assert.deepEqual([(await stage.command("status")).code, (await stage.command("doctor")).code], [69, 69]);
  assert.match(await page.textContent("#health .soft"), /Unknown/);
  assert.equal(await page.textContent("#diagnosis"), "No diagnosis for this time.");
  assert.equal((await stage.inRole("unknown")).length, 3);
  assert.equal(await page.locator(".good").count(), 0);
});

onStage("the page agrees with both commands while the memory is full, and afterwards", async (stage) => {
  stage.type(`set key ${"a".repeat(2000)}`);
  stage.type("config set maxmemory 1000");
  await agrees(stage, "bad", "memory");
  await stage.shows("#health", "memory is full");
  stage.type("config set maxmemory 100mb");
  await agrees(stage, "good");
});

onStage(
  "nothing is green once a node is gone, although the leader has yet to notice",
  async (stage, page) => {
    await page.evaluate(() => {
      const isWrong = () => document.querySelector(".node[data-role=unknown]") && document.querySelector("#health .good, #diagnosis .good");
      new MutationObserver(() => (window.wasWrong ||= Boolean(isWrong()))).observe(document.body, { subtree: true, childList: true, attributes: true });
    });
    for (const follower of await stage.inRole("follower")) stage.type(`kill ${follower}`);
    await stage.shows("#health .bad", "leader");
    assert.equal(await page.evaluate(() => window.wasWrong), false);
  },
  { words: ["--slow"] },
);

onStage("a hung majority is diagnosed within 5 s, and a page that is opened later shows the outage", async (stage, page, context) => {
  const followers = await stage.inRole("follower");
  for (const follower of followers) await stage.run(`pause ${follower}`, "paused");
  const began = Date.now();
  await stage.shows("#diagnosis li", "no-leader");
  assert.ok(Date.now() - began < 5000, `${Date.now() - began} ms`);
  await stage.shows("#diagnosis", /no leader for ([4-9]|\d\d)/);
  const lasted = (Date.now() - began) / 1000;
  for (const follower of followers) await stage.run(`resume ${follower}`, "resumed");
  await stage.shows("#health .good", "writes work");

  await stage.openLatePage(context);
  await stage.shows("#problems", /Writes were down:.* s\)/);
  const [, seconds] = (await page.textContent("#problems")).match(/\((\d+) s\)/);
  assert.ok(Math.abs(seconds - lasted) < 3, `${seconds} s instead of ${lasted} s`);
  await page.click("#problems [data-time]");
  assert.match(await page.textContent("#health .bad"), /no leader; writes wait for one/);
});

onStage("a time in which all nodes hung is an outage", async (stage, page) => {
  for (const node of [...(await stage.inRole("follower")), ...(await stage.inRole("leader"))]) stage.type(`pause ${node}`);
  await stage.shows("#health", "No node answers");
  await eventually(async () => assert.equal(await page.locator(".node", { hasText: /for ([6-9]\.\d|\d\d) s/ }).count(), 3));
  for (const node of await stage.inRole("unknown")) stage.type(`resume ${node}`);
  await stage.shows("#problems", /Writes were down:.*\(([3-9]|\d\d) s\)/);
});

onStage("a page that is opened later has a verdict for the past, and knows of a leader whose record is lost", async (stage, page, context) => {
  const [first] = await stage.inRole("leader");
  // The followers' records must reach back to a time at which they followed it.
  await stage.press("Load on");
  await stage.shows("#clients", "per second");
  await stage.press("Load off");
  const followed = Date.now() * 1e3;
  await stage.press("Kill the leader");
  await stage.press("Restart", first);
  await stage.openLatePage(context);
  await stage.shows("#health", "writes work");
  await page.evaluate((time) => {
    const button = document.body.appendChild(document.createElement("button"));
    button.dataset.time = time;
    button.click();
  }, followed);
  assert.match(await page.textContent("#health"), new RegExp(`leader ${first};.*This is from the record of node`));
  assert.match(await page.textContent("#election"), new RegExp(`Node ${first} leads term \\d+, but its record of winning is gone`));
});

onStage("voters that are cut off from each other are named as the cause", async (stage) => {
  for (const follower of await stage.inRole("follower")) await stage.press("Isolate", follower);
  await stage.shows("#diagnosis", "3 of 3 voters answer but do not all reach each other");
});

onStage("the page's own queries are not counted as requests", async (stage, page) => {
  await stage.shows("#diagnosis", "No problem found");
  const first = await page.textContent("#clock");
  await eventually(async () => assert.ok(Math.abs(Date.parse(`1970-01-01T${await page.textContent("#clock")}`) - Date.parse(`1970-01-01T${first}`)) >= 5000));
  assert.match(await page.textContent("#diagnosis"), /no request was measured/);
  assert.equal(await page.textContent("#clients"), "No client has sent a request lately.");
});
