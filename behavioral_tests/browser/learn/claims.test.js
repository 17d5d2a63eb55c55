// The text of each step of the lessons and solutions is true of what the page shows at that step.

const assert = require("node:assert/strict");
const { readFileSync } = require("node:fs");
const { onPage, open, press, scriptsOf } = require("./on_page.js");

/** By script, the step, the words and the patterns of each claim. */
const CLAIMS = new Map(
  readFileSync(`${__dirname}/claims.txt`, "utf8").split("\n== ").slice(1).map((section) => {
    const [script, ...lines] = section.trimEnd().split("\n");
    return [script, lines.map((line) => line.split(" | "))];
  }),
);

/** Runs in the browser. Returns a line for each node, message and request, and for the explanation. */
function facts() {
  const all = (selector, within = document) => [...within.querySelectorAll(selector)];
  const text = (selector, within) => all(selector, within).map((it) => it.textContent).join(" ").replace(/\s+/g, " ").trim();
  const entry = ({ title }) => {
    const [, index, term, value] = title.match(/^Entry (\d+) of term (\d+) (x=\d+)?/);
    return `${index}@${term}${value ? `(${value})` : ""}${title.includes("in memory") ? "?" : ""}${title.includes("committed") ? "!" : ""}`;
  };
  const node = (row) => `${text(".status p", row)} [${all(".entry", row).map(entry).join(" ")}] ${text(".note", row)}`;
  const message = (row) => {
    const fields = text("code", row);
    return fields ? `${text("p:first-of-type", row).replace(fields, "")}${text(".packet", row).replace(/\w/g, "")} ${fields}` : row.textContent;
  };
  return [
    ...all(".row[data-role]").map(node),
    ...all("#messages li").map(message),
    ...all("#requests li").map((request) => request.textContent),
    `sentence: ${text("#sentence")}`,
    `code: ${text("#excerpt pre")}`,
  ];
}

function expand(pattern) {
  const [choice, names] = pattern.match(/\{([a-z][^}]*)\}/) ?? [];
  return choice ? names.split(",").map((name) => pattern.replace(choice, name)) : [pattern];
}

onPage("each step has claims, and all are true", async (page) => {
  const wrong = [];
  for (const script of [...scriptsOf("lessons"), ...scriptsOf("challenges")]) {
    await open(page, `script=${script}`);
    for (let step = 0, isLast = false; !isLast; step++) {
      if (step) await page.click("#next");
      isLast = (await page.textContent("#next")).startsWith("Continue");
      const [prose, shown] = [await page.textContent("#prose"), await page.evaluate(facts)];
      const claims = CLAIMS.get(script).filter(([number]) => Number(number) === step);
      assert.ok(claims.length || (!step && script.startsWith("challenges")), `${script}: step ${step} has no claim`);
      for (const [, words, patterns] of claims) {
        assert.ok(prose.includes(words), `${script}: step ${step} does not say “${words}”`);
        const holds = (pattern) => shown.some((line) => new RegExp(`^${pattern.replace(/^not /, "")}`).test(line)) !== pattern.startsWith("not ");
        const failed = patterns.split(" & ").flatMap(expand).filter((pattern) => !holds(pattern));
        if (failed.length) wrong.push([`${script}, step ${step}: “${words}” needs ${failed.join(" & ")}`, ...shown].join("\n  "));
      }
    }
  }
  assert.ok(!wrong.length, wrong.join("\n"));
});

onPage("the timers of removed members run out, and start no election", async (page) => {
  await open(page, "script=lessons/8-membership");
  for (let step = 0; step < 6; step++) await page.click("#next");
  await press(page, "Timeout n2", "Timeout n3");
  const shown = (await page.evaluate(facts)).join("\n");
  assert.match(shown, /^n2 non-member term 1, .* no timer.*\nn3 non-member term 1, .* no timer/m);
  assert.match(shown, /^No messages/m);
});

onPage("a learner's timeout says why it starts no election", async (page) => {
  await open(page, "script=lessons/8-membership");
  for (let step = 0; step < 2; step++) await page.click("#next");
  assert.equal(await page.textContent("#sentence"), "n5 appends entries 1@1 to 3@1, and acknowledges only after syncing its disk.");
  await press(page, "Timeout n4");
  assert.equal(await page.textContent("#sentence"), "n4 is not a voter, so it starts no election.");
});

onPage("each term of a lesson has a colour of its own", async (page) => {
  await open(page, "script=lessons/4-log-repair");
  for (let step = 0; step < 2; step++) await page.click("#next");
  const entries = await page.locator(".row .entry.durable").evaluateAll((all) => all.map((it) => [it.firstChild.textContent, getComputedStyle(it).backgroundColor]));
  const colours = new Map(entries);
  assert.deepEqual([colours.size, new Set(colours.values()).size], [8, 8]);
});
