// Socket.IO's fetchSockets and BullMQ's getWorkers through a round-robin load balancer, before and
// after the leader dies. They find their peers with PUBSUB NUMSUB and CLIENT LIST, which must cover
// all nodes with default settings.

import { once } from "node:events";
import { createServer } from "node:http";

import { assert, balancerPort, load, ports, range, run, say, waitUntil } from "./common.mjs";

const { Queue, Worker } = load("bullmq");
const { Redis } = load("ioredis");
const { Server } = load("socket.io");
const { io: connect } = load("socket.io-client");
const { createAdapter } = load("@socket.io/redis-adapter");

const connection = { host: "127.0.0.1", port: balancerPort, maxRetriesPerRequest: null };

/** Without a listener, an error event ends the process. */
const quiet = (emitter) => emitter.on("error", () => {});

/** A Socket.IO server with one visitor, and the port of the node at which it subscribes. */
async function serve() {
  const [publisher, subscriber] = range(2).map(() => quiet(new Redis(connection)));
  const [, port] = (await subscriber.info("server")).match(/tcp_port:(\d+)/);
  await publisher.ping();
  const http = createServer();
  const adapter = createAdapter(publisher, subscriber, { requestsTimeout: 2000 });
  const server = new Server(http, { adapter });
  await once(http.listen(0, "127.0.0.1"), "listening");
  const visitor = connect(`http://127.0.0.1:${http.address().port}`, { transports: ["websocket"] });
  await once(visitor, "connect");
  return { server, port };
}

run(async () => {
  const servers = [];
  while (new Set(servers.map(({ port }) => port)).size < 3) {
    assert(servers.length < 20, "the balancer does not use all nodes");
    servers.push(await serve());
  }
  const queues = range(3).map(() => quiet(new Queue("work", { connection })));
  const workers = range(6).map(() => quiet(new Worker("work", async () => {}, { connection })));
  const seeAll = async () => {
    // A request times out if it counts a server whose node has just died.
    const sockets = servers.map(({ server }) => server.fetchSockets().catch(() => []));
    const found = queues.map((queue) => queue.getWorkers());
    return (await Promise.all(sockets)).every(({ length }) => length === servers.length) &&
      (await Promise.all(found)).every(({ length }) => length === workers.length);
  };
  await waitUntil("all sockets and workers", seeAll);
  const [victim, checker] = [0, 1].map((at) => quiet(new Redis(ports[at], "127.0.0.1")));
  await victim.ping();
  say("kill the first node");
  await new Promise((resolve) => victim.once("close", resolve));
  await waitUntil("all sockets and workers on two nodes", seeAll);
  say("replace the first node");
  await waitUntil("the replacement", () => checker.get("replaced"));
  await waitUntil("all sockets and workers on three nodes", seeAll);
});
