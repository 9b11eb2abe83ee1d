// A busy client's short calls go to the leader that its member names.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test, type TestContext } from "node:test";

import type { Client } from "baton-client";

import { badGateway, connect, faulty, hang, queued, skip, unique, until, type Call, type Faulty } from "./support.js";

const [COUNTER, ACQUIRE, RELEASE] = ["/v1/counter", "/v1/session/acquire", "/v1/session/release"];
const HOUR = 3_600_000;
const calls = createRequire(__filename)("../../dist/call.js") as { Call: { prototype: { drawHedgeDelay(): number } } };

function hint(follower: Faulty, leader: Faulty): void {
  follower.faults.set(COUNTER, (call) => {
    call.response.setHeader("Baton-Leader", `not a URL,https://unknown.invalid:2379,HTTP://${leader.endpoint}`);
    call.forward();
  });
}

/** Returns a client of two proxies, the first of which names the second as the leader. */
async function behindFollower(t: TestContext, hedgeDelay = HOUR): Promise<[Client, Faulty, Faulty]> {
  t.mock.method(calls.Call.prototype, "drawHedgeDelay", () => hedgeDelay);
  const [follower, leader] = [await faulty(t), await faulty(t)];
  hint(follower, leader);
  return [await connect(t, { endpoints: [follower.endpoint, leader.endpoint], ttl: HOUR, commandTimeout: HOUR }), follower, leader];
}

function count(proxy: Faulty, path: string): number {
  return proxy.calls.filter((call) => call.path === path).length;
}

/** Increments a counter until a call has reached the leader, and returns the number of calls. */
async function countUntilAt(leader: Faulty, client: Client, name = unique()): Promise<bigint> {
  let added = 0n;
  await until(async () => {
    await client.counter(name).add();
    added++;
    return count(leader, COUNTER) > 0;
  });
  return added;
}

test("only short writes go to the leader", async (t) => {
  const [client, , leader] = await behindFollower(t);
  await until(async () => {
    await client.counter(unique()).add();
    await client.locks.request(unique(), () => client.capabilities());
    return count(leader, ACQUIRE) > 0 && count(leader, RELEASE) > 0;
  });
  assert.ok(leader.calls.every(({ path }) => [COUNTER, ACQUIRE, RELEASE].includes(path)));
});

test("batches go to the leader", async (t) => {
  const [client, , leader] = await behindFollower(t);
  await until(async () => {
    await Promise.all([1, 2, 3].map(() => client.counter(unique()).add()));
    return count(leader, `${COUNTER}/batch`) > 0;
  });
});

test("a hint at an endpoint that is not configured is ignored", async (t) => {
  const [follower, leader] = [await faulty(t), await faulty(t)];
  hint(follower, leader);
  const counter = (await connect(t, { endpoints: follower.endpoint })).counter(unique());
  for (let added = 0; added < 3; added++) await counter.add();
  assert.equal(await leader.connections(), 0);
});

test("a hint expires", async (t) => {
  const [client, follower, leader] = await behindFollower(t);
  await countUntilAt(leader, client);
  const before = count(follower, COUNTER);
  skip(2000);
  await client.counter(unique()).add();
  assert.equal(count(follower, COUNTER), before + 1);
});

const FAILURES: Record<string, (call: Call) => void> = {
  "a proxy's error": badGateway,
  "a lost response": (call) => call.dropResponse(),
  overload: (call) => call.refuse("OVERLOADED"),
  "an unknown token": (call) => call.refuse("UNAUTHENTICATED"),
};

for (const [failure, fault] of Object.entries(FAILURES)) {
  test(`after ${failure} at the leader, a call takes effect once, and the client stays at its member`, async (t) => {
    const [[client, , leader], name] = [await behindFollower(t), unique()];
    leader.faults.set(COUNTER, fault);
    const added = await countUntilAt(leader, client, name);
    assert.equal(await client.counter(name).get(), added);
    await client.capabilities();
    assert.equal(leader.calls.length, 1);
  });
}

test("a call leaves a hung leader", async (t) => {
  const [[client, , leader], name] = [await behindFollower(t, 1000), unique()];
  leader.faults.set(COUNTER, hang);
  const added = [await client.counter(name).add(), await client.counter(name).add()];
  assert.deepEqual(added, [1n, 2n]);
});

test("a refusal of the leader is final", async (t) => {
  const [client, , leader] = await behindFollower(t);
  const { name } = await (await connect(t)).locks.acquire(unique());
  await until(async () => {
    await client.counter(name).add();
    assert.equal(await client.locks.acquire(name, { ifAvailable: true }), null);
    return count(leader, ACQUIRE) > 1;
  });
});

test("a waiter that the leader has queued gets its grant", async (t) => {
  const [[client, , leader], other] = [await behindFollower(t), await connect(t)];
  await until(async () => {
    const holder = await other.locks.acquire(unique());
    await client.counter(unique()).add();
    const waiter = client.locks.request(holder.name, Boolean);
    await queued(other, holder.name, 2);
    await Promise.all([holder.release(), waiter]);
    return count(leader, ACQUIRE) > 0;
  });
});

test("close ends the connections to the leader", async (t) => {
  const [client, , leader] = await behindFollower(t);
  await countUntilAt(leader, client);
  await client.close();
  await until(async () => (await leader.connections()) === 0);
});
