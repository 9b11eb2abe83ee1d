import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";

import { Conflict, Handoff, Invalid, Lost, NotFound, shardOf } from "baton-client";
import type { Shard, ShardGroup, ShardWorkerOptions } from "baton-client";

import { aborted, connect, expireSession, Gate, interceptOnce, mock, unique, until } from "./support.js";

/** A running worker whose handlers report their shard, and return only after `finish`. */
class Probe {
  readonly shards: Shard[] = [];
  readonly done: Promise<void>;
  readonly #gate = new Gate();
  readonly #stop = new AbortController();

  constructor(group: ShardGroup, options: ShardWorkerOptions = {}) {
    const handler = async (shard: Shard): Promise<void> => {
      this.shards.push(shard);
      await Promise.race([this.#gate.opened, delay(60_000, undefined, { ref: false })]);
      await aborted(shard.signal);
    };
    this.done = group.run(handler, { ...options, signal: this.#stop.signal });
    this.done.catch(() => undefined);
  }

  finish(): this {
    this.#gate.open();
    return this;
  }

  stop(): void {
    this.#stop.abort();
  }

  async next(): Promise<Shard> {
    await until(() => this.shards.length > 0);
    return this.shards.shift() as Shard;
  }
}

async function lost(shard: Shard, code: string): Promise<void> {
  await aborted(shard.lost);
  assert.throws(() => shard.check(), { name: "Lost", code });
}

test("the hash matches the documented vectors", () => {
  const shards = (key: string): string[] => [1, 64, 20_000].map((count) => shardOf(key, count));
  assert.deepEqual(shards(""), ["0", "17", "14284"]);
  assert.deepEqual(shards("orders/42"), ["0", "50", "4903"]);
  assert.deepEqual(shards("Zürich"), ["0", "13", "1028"]);
});

test("a handoff waits for the handler, whose writes still work", async (t) => {
  const group = (await connect(t)).shards(unique(), { count: 1 });
  const old = new Probe(group);
  const shard = await old.next();
  const successor = new Probe(group).finish();
  old.stop();
  await aborted(shard.signal);
  assert.throws(() => shard.check(), Handoff);
  await shard.put(unique(), "checkpoint");
  assert.equal((await group.owner("0"))?.token, shard.token);
  old.finish();
  await old.done;
  assert.ok((await successor.next()).token > shard.token);
  await assert.rejects(shard.put(unique(), "late"), Lost);
});

test("shards follow the weights, routers see their owners, and close releases them", async (t) => {
  const [client, group] = [await connect(t), (await connect(t)).shards(unique())];
  assert.equal(await group.configure({ count: 64 }), true);
  new Probe(client.shards(group.name), { workerId: "a", address: "a:1" }).finish();
  new Probe(client.shards(group.name), { workerId: "b", address: "b:1", weight: 3 }).finish();
  await until(async () => (await group.info()).workers.map(({ shards }) => shards).join() === "16,48");
  const owner = await group.ownerOf("orders/42");
  assert.deepEqual([owner?.shard, owner?.address], ["50", `${owner?.worker}:1`]);
  const view = group.watch();
  assert.deepEqual((await view.next()).value?.ownerOf("orders/42"), owner);
  await assert.rejects(group.delete(), Conflict);
  await client.close();
  for await (const owners of view) if (owners.byShard.size === 0) break;
  await group.delete();
});

test("a shard is revoked after the drain timeout", async (t) => {
  const group = (await connect(t)).shards(unique(), { names: ["eu"], drainTimeout: 100 });
  const probe = new Probe(group, { workerId: "a" });
  const shard = await probe.next();
  assert.equal(await group.drain("a"), true);
  await lost(shard, "REVOKED");
  await group.drain("a", { undo: true });
  assert.ok((await probe.finish().next()).token > shard.token);
});

test("a worker rejoins after a session loss, but runs one handler per shard", async (t) => {
  const client = await connect(t);
  const group = client.shards(unique(), { count: 1 });
  const probe = new Probe(group);
  const shard = await probe.next();
  await expireSession(client);
  await lost(shard, "SESSION_EXPIRED");
  await until(async () => (await group.owner("0")) !== undefined);
  await delay(300);
  assert.equal(probe.shards.length, 0);
  assert.ok((await probe.finish().next()).token > shard.token);
});

test("an ownership expires without syncs although the session lives", async (t) => {
  let isCut = false;
  const proxy = await mock(t, (call) => (isCut && call.path === "/v1/shards/sync" ? call.refuse("OVERLOADED") : call.forward()));
  const probe = new Probe((await connect(t, { endpoints: proxy.endpoint, ttl: 3000 })).shards(unique(), { count: 1 })).finish();
  const shard = await probe.next();
  isCut = true;
  await lost(shard, "RENEWAL_FAILED");
  isCut = false;
  assert.ok((await probe.next()).token > shard.token);
  assert.equal(proxy.calls.filter(({ path }) => path === "/v1/session/open").length, 1);
});

test("a failed handler is logged and restarted despite a failed release", async (t) => {
  const proxy = await interceptOnce(t, "/v1/shards/release", (call) => call.refuse("INTERNAL"));
  const [warnings, tokens] = [[] as string[], new Set<bigint>()];
  const client = await connect(t, { endpoints: proxy.endpoint, logger: { warn: (message) => void warnings.push(message) } });
  const done = client.shards(unique(), { count: 1 }).run(({ token }) => {
    tokens.add(token);
    throw new Error("broken");
  });
  await until(() => tokens.size > 1);
  assert.match(warnings.join(), /failed: broken/);
  await client.close();
  await done;
});

test("a shard moves away from a handler that fails, and the group lists the error", async (t) => {
  const group = (await connect(t)).shards(unique(), { count: 1 });
  void group.run(() => Promise.reject(new RangeError("broken")), { workerId: "bad" });
  await until(async () => (await group.info().catch(() => undefined))?.failures[0]?.error === "RangeError: broken");
  await new Probe(group).finish().next();
});

test("a shard moves away from a handler that stalls and hangs", async (t) => {
  const group = (await connect(t)).shards(unique(), { count: 1 });
  const hung = new Probe(group, { stallTimeout: 50 });
  await lost(await hung.next(), "TIME_LIMIT");
  await new Probe(group).finish().next();
  const { failures } = await group.info();
  hung.finish();
  assert.equal(failures[0]?.error, "the handler sent no heartbeat for 50 ms");
});

test("a heartbeat restarts the stall timeout", async (t) => {
  const shard = await new Probe((await connect(t)).shards(unique(), { count: 1 }), { stallTimeout: 3000 }).finish().next();
  const beat = (): boolean => {
    const before = shard.timeLeft;
    shard.heartbeat();
    return shard.timeLeft > before;
  };
  await until(beat);
});

test("a worker gives up a shard whose earlier handler still runs", async (t) => {
  const client = await connect(t);
  const group = client.shards(unique(), { count: 1 });
  const probe = new Probe(group);
  await probe.next();
  await expireSession(client);
  await until(async () => (await group.info()).failures.some(({ error }) => error.includes("earlier ownership")));
  assert.equal(probe.finish().shards.length, 0);
});

test("a replaced worker ends with Lost", async (t) => {
  const group = (await connect(t)).shards(unique(), { count: 1 });
  const old = new Probe(group, { workerId: "a" }).finish();
  const shard = await old.next();
  await assert.rejects(new Probe(group, { workerId: "a" }).done, Conflict);
  const successor = new Probe((await connect(t)).shards(group.name), { workerId: "a" }).finish();
  await assert.rejects(old.done, { name: "Lost", code: "REPLACED" });
  assert.ok((await successor.next()).token > shard.token);
});

test("bad arguments are refused", async (t) => {
  const client = await connect(t);
  await assert.rejects(new Probe(client.shards(unique())).done, NotFound);
  await assert.rejects(new Probe(client.shards(unique(), { count: 20_001 })).done, Invalid);
  await assert.rejects(new Probe(client.shards(unique(), { count: 1 }), { weight: 10_001 }).done, Invalid);
  assert.throws(() => client.shards(unique(), { names: [] }), Invalid);
  assert.throws(() => client.shards(unique(), { rejoinDelay: 1 }), Invalid);
});
