// bull.cjs ACTION ADDRESSES [ARGUMENT...]: an application with BullMQ. Several addresses are those of Sentinels.
const assert = require("node:assert");
const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");

const [action, addresses, ...rest] = process.argv.slice(2);
const nodes = addresses.split(",").map((address) => ({ host: address.split(":")[0], port: +address.split(":")[1] }));
const timeouts = { failoverDetector: true, connectTimeout: 500, sentinelCommandTimeout: 500 };
const connection = nodes.length > 1 ? { name: "mymaster", sentinels: nodes, ...timeouts } : nodes[0];
connection.password = process.env.JOBS_PASSWORD;
const queue = new Queue("jobs", { connection }).on("error", () => {});
const many = (count) => Array.from({ length: count }, (_, id) => ({ name: "job", data: id }));

function work(perform, options) {
  const soon = { lockDuration: 4000, stalledInterval: 2000, maxStalledCount: 10 };
  return new Worker("jobs", perform, { connection, concurrency: 50, ...soon, ...options }).on("error", () => {});
}

const actions = {
  async produce(name, count, rate) {
    for (let id = 0, accepted = 0, due = Date.now(); accepted < count; id++) {
      due = Math.max(due + 1000 / rate, Date.now() - 100);
      if (due > Date.now()) await sleep(due - Date.now());
      if (await queue.add("job", `${name}.${id}`, { removeOnComplete: true }).catch(() => null)) {
        console.log(`${name}.${id}`);
        accepted++;
      }
    }
  },

  // Finishes at most one job per `milliseconds`, on average.
  async work(milliseconds) {
    const worker = work((job) => sleep(5 * milliseconds).then(() => console.log(job.data)), { concurrency: 5 });
    await worker.waitUntilReady();
    console.log("ready");
    await new Promise((end) => process.on("SIGTERM", end));
    await worker.close();
  },

  // Prints how many jobs are added and done in a second. Then `clean` and `drain` must each remove 10,000.
  async rate() {
    let [added, done] = [0, 0];
    const [count, begun, worker] = [10000, performance.now(), work(async () => {}, { lockDuration: 30000 })];
    const all = new Promise((end) => worker.on("completed", () => ++done == count && end()));
    await Promise.all(many(50).map(async () => { while (added++ < count) await queue.add("job", added); }));
    await all;
    console.log(Math.round((count * 1000) / (performance.now() - begun)));
    await worker.close();
    await sleep(10);
    assert.equal((await queue.clean(0, 0, "completed")).length, count);
    await queue.addBulk(many(count));
    await queue.drain();
    assert.equal(await queue.getJobCountByTypes("wait", "completed"), 0);
  },
};

actions[action](...rest).then(() => process.exit());
