// Declares tests that each get a browser window of their own, for the page that `learn/run` has built.

const assert = require("node:assert/strict");
const { readdirSync } = require("node:fs");
const { resolve } = require("node:path");
const { after, before, test } = require("node:test");
const { pathToFileURL } = require("node:url");
const { launch } = require("../stage.js");

const ROOT = resolve(__dirname, "../../..");
const FILE = `${ROOT}/target/learn/page/index.html`;
const URL = pathToFileURL(FILE).href;

const pathOf = (script) => `${ROOT}/learn/scripts/${script}`;
const scriptsOf = (part) => readdirSync(pathOf(part)).map((name) => `${part}/${name}`);

let browser;
before(async () => (browser = await launch()));
after(() => browser.close());

function onPage(name, play, options) {
  test(name, async (context) => {
    const page = await browser.newPage({ viewport: { width: 1440, height: 900 }, reducedMotion: "reduce", ...options });
    context.after(() => page.close());
    const complaints = [];
    page.on("pageerror", (error) => complaints.push(error.stack));
    page.on("console", (message) => message.type() === "error" && complaints.push(message.text()));
    page.on("request", (request) => request.isNavigationRequest() || complaints.push(request.url()));
    await play(page, context);
    assert.deepEqual(complaints, []);
  });
}

async function open(page, hash) {
  await page.goto("about:blank");
  await page.goto(`${URL}#${hash}`);
  await page.waitForSelector("main");
}

async function press(page, ...names) {
  for (const name of names) await page.getByRole("button", { name, exact: true }).first().click();
}

module.exports = { FILE, ROOT, onPage, open, pathOf, press, scriptsOf };
