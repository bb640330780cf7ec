// node-redis asks for maintenance notifications, but never reconnects again once it has followed
// one. With the default settings it gets none, and so survives a broken connection after a restart.

import { assert, load, ports, restartEachNode, run, waitUntil, within } from "./common.mjs";

const { Redis } = load("ioredis");
const { createClient } = load("redis");

run(async () => {
  const checker = new Redis(ports[0], "127.0.0.1", { maxRetriesPerRequest: null });
  checker.on("error", () => {});
  const client = createClient({ RESP: 3, socket: { host: "127.0.0.1", port: ports[1] } });
  await client.on("error", () => {}).connect();
  const connectionId = () =>
    within("a reply", waitUntil("a connection", () => client.clientId().catch(() => null)));

  restartEachNode();
  await waitUntil("the restart of all nodes", () => checker.get("rolled"));
  const id = await connectionId();
  assert.equal(await checker.client("KILL", "ID", id), 1);
  await waitUntil("a new connection", async () => (await connectionId()) !== id);
});
