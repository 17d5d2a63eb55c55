// The parser of links, with random schedules and random damage.

const assert = require("node:assert/strict");
const { readFileSync } = require("node:fs");
const { before, test } = require("node:test");
const { generator } = require("./random.js");

const SCRIPTS = [
  { name: "lessons/1-a", blocks: Array(3) },
  { name: "challenges/1-b", blocks: Array(5), defect: "b" },
];
const PIECES = ["deliver", " ", "n1", "=", "&", "#", "%", "%2C", "+", "/", "-1", "0", "9".repeat(12), "é", "😀", "<b>", "sum", "\n"];

let link;
before(async () => {
  const source = readFileSync(`${__dirname}/../../../learn/assets/link.js`, "base64");
  link = await import(`data:text/javascript;base64,${source}`);
});

const some = (below, most, make) => Array.from({ length: below(most + 1) }, make);
const text = (below) => some(below, 4, () => PIECES[below(PIECES.length)]).join("");

function schedule(below) {
  const script = SCRIPTS[below(2)];
  const moves = some(below, 5, () => `m${text(below)}`);
  return { script, broken: Boolean(script.defect && below(2)), blocks: 1 + below(script.blocks.length), moves };
}

test("a link is read as it was written", () => {
  const below = generator(1);
  for (let round = 0; round < 2000; round++) {
    const written = { schedule: schedule(below), sum: below(2 ** 32) };
    const { hash } = new URL(link.write(written.schedule, "1.2.3", written.sum), "file:///");
    assert.deepEqual(link.read(hash, SCRIPTS, "1.2.3"), written);
  }
});

test("a damaged link is refused, or names steps that exist", () => {
  const below = generator(2);
  let refused = 0;
  for (let round = 0; round < 20_000; round++) {
    const whole = link.write(schedule(below), "1.2.3", 7);
    const at = 1 + below(whole.length);
    const hash = whole.slice(0, at) + text(below) + whole.slice(at + below(below(2) ? 3 : 200));
    let read;
    try {
      read = link.read(hash, SCRIPTS, "1.2.3");
    } catch (error) {
      assert.ok(error instanceof link.LinkError, `${hash}: ${error.stack}`);
      refused++;
      continue;
    }
    const { script, broken, blocks, moves } = read.schedule;
    assert.ok(Number.isInteger(blocks) && blocks >= 1 && blocks <= script.blocks.length, hash);
    assert.ok(!broken || script.defect, hash);
    assert.ok(Number.isInteger(read.sum) || (blocks === 1 && moves.length === 0), hash);
  }
  assert.ok(refused > 10_000 && refused < 19_000, `${refused} refused`);
});
