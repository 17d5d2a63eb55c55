// Declares tests that each get a demonstration of their own, with its page open.

const assert = require("node:assert/strict");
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

module.exports = { onStage };
