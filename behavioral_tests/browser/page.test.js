// The live page as docs/page.md promises it, in a real browser over real nodes.

const assert = require("node:assert/strict");
const { mkdtemp, readFile, rm } = require("node:fs/promises");
const { createServer } = require("node:http");
const { once } = require("node:events");
const { tmpdir } = require("node:os");
const { after, before, test } = require("node:test");
const { Stage, launch } = require("./stage.js");

let browser;
before(async () => (browser = await launch()));
after(() => browser.close());

function onStage(name, play, { words, options } = {}) {
  test(name, async (context) => {
    const stage = await Stage.open(browser, words, options);
    context.after(() => stage.close());
    await play(stage, stage.page, context);
    assert.deepEqual(stage.errors, []);
  });
}

/** Saves a recording, ends the cluster, and opens the file. */
async function recording(stage, context) {
  const folder = await mkdtemp(`${tmpdir()}/raft-page-`);
  context.after(() => rm(folder, { recursive: true }));
  const [download] = await Promise.all([stage.page.waitForEvent("download"), stage.page.click("#save")]);
  const file = `${folder}/${download.suggestedFilename()}`;
  await download.saveAs(file);
  await stage.page.close();
  await stage.endDemo();
  stage.requests.length = 0;
  stage.page = await stage.context.newPage();
  await stage.page.goto(`file://${file}`);
  return readFile(file, "utf8");
}

/** Lets `change` alter what the server tells the page. */
function alter(page, change) {
  return page.route("**/items?*", async (route) => {
    try {
      const json = await (await route.fetch()).json();
      await route.fulfill({ json: change(json) });
    } catch (error) {
      if (!page.isClosed()) throw error;
    }
  });
}

onStage("under load the leader has a histogram for each stage", async (stage) => {
  await stage.press("Load on");
  await stage.shows("#stages tr", /(s ≤ .*){4}/);
});

onStage("the doctor names a slow link next to the clients' latency", async (stage) => {
  await stage.shows("#backups", "No continuous backup");
  await stage.press("Load on");
  await stage.shows("#diagnosis", /median .* p99 .* maximum/);
  await stage.press("Slow", (await stage.inRole("leader"))[0]);
  await stage.shows("#diagnosis li", /slow-link.*round trip/);
});

onStage("after a kill the page names the leader that raft status names, and the old one is unknown", async (stage) => {
  const [old] = await stage.inRole("leader");
  await stage.press("Kill the leader");
  const { leader, term } = stage.status();
  assert.notEqual(leader, old);
  await stage.shows("#health", `Node ${leader} leads in term ${term}. No further node may fail.`);
  await stage.shows("#election", `Node ${leader} won term ${term}`);
  await stage.shows("#troubles", `Node ${old} does not answer this page`);
  await stage.shows("#troubles", "also out of contact");
  assert.doesNotMatch(await stage.page.textContent("main"), /a different transport/);
  assert.deepEqual([await stage.inRole("leader"), await stage.inRole("unknown")], [[leader], [old]]);
  assert.deepEqual(stage.requests.filter((url) => !url.startsWith(stage.url.split("#")[0]) && !url.startsWith("data:")), []);
});

onStage("the headline says when writes are refused, and when they work again", async (stage) => {
  stage.type(`set key ${"a".repeat(2000)}`);
  stage.type("config set maxmemory 1000");
  await stage.shows("#health", "Not accepting writes. The memory is full");
  stage.type("config set maxmemory 100mb");
  await stage.shows("#health", "Available.");
});

onStage("a one-way cut differs from a full one, also without colour", async (stage, page) => {
  const [one, other] = await stage.inRole("follower");
  const signs = (state) => page.locator(`.link[data-state=${state}] path`).getAttribute("d");
  const cell = (from, to, sign) => stage.shows(`[data-link="${from}>${to}"]`, sign);
  await stage.press("Cut its link", one, other);
  const arrow = await signs("one-way");
  await Promise.all([cell(one, other, "✕"), cell(other, one, "✓")]);
  await stage.shows("#health", `No further node may fail. Messages from node ${one} do not reach node ${other}.`);
  await stage.press("Cut its link", other, one);
  assert.notEqual(await signs("cut"), arrow);
  await Promise.all([cell(one, other, "✕"), cell(other, one, "✕")]);
  await stage.press("Heal the links");
  await Promise.all([cell(one, other, "✓"), cell(other, one, "✓")]);
});

onStage(
  "two nodes that claim to lead are both shown",
  async (stage, page) => {
    const [old] = await stage.inRole("leader");
    stage.type("unplug leader");
    await stage.shows("#health", `Node ${old} also claims to lead`);
    await page.click("#pause");
    assert.equal((await stage.inRole("leader")).length, 2);
    await page.click("#live");
    await stage.shows("#health", "Available.");
  },
  { words: ["--slow"] },
);

onStage("a saved recording replays the election without a cluster, by keyboard, and has no data", async (stage, _, context) => {
  stage.type("set private-key private-value");
  await stage.press("Kill the leader");
  const { leader, term } = stage.status();
  await stage.shows("#election", `won term ${term}`);
  const saved = await recording(stage, context);
  assert.ok(!saved.includes("private-") && !saved.includes(stage.url.split("#")[1]));
  await stage.shows("#health", `Node ${leader} leads in term ${term}`);
  await stage.page.locator("#replay").press("Enter");
  const told = [];
  while (!told.at(-1)?.includes("is committed")) {
    await stage.page.keyboard.press("ArrowRight");
    told.push(await stage.page.textContent("#narration"));
    assert.ok(told.length < 100, told.join("\n"));
  }
  const rules = [`${leader} becomes a candidate`, `votes for node ${leader}`, `leads term ${term}.*paper, 5.2`];
  assert.match(told.join(" "), new RegExp(rules.join(".*")));
  await stage.page.click("#replay");
  await stage.page.uncheck("#waits");
  await stage.shows("#narration", "is committed");
  assert.deepEqual(stage.requests.filter((url) => url.startsWith("http")), []);
});

onStage("names and messages stay text, also in a recording", async (stage, page, context) => {
  const markup = "</script><img src=x onerror=alert(1)><!--$&";
  const renamed = (_, value) => (value === "1" ? markup : value);
  await alter(page, (reply) => {
    for (const word of reply.now) word.troubles = [["disk", markup]];
    for (const item of reply.items) if (item.findings) item.findings = [[markup, markup, [markup]]];
    return JSON.parse(JSON.stringify(reply), renamed);
  });
  await page.reload();
  const check = async () => {
    await stage.shows("#troubles", `Node ${markup} says: ${markup}`);
    await stage.shows("#diagnosis li", markup);
    assert.equal(await stage.page.locator("img").count(), 0);
  };
  await check();
  await recording(stage, context);
  await check();
});

onStage("a viewer is told of lost events, and of a server that is gone", async (stage, page) => {
  await alter(page, (reply) => ({ ...reply, lost: 7 }));
  await stage.shows("#notice", "7 events came too late");
  await page.unrouteAll({ behavior: "wait" });
  await stage.endDemo();
  await stage.shows("#notice", "does not answer");
  stage.errors = stage.errors.filter((error) => !error.includes("net::ERR"));
});

onStage("another site can neither read nor press, even with the token", async (stage, page, context) => {
  const site = createServer((_, response) => response.end("<!doctype html>")).listen(0, "127.0.0.1");
  context.after(() => site.close());
  await once(site, "listening");
  const other = await browser.newPage();
  await other.goto(`http://127.0.0.1:${site.address().port}`);
  const outcomes = await other.evaluate(async ([url, token]) => {
    const headers = { authorization: `Bearer ${token}` };
    await fetch(`${url}run?kill%201`, { method: "POST", mode: "no-cors" }).catch(() => {});
    const tries = [fetch(`${url}items`, { headers }), fetch(`${url}run?kill%201`, { method: "POST", headers })];
    return (await Promise.allSettled(tries)).map(({ status }) => status);
  }, stage.url.split("#"));
  await other.close();
  assert.deepEqual(outcomes, ["rejected", "rejected"]);
  await stage.press("Heal the links");
  assert.equal(stage.status().survives, 1);
  assert.match(await page.textContent("#health"), /One more node may fail/);
});

onStage(
  "each tour gets to its end on a phone, and no client got a wrong answer",
  async (stage, page) => {
    const tours = await page.locator("[data-tour]").all();
    assert.equal(tours.length, 3);
    for (const tour of tours) {
      await tour.click();
      const [next, end] = [page.locator("#tour-next[aria-disabled=false]:visible"), page.locator("#tour-next[aria-disabled=false][hidden]")];
      for (let text = ""; ; await next.click()) {
        await page.locator("#tour-text", { hasNotText: new RegExp(`One moment|A tour needs|^${text.slice(0, 24) || "$"}`) }).waitFor();
        text = await page.textContent("#tour-text");
        assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
        if (await end.count()) break;
      }
      await page.click("#tour-end");
    }
    await stage.shows("#said", /^raft> verify\s*linearizable/);
  },
  { options: { viewport: { width: 390, height: 844 } } },
);
