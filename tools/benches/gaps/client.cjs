// client.cjs CLIENT WAY ADDRESS...: see client_gaps.py.
const Redis = require("ioredis");
const { createClient, createCluster, createSentinel } = require("redis");

const [client, way, ...addresses] = process.argv.slice(2);
const nodes = addresses.map((address) => ({ host: address.split(":")[0], port: Number(address.split(":")[1]) }));
const sentinel = { name: "mymaster", sentinelRootNodes: nodes };
const cluster = { rootNodes: nodes.map((socket) => ({ socket })) };
const create = {
  "ioredis address": () => new Redis(nodes[0]),
  "ioredis Sentinel": () => new Redis({ name: "mymaster", sentinels: nodes }),
  "ioredis Cluster": () => new Redis.Cluster(nodes),
  "node-redis address": () => createClient({ socket: nodes[0] }),
  "node-redis Sentinel": () => createSentinel(sentinel),
  "node-redis Sentinel, reading at followers": () => createSentinel({ ...sentinel, replicaPoolSize: 1 }),
  "node-redis Cluster": () => createCluster(cluster),
  "node-redis Cluster, tuned": () => createCluster({ ...cluster, topologyRefreshOnReconnectionAttemptStrategy: 1 }),
};

async function work() {
  console.log(require(`${client === "ioredis" ? client : "redis"}/package.json`).version);
  const store = create[`${client} ${way}`]().on("error", () => {});
  if (client === "node-redis") await store.connect();
  for (let number = 0; ; number++) {
    try {
      await store.set(client + way, String(number));
      console.log((await store.get(client + way)) === String(number) ? "ok" : "wrong");
    } catch (error) {
      console.log(JSON.stringify(String(error)));
    }
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

work();
