// A demonstration with its page open in a browser, for the tests, the pictures and the figures.

const assert = require("node:assert/strict");
const { execFile, spawn } = require("node:child_process");
const { once } = require("node:events");
const { mkdtempSync, readFileSync, readdirSync, rmSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { createInterface } = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const { chromium, _bidiFirefox: firefox } = require("playwright-core");

const PATIENCE = 60_000;

/** Where Firefox puts downloads. */
let downloads;

/** Starts the Firefox that $FIREFOX names, or else Chromium. Playwright drives an unpatched Firefox by WebDriver BiDi. */
function launch() {
  const { FIREFOX, CHROMIUM = "/usr/bin/chromium" } = process.env;
  if (!FIREFOX) return chromium.launch({ executablePath: CHROMIUM });
  downloads = mkdtempSync(`${tmpdir()}/raft-downloads-`);
  process.once("exit", () => rmSync(downloads, { recursive: true }));
  const firefoxUserPrefs = { "browser.download.folderList": 2, "browser.download.dir": downloads };
  return firefox.launch({ channel: "moz-firefox", executablePath: FIREFOX, firefoxUserPrefs });
}

/** Repeats a check until it passes. */
async function eventually(check) {
  for (const end = Date.now() + PATIENCE; ; await sleep(200)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > end) throw error;
    }
  }
}

/** Returns whether most of an element is in the window, and not behind a headline or footer that it is no part of. */
const isInSight = (page, selector) =>
  page.locator(selector).evaluate((element) => {
    const { top, bottom, height } = element.getBoundingClientRect();
    const room = element.closest("footer") ? innerHeight : document.querySelector("footer").getBoundingClientRect().top;
    const ceiling = element.closest("main") ? (document.getElementById("health")?.getBoundingClientRect().bottom ?? 0) : 0;
    return height > 0 && Math.min(bottom, room) - Math.max(top, ceiling) >= 0.9 * height;
  });

class Stage {
  /** What the browser has complained of, and the addresses that it has asked for. */
  errors = [];
  requests = [];
  /** The recording that a test has saved. */
  file = null;
  #banner = "";
  #printed = "";
  #demo;
  #hasEnded = false;

  /** `words` are for `raft demo`, `options` for Playwright's `newContext`. */
  static async open(browser, words = [], options = {}) {
    const stage = new Stage();
    stage.#demo = spawn(process.env.RAFT, ["demo", "--web", ...words], { stdio: ["pipe", "pipe", "inherit"] });
    for await (const line of createInterface(stage.#demo.stdout)) {
      stage.#banner += `${line}\n`;
      stage.url = line.match(/^the page is at (.*)/)?.[1];
      if (stage.url) break;
    }
    stage.#demo.stdout.on("data", (text) => (stage.#printed += text)).resume();
    stage.context = await browser.newContext({ viewport: { width: 1440, height: 900 }, ...options });
    stage.context.setDefaultTimeout(PATIENCE);
    stage.context.on("request", (request) => stage.requests.push(request.url()));
    stage.context.on("weberror", (error) => stage.errors.push(error.error().stack));
    const isExpected = (text) => stage.#hasEnded && text.includes("net::ERR");
    stage.context.on("console", (message) => message.type() === "error" && !isExpected(message.text()) && stage.errors.push(message.text()));
    stage.page = await stage.context.newPage();
    await stage.page.goto(stage.url);
    await stage.shows("#health", /survives \d/);
    return stage;
  }

  /** Waits until an element has this text. */
  shows(selector, hasText, page = this.page) {
    return page.locator(selector, { hasText }).first().waitFor({ state: "attached" });
  }

  /** Presses a button of the demonstration for these nodes, and waits for the answer to its line. */
  async press(name, node, other) {
    if (node) await this.page.selectOption("#target", node);
    if (other) await this.page.selectOption("#other", other);
    const button = this.page.getByRole("button", { name, exact: true });
    const line = (await button.getAttribute("data-line")).replace("NODE", node).replace("OTHER", other);
    await button.click();
    await this.shows("#said", new RegExp(`^raft> ${line}[^…]`));
  }

  /** Presses Save, and returns what the browser has downloaded. */
  async save() {
    if (!downloads) {
      const [download] = await Promise.all([this.page.waitForEvent("download"), this.page.click("#save")]);
      return readFileSync(await download.path(), "utf8");
    }
    // Playwright does not hear of these downloads in Firefox.
    const earlier = readdirSync(downloads);
    await this.page.click("#save");
    return eventually(() => {
      const name = readdirSync(downloads).find((it) => it.endsWith(".html") && !earlier.includes(it));
      const html = readFileSync(`${downloads}/${name}`, "utf8");
      assert.ok(html.endsWith("</html>"));
      return html;
    });
  }

  /** Types a line at the prompt. */
  type(line) {
    this.#demo.stdin.write(`${line}\n`);
  }

  /** Types a line, and waits until the prompt has printed a text. */
  run(line, text) {
    this.#printed = "";
    this.type(line);
    return eventually(() => assert.ok(this.#printed.includes(text), this.#printed));
  }

  isInSight(selector) {
    return isInSight(this.page, selector);
  }

  /** Returns the names of the nodes that the page shows in a role. */
  inRole(role, page = this.page) {
    return page.locator(`.node[data-role=${role}]`).evaluateAll((nodes) => nodes.map((node) => node.dataset.name));
  }

  /** The nodes' addresses for clients. */
  get addresses() {
    return [...new Set(this.#banner.split("the page")[0].match(/127\.0\.0\.1:\d+/g))];
  }

  /** Runs a subcommand on the cluster. Returns its exit code and its output. */
  command(...words) {
    return new Promise((resolve) =>
      execFile(process.env.RAFT, [...words, "--at", this.addresses.join()], (error, output) =>
        resolve({ code: error?.code ?? 0, lines: output.trimEnd().split("\n") })));
  }

  /** Returns what `raft status` says. */
  async status() {
    return JSON.parse((await this.command("status", "-o", "json")).lines.join(""));
  }

  /** Starts `raft web` for the cluster, and shows its page instead. It has seen nothing of the past itself. */
  async openLatePage(context) {
    const web = spawn(process.env.RAFT, ["web", "--at", this.addresses.join()], { stdio: ["ignore", "pipe", "inherit"] });
    const ended = once(web, "exit");
    context.after(() => web.kill() && ended);
    const [line] = await once(createInterface(web.stdout), "line");
    await this.page.goto(line.match(/http\S+/)[0]);
  }

  async endDemo() {
    if (this.#demo.exitCode !== null || this.#demo.signalCode) return;
    this.#hasEnded = true;
    this.#demo.kill();
    await once(this.#demo, "exit");
  }

  async close() {
    await this.context.close();
    await this.endDemo();
  }
}

module.exports = { Stage, eventually, isInSight, launch };
