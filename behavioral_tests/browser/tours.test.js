// Each stop of each tour says what the page shows, and a tour leaves the cluster as it has found it.

const assert = require("node:assert/strict");
const { onStage } = require("./on_stage.js");
const { eventually } = require("./stage.js");

const LAPTOP = { viewport: { width: 1280, height: 800 } };
const PHONE = { viewport: { width: 390, height: 844 } };

const log = (page, name) => page.locator(".log", { hasText: `Node ${name}` });
const end = async (page, name) => Number((await log(page, name).locator("span", { hasText: /^last / }).textContent()).replace(/\D/g, ""));

// A stop is a pattern for its text, the element that must be in sight, and a check of what it claims.
// The check gets the stage and the pattern's groups.

const leads = async (stage, name) => assert.deepEqual(await stage.inRole("leader"), [name]);
const follows = async (stage, name) => assert.match(await stage.page.textContent(`.node[data-name="${name}"]`), /follower.*follows/);

const hasCutLinks = async ({ page }) => assert.equal(await page.locator(".link[data-state=cut]").count(), 2);

async function grows({ page }, name) {
  const before = await end(page, name);
  await eventually(async () => assert.ok((await end(page, name)) > before));
}

const VERIFIED = [/^The checker says “(linearizable: .*)”/, "#tour", (stage, answer) => stage.shows("#said", `raft> verify${answer}`)];

const STOPS = {
  "An election": [
    [/^Node (\d) leads/, "#nodes", leads],
    [
      /^Node (\d) leads now. Its election took (.*)\./,
      "#nodes",
      async (stage, name, took) => {
        await leads(stage, name);
        assert.match(await stage.page.textContent("#election"), new RegExp(`^Node ${name} won .* in ${took}\\.`));
      },
    ],
    [/^Follow the steps in the diagram/, "#elections", async ({ page }) => assert.match(await page.textContent("#narration"), /^Node \d/)],
    [/^Node (\d) has learnt of the newer term, and follows/, "#nodes", follows],
  ],
  "A leader in the minority": [
    [/^Node (\d) leads/, "#nodes", leads],
    [/^The logs grow. Now node (\d)/, "#logs", grows],
    [/^The majority has elected node (\d), and node \d has stepped down/, "#nodes", (stage, name) => leads(stage, name).then(() => hasCutLinks(stage))],
    [
      /^At this moment, (two nodes claim to lead|node \d wins)/,
      "#nodes",
      async (stage, claim) => {
        assert.equal((await stage.inRole("leader")).length, claim.startsWith("two") ? 2 : 1);
        await eventually(() => hasCutLinks(stage));
      },
    ],
    [
      /^The log of node (\d) has stopped growing(?:. It ends with (\d+ entr\w+))?/,
      "#logs",
      async (stage, name, entries) => {
        const before = await end(stage.page, name);
        await grows(stage, (await stage.inRole("leader"))[0]);
        assert.equal(await end(stage.page, name), before);
        if (entries) assert.equal(await log(stage.page, name).locator("b.bad").textContent(), `${entries} will be replaced`);
        assert.equal(await stage.page.locator(".doomed").count(), entries ? 1 : 0);
      },
    ],
    [
      /^Node (\d) follows, and its log agrees/,
      "#logs",
      async (stage, name) => {
        await follows(stage, name);
        assert.equal(await stage.page.locator(".doomed").count(), 0);
      },
    ],
    VERIFIED,
  ],
  "A lost disk": [
    [/^Node (\d) follows/, "#nodes", follows],
    [/^The logs grow. Now node (\d)/, "#logs", grows],
    [
      /^The others are a majority, and keep serving/,
      "#nodes",
      async (stage) => {
        assert.equal((await stage.inRole("unknown")).length, 1);
        await grows(stage, (await stage.inRole("leader"))[0]);
      },
    ],
    [
      /^The leader has sent node (\d) everything, and only then counted it again/,
      "#logs",
      async (stage, name) => {
        await follows(stage, name);
        await stage.shows("#health", "survives 1 more failure");
      },
    ],
    VERIFIED,
  ],
};

/** Returns the text of the next stop. */
async function arrival(page) {
  await page.locator("#tour-next[aria-disabled=false]").waitFor({ state: "attached" });
  return page.textContent("#tour-text");
}

/** Takes a tour up to a stop, which is counted from 1. */
async function take(stage, name, count = STOPS[name].length) {
  const { page } = stage;
  await page.getByRole("button", { name }).click();
  for (const [place, [pattern, subject, check]] of STOPS[name].slice(0, count).entries()) {
    if (place) await page.click("#tour-next");
    const text = await arrival(page);
    assert.match(text, pattern);
    assert.ok(await stage.isInSight(subject), `${subject} at: ${text}`);
    assert.ok(await stage.isInSight("#health"), `the headline at: ${text}`);
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth > document.documentElement.clientWidth), false);
    await check(stage, ...text.match(pattern).slice(1));
  }
}

async function isRepaired(stage) {
  await stage.shows("#health .good", "survives 1 more failure");
  // Under load, the log never rests.
  await eventually(async () => {
    const [before, after] = [await stage.status(), await stage.status()].map(({ members }) => members.map(({ last }) => last));
    assert.deepEqual(after, before);
  });
}

onStage(
  "each stop of each tour is true, on a laptop and after a reload on a phone",
  async (stage, page) => {
    assert.deepEqual(await page.locator("[data-tour]").allTextContents(), Object.keys(STOPS));
    for (const name of Object.keys(STOPS)) {
      for (const { viewport } of [LAPTOP, PHONE]) {
        await page.setViewportSize(viewport);
        await page.reload();
        await take(stage, name);
        assert.equal(await page.isVisible("#tour-next"), false);
        await page.click("#tour-end");
      }
    }
    await isRepaired(stage);
  },
);

onStage("a tour that is left repairs the cluster", async (stage, page) => {
  await take(stage, "A leader in the minority", 3);
  await page.click("#tour-end");
  await isRepaired(stage);
  await take(stage, "A lost disk", 3);
  await page.reload();
  await isRepaired(stage);
});

onStage("a tour stops if its command fails, or if no follower can lose its disk", async (stage, page) => {
  await take(stage, "A lost disk", 2);
  const [, name] = (await page.textContent("#tour-text")).match(/node (\d)/);
  const wipe = async (node) => {
    await stage.run(`wipe ${node}`, "removed the data");
    await stage.run(`restart ${node}`, "running again");
  };
  await wipe(name);
  await page.click("#tour-next");
  assert.match(await arrival(page), new RegExp(`^The tour cannot go on. Its command “wipe ${name}” has failed: .* once an hour`));
  assert.equal(await page.isVisible("#tour-next"), false);
  await isRepaired(stage);
  await wipe((await stage.inRole("follower")).find((node) => node !== name));
  await page.getByRole("button", { name: "A lost disk" }).click();
  assert.match(await arrival(page), /^The tour cannot go on. Every follower/);
});

onStage("a tour stops if its leader is killed from elsewhere", async (stage, page) => {
  for (const pressesAtOnce of [false, true]) {
    await take(stage, "An election", 1);
    const [leader] = await stage.inRole("leader");
    await stage.run("kill leader", "leads term");
    if (pressesAtOnce) await page.evaluate(() => document.getElementById("tour-next").click());
    await stage.shows("#tour-text", new RegExp(`^The tour cannot go on.*ode ${leader} (no longer leads|is not running)`));
    await page.click("#tour-end");
  }
});

onStage("a tour ends with the program", async (stage) => {
  await take(stage, "An election", 2);
  await stage.endDemo();
  await stage.shows("#tour-text", "The tour cannot go on. The demo does not answer.");
});
