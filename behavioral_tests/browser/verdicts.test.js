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
  const [one, other] = await stage.inRole("follower");
  await stage.press("Kill", one);
  await agrees(stage, "warn", "silent");
  await stage.shows("#diagnosis", `Start node ${one}`);
  await stage.press("Load on");
  await stage.press("Kill", other);
  await agrees(stage, "bad", "no-leader");
  await stage.shows("#diagnosis", "start the voters that do not answer");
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

onStage("a time that was not recorded has no verdict", async (stage, page) => {
  await page.locator("#time").fill("0");
  assert.match(await page.textContent("#health .soft"), /No verdict was recorded/);
  assert.equal(await page.textContent("#troubles"), "");
});
