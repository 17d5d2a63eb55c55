// client.cjs CLIENT WAY ADDRESS...: see programs.py.
const Redis = require("ioredis");
const { createClient, createCluster, createSentinel } = require("redis");

const [client, way, ...addresses] = process.argv.slice(2);
const nodes = addresses.map((address) => ({ host: address.split(":")[0], port: Number(address.split(":")[1]) }));
const quick = { socket: { connectTimeout: 500, socketTimeout: 3000 }, pingInterval: 1000 };
const create = {
  "ioredis address": () => new Redis(nodes[0]),
  "ioredis Sentinel": () => new Redis({ name: "mymaster", sentinels: nodes, failoverDetector: true, connectTimeout: 500, sentinelCommandTimeout: 500 }),
  "ioredis Cluster": () => new Redis.Cluster(nodes),
  "node-redis address": () => createClient({ socket: nodes[0] }),
  "node-redis Sentinel": () => createSentinel({ name: "mymaster", sentinelRootNodes: nodes, sentinelClientOptions: quick, nodeClientOptions: quick }),
  "node-redis Cluster": () => createCluster({ rootNodes: nodes.map((socket) => ({ socket })), topologyRefreshOnReconnectionAttemptStrategy: 1 }),
};

async function work() {
  console.log(require(`${client === "ioredis" ? client : "redis"}/package.json`).version);
  const store = create[`${client} ${way}`]().on("error", () => {});
  if (client === "node-redis") await store.connect();
  for (;;) {
    try {
      console.log(String(await store.incr(client)));
    } catch (error) {
      console.log(JSON.stringify(String(error)));
    }
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

work();
