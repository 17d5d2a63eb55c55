// Runs two Socket.IO servers with one socket each, whose adapters are clients of Redis Cluster. For each line of input,
// waits until fetchSockets() has found both sockets 20 times in a row, and prints how many milliseconds that took.
// Arguments: "ioredis" or "node-redis", and the ports of the nodes.

const { once } = require("node:events");
const { createServer } = require("node:http");
const { createInterface } = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const { createAdapter } = require("@socket.io/redis-adapter");
const { Cluster } = require("ioredis");
const { createCluster } = require("redis");
const { Server } = require("socket.io");
const { io } = require("socket.io-client");

const nodes = process.argv.slice(3).map((port) => ({ host: "127.0.0.1", port: Number(port) }));

async function connect() {
  if (process.argv[2] === "ioredis") return new Cluster(nodes).on("error", () => {});
  const client = createCluster({ rootNodes: nodes.map((socket) => ({ socket })) }).on("error", () => {});
  await client.connect();
  return client;
}

async function serve() {
  const adapter = createAdapter(await connect(), await connect(), { requestsTimeout: 1000 });
  const http = createServer().listen(0, "127.0.0.1");
  const server = new Server(http, { adapter });
  await once(http, "listening");
  await once(io(`http://127.0.0.1:${http.address().port}`), "connect");
  return server;
}

async function main() {
  const servers = [await serve(), await serve()];
  for await (const step of createInterface({ input: process.stdin })) {
    const begin = Date.now();
    for (let right = 0; right < 20; ) {
      const found = await servers[right % 2].fetchSockets().then((all) => all.length, String);
      if (Date.now() > begin + 30000) throw new Error(`${step}: ${found}`);
      right = found === 2 ? right + 1 : await sleep(50, 0);
    }
    console.log(Date.now() - begin);
  }
  process.exit();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
