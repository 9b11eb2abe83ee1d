import assert from "node:assert/strict";
import { test } from "node:test";

import { Busy, Client, Closed, Unavailable, type Hook } from "baton-client";

import { aborted, connect, Gate, mock, refusingEndpoint, unique, until } from "./support.js";

function recorder(): Hook & { ended: string[] } {
  const ended: string[] = [];
  return { ended, start: (operation) => (outcome) => ended.push(`${operation.kind} ${outcome}`) };
}

test("listeners see each state, and a health check replaces a lost session", async (t) => {
  let isDown = true;
  const proxy = await mock(t, (call) => (isDown && call.path === "/v1/session/renew" ? call.refuse("OVERLOADED") : call.forward()));
  const client = await connect(t, { endpoints: proxy.endpoint, ttl: 2000 });
  const states: string[] = [];
  client.onState(() => assert.fail("a failing listener"));
  client.onState((state) => states.push(state));
  client.onState(() => states.push("unsubscribed"))();
  await client.health({ timeout: 30_000 });
  await until(() => states.includes("lost"));
  isDown = false;
  assert.equal((await client.health({ timeout: 30_000 })).healthy, true);
  await client.close();
  assert.deepEqual(states, ["connected", "at_risk", "lost", "connected", "closed"]);
  assert.ok((await client.health()).error instanceof Closed);
});

test("a health check reports an unreachable cluster without rejecting", async (t) => {
  const client = await connect(t, { endpoints: await refusingEndpoint() });
  const { error, ...health } = await client.health({ timeout: 50 });
  assert.deepEqual(health, { healthy: false, state: "idle", timeLeft: 0 });
  assert.ok(error instanceof Unavailable);
});

test("the stop margin shortens the time left, and is at most half of the TTL", async (t) => {
  assert.throws(() => new Client({ ttl: 10_000, stopMargin: 5001 }), /raise the TTL/);
  const lock = await (await connect(t, { ttl: 60_000, stopMargin: 30_000 })).locks.acquire(unique());
  assert.ok(lock.timeLeft > 15_000 && lock.timeLeft <= 30_000);
  await lock.release();
  assert.equal(lock.timeLeft, 0);
});

test("a hold past its maximum time is released under hung work, and a nested hold is only signalled", async (t) => {
  const [client, name, hung] = [await connect(t, { ttl: 5000 }), unique(), new Gate()];
  const [innerName, signalled] = [unique(), new Gate()];
  const request = client.locks.request(name, { maxHold: 1000 }, () =>
    client.locks.request(innerName, async (inner) => {
      assert.ok(inner.timeLeft <= 1000);
      await aborted(inner.signal).finally(signalled.open);
      await hung.opened;
    }),
  );
  await Promise.race([signalled.opened, request]);
  assert.equal((await client.locks.query(name)).held.length, 1);
  await client.locks.request(name, () => undefined);
  assert.equal((await client.locks.query(innerName)).held.length, 1);
  hung.open();
  await assert.rejects(request, { name: "Lost", code: "TIME_LIMIT" });
});

test("hooks get one outcome for each acquisition and hold, even beside a failing hook", async (t) => {
  const [hook, name] = [recorder(), unique()];
  const client = await connect(t, { hooks: [{ start: () => assert.fail("a failing hook") }, hook] });
  await client.locks.request(name, () => undefined);
  await assert.rejects(client.locks.request(name, () => assert.fail()));
  await aborted((await client.locks.acquire(unique(), { maxHold: 1 })).signal);
  const held = await client.locks.acquire(name);
  await assert.rejects(client.locks.acquire(name, { timeout: 0 }), Busy);
  await assert.rejects(client.locks.acquire(name, { signal: AbortSignal.abort() }));
  await Promise.all([client.close(), aborted(held.signal).then(() => assert.rejects(held.release(), { name: "Lost" }))]);
  const outcomes = (kind: string): string =>
    hook.ended
      .filter((each) => each.startsWith(kind))
      .join()
      .replaceAll(`${kind} `, "");
  assert.equal(outcomes("acquire"), "ok,ok,ok,ok,busy,cancelled");
  assert.equal(outcomes("hold"), "ok,error,lost,cancelled");
});

test("hooks get the outcome of each job", async (t) => {
  const hook = recorder();
  const queue = (await connect(t, { hooks: [hook] })).queue<string>(unique());
  await queue.pushMany([{ payload: "ok" }, { payload: "fail" }, { payload: "hang" }]);
  const worker = queue.work(
    async (job) => {
      if (job.payload === "hang") await Promise.all([worker.stop({ grace: 0 }), aborted(job.signal)]);
      assert.equal(job.payload, "ok");
    },
    { attempts: 1 },
  );
  await worker.done;
  assert.deepEqual(hook.ended, ["job ok", "job error", "job cancelled"]);
});
