// node-redis's JSON calls in both protocols, and changes to one document while the leader dies.

import { assert, killTheLeader, load, ports, range, run } from "./common.mjs";

const { createClient } = load("redis");

const CHANGES = 200;

const connect = (position, RESP) =>
  createClient({ url: `redis://127.0.0.1:${ports[position]}`, RESP }).connect();

async function tour({ json }, key) {
  const cart = { user: "Zoë", paid: false, items: [{ sku: "tea", qty: 1 }], tags: ["a"] };
  assert.equal(await json.set(key, "$", cart), "OK");
  assert.equal(await json.set(key, "$", {}, { condition: "NX" }), null);
  assert.deepEqual(await json.get(key), cart);
  assert.deepEqual(await json.arrAppend(key, "$.items", { sku: "cup", qty: 2.5 }), [2]);
  assert.deepEqual(await json.numIncrBy(key, "$..qty", 2), [3, 4.5]);
  assert.deepEqual(await json.numMultBy(key, "$.items[1].qty", 2), [9]);
  assert.deepEqual(await json.get(key, { path: "$.items[?(@.qty>3)].sku" }), ["cup"]);
  assert.deepEqual(await json.arrInsert(key, "$.tags", 0, "b", "c"), [3]);
  assert.deepEqual(await json.arrIndex(key, "$.tags", "a"), [2]);
  assert.deepEqual(await json.arrPop(key, { path: "$.tags" }), ["a"]);
  assert.deepEqual(await json.arrTrim(key, "$.tags", 1, 1), [1]);
  assert.deepEqual(await json.arrLen(key, { path: "$.*" }), [null, null, 2, 1]);
  assert.deepEqual(await json.strAppend(key, "!", { path: "$.user" }), [5]);
  assert.deepEqual(await json.toggle(key, "$.paid"), [1]);
  assert.equal(await json.clear(key, { path: "$.items" }), 1);
  assert.equal(await json.merge(key, "$", { tags: null, note: { a: 1 } }), "OK");
  assert.equal(await json.mSet([{ key, path: "$.note.a", value: 2 }]), "OK");
  assert.deepEqual(await json.mGet([key, "none"], "$.note.a"), [[2], null]);
  assert.deepEqual(await json.objKeys(key), ["user", "paid", "items", "note"]);
  assert.deepEqual(await json.type(key, { path: "$.paid" }), ["boolean"]);
  assert.equal(await json.del(key, { path: "$.note" }), 1);
  assert.deepEqual(await json.get(key), { user: "Zoë!", paid: true, items: [] });
}

await run(async () => {
  const clients = [await connect(1, 2), await connect(2, 3)];
  await Promise.all(clients.map((client, number) => tour(client, `cart:${number}`)));
  await clients[0].json.set("shared", "$", { count: -1, seen: [] });
  const change = async ({ json }) => {
    for (const _ of range(CHANGES)) {
      const [count] = await json.numIncrBy("shared", "$.count", 1);
      await json.arrAppend("shared", "$.seen", count);
      if (count === CHANGES / 10) killTheLeader();
    }
  };
  await Promise.all(clients.map(change));
  const { seen } = await clients[1].json.get("shared");
  assert.deepEqual(seen.sort((a, b) => a - b), range(2 * CHANGES));
});
