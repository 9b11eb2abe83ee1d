import assert from "node:assert/strict";
import { test } from "node:test";

import { Lost, Unavailable } from "baton-client";

import {
  aborted,
  badGateway,
  connect,
  faulty,
  Gate,
  hang,
  member,
  mock,
  passDeadline,
  queued,
  skip,
  unique,
  until,
} from "./support.js";

/** Timeouts that outlast a test, so that they cannot be what ends a call. */
const UNHURRIED = { ttl: 3_600_000, commandTimeout: 3_600_000 };
const [RELEASE, CLOSE] = ["/v1/session/release", "/v1/session/close"];

test("a timeout in an outage is Unavailable, also as the client's first call", async (t) => {
  const client = await connect(t, { ...UNHURRIED, endpoints: (await mock(t, hang)).endpoint });
  const calls = [
    client.locks.acquire("a", { timeout: 1 }),
    client.locks.acquire("a", { timeout: 1 }),
    client.once("a").run(Boolean, { timeout: 1 }),
    client.election("a").candidate("v").waitForLeadership({ timeout: 1 }),
  ];
  await Promise.all(calls.map((call) => assert.rejects(call, Unavailable)));
});

test("a waiter whose withdrawal is unanswered is not Busy", async (t) => {
  const [proxy, other] = [await faulty(t), await connect(t)];
  const { name } = await other.locks.acquire(unique());
  const { locks } = await connect(t, { ...UNHURRIED, endpoints: proxy.endpoint });
  proxy.faults.set("/v1/session/acquire", (call) => (call.body.no_wait ? hang() : call.forward()));
  await assert.rejects(locks.acquire(name, { timeout: 2000 }), Unavailable);
  await queued(other, name, 1);
});

test("a cancelled wait does not wait for its release", async (t) => {
  const [proxy, other, cancel] = [await faulty(t), await connect(t), new AbortController()];
  const { name } = await other.locks.acquire(unique());
  const { locks } = await connect(t, { ...UNHURRIED, endpoints: proxy.endpoint });
  proxy.faults.set(RELEASE, badGateway);
  const waiting = locks.acquire(name, { signal: cancel.signal });
  await queued(other, name, 2);
  cancel.abort();
  await assert.rejects(waiting, { name: "AbortError" });
  proxy.faults.clear();
  await queued(other, name, 1);
});

test("a barrier wait whose stream is down is not Busy", async (t) => {
  let streams = 0;
  const fake = await member(t, (call) => (streams++ === 0 ? call.response.end('{"result":{}}\n') : call.refuse("UNAVAILABLE")));
  await assert.rejects((await connect(t, { endpoints: fake.endpoint })).barrier("b").wait({ timeout: 2000 }), Unavailable);
});

test("a lost session releases each hold once its work has stopped", async (t) => {
  const [proxy, other] = [await faulty(t), await connect(t)];
  const client = await connect(t, { endpoints: proxy.endpoint, ttl: UNHURRIED.ttl });
  const [stopped, running] = [await client.locks.acquire(unique()), await client.locks.acquire(unique())];
  proxy.faults.set(RELEASE, badGateway);
  await passDeadline(client, proxy);
  await assert.rejects(stopped.release(), Lost);
  await until(() => proxy.calls.some((call) => call.path === RELEASE));
  proxy.faults.clear();
  await queued(other, stopped.name, 0);
  await queued(other, running.name, 1);
});

test("a lost session is closed however long the outage lasts", async (t) => {
  const [proxy, other] = [await faulty(t), await connect(t)];
  const client = await connect(t, { endpoints: proxy.endpoint, ttl: UNHURRIED.ttl });
  const lock = await client.locks.acquire(unique());
  proxy.faults.set(RELEASE, badGateway).set(CLOSE, badGateway);
  await passDeadline(client, proxy);
  await assert.rejects(lock.release(), Lost);
  await until(() => proxy.calls.some((call) => call.path === CLOSE));
  skip(UNHURRIED.ttl);
  proxy.faults.delete(CLOSE);
  await queued(other, lock.name, 0);
});

test("a shard leaves no gap in the hold IDs", async (t) => {
  const [proxy, owned] = [await faulty(t), new Gate()];
  const client = await connect(t, { endpoints: proxy.endpoint });
  void client.shards(unique(), { count: 1 }).run(({ signal }) => {
    owned.open();
    return aborted(signal);
  });
  await owned.opened;
  const { name } = await client.locks.acquire(unique());
  assert.equal(proxy.calls.find((call) => call.body.lock === name)?.body.id, "2");
});
