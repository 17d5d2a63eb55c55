// Measures, under load, how old the nodes' words are when the page draws them, and the page's memory.
// It takes the number of minutes, by default 60.

const { setTimeout: sleep } = require("node:timers/promises");
const { Stage, launch } = require("./stage.js");

/** Runs in the page. Notes, just before each reply is drawn, the age of the oldest word until then. */
function watchAges() {
  const parse = Response.prototype.json;
  let oldest = Infinity;
  window.ages = [];
  Response.prototype.json = async function () {
    const reply = await parse.call(this);
    const before = oldest;
    oldest = Math.min(...reply.now.map(({ at }) => at / 1e3));
    // The frame after the next one begins when this reply is on the screen.
    requestAnimationFrame(() => setTimeout(() => before < Infinity && window.ages.push(Date.now() - before)));
    return reply;
  };
}

async function main([minutes = 60]) {
  const browser = await launch();
  const stage = await Stage.open(browser);
  const tools = await stage.context.newCDPSession(stage.page);
  await stage.press("Load on");
  await stage.page.evaluate(watchAges);
  console.log("| minute | heap | elements | longest wait of a report: median | p99 |\n|---:|---:|---:|---:|---:|");
  for (let tenth = 1; tenth <= 10; tenth++) {
    await sleep(6000 * minutes);
    const ages = (await stage.page.evaluate(() => window.ages.splice(0))).sort((one, other) => one - other);
    const [median, p99] = [0.5, 0.99].map((share) => ages[Math.floor(share * ages.length)].toFixed(0));
    await tools.send("HeapProfiler.collectGarbage");
    const [{ usedSize }, { nodes }] = [await tools.send("Runtime.getHeapUsage"), await tools.send("Memory.getDOMCounters")];
    console.log(`| ${(tenth * minutes) / 10} | ${(usedSize / 2 ** 20).toFixed(1)} MiB | ${nodes} | ${median} ms | ${p99} ms |`);
    stage.requests.length = 0;
  }
  await stage.close();
  await browser.close();
}

main(process.argv.slice(2));
