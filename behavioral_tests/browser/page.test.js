// The live page as docs/page.md promises it, in a real browser over real nodes.

const assert = require("node:assert/strict");
const { mkdtemp, rm, writeFile } = require("node:fs/promises");
const { createServer } = require("node:http");
const { once } = require("node:events");
const { tmpdir } = require("node:os");
const { onStage } = require("./on_stage.js");

/** Saves a recording, ends the cluster, and opens the file. */
async function recording(stage, context) {
  const folder = await mkdtemp(`${tmpdir()}/raft-page-`);
  context.after(() => rm(folder, { recursive: true }));
  const saved = await stage.save();
  stage.file = `${folder}/recording.html`;
  await writeFile(stage.file, saved);
  await stage.page.close();
  await stage.endDemo();
  stage.requests.length = 0;
  stage.page = await stage.context.newPage();
  await stage.page.goto(`file://${stage.file}`);
  return saved;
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
  const { leader, term } = await stage.status();
  assert.notEqual(leader, old);
  await stage.shows("#health", `Term ${term}, leader ${leader}; writes work; survives 0 more failures.`);
  await stage.shows("#election", `Node ${leader} won term ${term}`);
  await stage.shows("#troubles", `Node ${old} does not answer this page`);
  await stage.shows("#troubles", "also out of contact");
  assert.doesNotMatch(await stage.page.textContent("main"), /a different transport/);
  assert.deepEqual([await stage.inRole("leader"), await stage.inRole("unknown")], [[leader], [old]]);
  assert.deepEqual(stage.requests.filter((url) => !url.startsWith(stage.url.split("#")[0]) && !url.startsWith("data:")), []);
});

onStage("a double click, or two clicks in a row, kill only one leader", async (stage, page) => {
  const button = page.getByRole("button", { name: "Kill the leader" });
  const clickTwice = () => button.evaluate((element) => [element.click(), element.click()]);
  for (const press of [() => button.dblclick(), clickTwice]) {
    await press();
    await stage.shows("#said", "leads term");
    // Lines run in order, so a second kill would be over by now.
    await stage.press("Heal the links");
    const silent = (await stage.status()).members.filter(({ role }) => role === "silent");
    assert.equal(silent.length, 1);
    await stage.press("Restart", silent[0].name);
  }
});

onStage("a disk that the majority needs cannot be lost, and a restart without a majority returns at once", async (stage, page) => {
  const [one, other] = await stage.inRole("follower");
  await stage.press("Lose its disk", one);
  await stage.press("Lose its disk", other);
  assert.match(await page.textContent("#said .bad"), new RegExp(`no majority with data.* first let node ${one} restart`));
  await stage.press("Kill", other);
  await stage.press("Restart", one);
  assert.match(await page.textContent("#said"), new RegExp(`no leader is possible: node ${one} cannot vote`));
  await stage.press("Restart", other);
  await stage.shows("#health .good", "writes work");
  await stage.press("Lose its disk", other);
  assert.match(await page.textContent("#said"), /removed the data/);
});

onStage("the arrow keys move by a step after a click on the slider", async (stage, page) => {
  await stage.press("Kill the leader");
  await stage.shows("#election", `won term ${(await stage.status()).term}`);
  await page.click("#time");
  assert.equal(await page.textContent("#narration"), "");
  await page.keyboard.press("ArrowLeft");
  assert.match(await page.textContent("#narration"), /^Node \d/);
});

onStage("a one-way cut differs from a full one, also without colour", async (stage, page) => {
  const [one, other] = await stage.inRole("follower");
  const signs = (state) => page.locator(`.link[data-state=${state}] path`).getAttribute("d");
  const cell = (from, to, sign) => stage.shows(`[data-link="${from}>${to}"]`, sign);
  await stage.press("Cut its link", one, other);
  const arrow = await signs("one-way");
  await Promise.all([cell(one, other, "✕"), cell(other, one, "✓")]);
  await stage.shows("#health", `survives 0 more failures. Messages from node ${one} do not reach node ${other}.`);
  await stage.press("Cut its link", other, one);
  assert.notEqual(await signs("cut"), arrow);
  await Promise.all([cell(one, other, "✕"), cell(other, one, "✕")]);
  await stage.press("Heal the links");
  await Promise.all([cell(one, other, "✓"), cell(other, one, "✓")]);
});

onStage(
  "two nodes that claim to lead are both shown",
  async (stage, page) => {
    stage.type("unplug leader");
    // The old leader steps down soon, so the page pauses itself at once.
    await page.waitForFunction(() => {
      const hasTwo = document.querySelectorAll(".node[data-role=leader]").length === 2;
      if (hasTwo) document.getElementById("pause").click();
      return hasTwo;
    });
    assert.equal((await stage.inRole("leader")).length, 2);
    await page.click("#live");
    await stage.shows("#health", "survives 0");
  },
  { words: ["--slow"] },
);

onStage("a saved recording replays the election without a cluster, by keyboard, and has no data", async (stage, _, context) => {
  stage.type("set private-key private-value");
  await stage.press("Kill the leader");
  const { leader, term } = await stage.status();
  await stage.shows("#election", `won term ${term}`);
  await stage.shows("#health .warn", `leader ${leader}`);
  const saved = await recording(stage, context);
  assert.ok(!saved.includes("private-") && !saved.includes(stage.url.split("#")[1]));
  await stage.shows("#health", `Term ${term}, leader ${leader}`);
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
  // On a busy machine an election can take a second, and its replay minutes.
  await stage.page.evaluate(() => {
    const now = performance.now.bind(performance);
    performance.now = () => 20 * now();
  });
  await stage.shows("#narration", "is committed");
  assert.deepEqual(stage.requests.filter((url) => url.startsWith("http")), []);
});

onStage("names and messages stay text, also in a recording", async (stage, page, context) => {
  const markup = "</script><img src=x onerror=alert(1)><!--$&";
  const renamed = (_, value) => (value === "1" ? markup : value);
  await alter(page, (reply) => {
    for (const word of reply.now) word.troubles = [["disk", markup]];
    for (const item of reply.items) {
      if (item.findings) item.findings = [[markup, markup, [markup]]];
      if (item.summary) item.summary = markup;
    }
    return JSON.parse(JSON.stringify(reply), renamed);
  });
  await page.reload();
  const check = async () => {
    await stage.shows("#troubles", `Node ${markup} says: ${markup}`);
    await stage.shows("#diagnosis li", markup);
    await stage.shows("#health", markup);
    assert.equal(await stage.page.locator("img").count(), 0);
  };
  await check();
  await recording(stage, context);
  await check();
});

onStage("a viewer is told of lost events, and of a server that is gone", async (stage, page) => {
  await alter(page, (reply) => ({ ...reply, lost: 7 }));
  await stage.shows("#notice", "events came too late");
  await page.unrouteAll({ behavior: "wait" });
  await stage.endDemo();
  await stage.shows("#notice", "does not answer");
});

onStage("another site can neither read nor press, even with the token", async (stage, page, context) => {
  const site = createServer((_, response) => response.end("<!doctype html>")).listen(0, "127.0.0.1");
  context.after(() => site.close());
  await once(site, "listening");
  const other = await stage.context.browser().newPage();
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
  assert.equal((await stage.status()).survives, 1);
  assert.match(await page.textContent("#health"), /survives 1 more failure/);
});

onStage("Space pauses, whichever button was clicked last", async (stage, page) => {
  await stage.press("Kill the leader");
  await page.keyboard.press("Space");
  assert.equal(await page.textContent("#pause"), "Play");
  await stage.press("Heal the links");
  assert.match(await page.textContent("#said"), /healed all links; all running nodes have applied entry \d+$/);
  assert.equal((await stage.status()).survives, 0);
});

onStage("an answer that is wider than a terminal stays one sentence", async (stage, page) => {
  const [follower] = await stage.inRole("follower");
  await stage.press("Kill", follower);
  await stage.press("Restart", follower);
  assert.match(await page.textContent("#said"), /running again \(process \d+\); all running nodes have applied entry \d+$/);
});

onStage(
  "the nodes are in sight on a small screen, and so are a replay and the headline",
  async (stage, page) => {
    assert.ok(await stage.isInSight("#nodes"));
    await stage.press("Kill the leader");
    await stage.shows("#election", `won term ${(await stage.status()).term}`);
    await page.evaluate(() => scrollTo(0, document.body.scrollHeight));
    await page.click("#replay");
    for (const part of ["#health", "#elections", "#nodes"]) assert.ok(await stage.isInSight(part), part);
  },
  { options: { viewport: { width: 1280, height: 800 } } },
);

onStage("a long outage does not push an election out of the record, and a replay tells of a gap", async (stage, _, context) => {
  await stage.press("Kill the leader");
  const { leader, term } = await stage.status();
  await stage.shows("#election", `won term ${term}`);
  const [voter] = await stage.inRole("follower");
  const saved = await recording(stage, context);
  const replayWith = async (change) => {
    const changed = saved.replace(/(?<=<script id="recording" type="application\/json">).*?(?=<\/script>)/, (json) => JSON.stringify(change(JSON.parse(json))));
    await writeFile(stage.file, changed);
    await stage.page.reload();
    await stage.page.click("#replay");
    return [await stage.page.textContent("#narration"), await stage.page.getAttribute("#elections > svg", "aria-label")];
  };

  const [narration, steps] = await replayWith((record) => {
    const preVote = (_, count) => ({ kind: "step", node: voter, at: record.at + count * 1e5, what: "sends", detail: "pre-vote", about: leader, term });
    return { ...record, at: record.at + 2000 * 1e5, items: [...record.items, ...Array.from({ length: 2000 }, preVote)] };
  });
  assert.match(steps, new RegExp(`Node ${voter} votes for node ${leader} in term ${term}`));
  assert.doesNotMatch(narration, /gap/);
  const gap = `The record has a gap here: steps of node ${voter} are missing.`;
  await stage.page.locator("#time").fill("500");
  await stage.shows("#election", gap);

  const [withoutVoter] = await replayWith((record) => ({ ...record, items: record.items.filter(({ node }) => node !== voter) }));
  assert.ok(withoutVoter.includes(gap), withoutVoter);
});
