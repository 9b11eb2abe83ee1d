// The check for the oldest supported cluster.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { Unavailable, Unsupported, type Client, type ClientOptions } from "baton-client";

import {
  badGateway,
  CAPABILITIES,
  connect,
  faulty,
  hang,
  interceptOnce,
  unique,
  until,
  type Call,
  type Faulty,
  type Mock,
} from "./support.js";

type Fault = (call: Call) => void;

/** The response of a member that predates `feature_level`. */
const oldCluster: Fault = (call) => call.reply(200, { version: "0.1.5" });
const paths = ({ calls }: Mock): string[] => calls.map(({ path }) => path);

/** Returns a new client whose requests for the capabilities meet a fault. */
async function behind(t: TestContext, fault: Fault, options?: ClientOptions): Promise<[Client, Faulty]> {
  const proxy = await faulty(t);
  proxy.faults.set(CAPABILITIES, fault);
  return [await connect(t, { endpoints: proxy.endpoint, ...options }), proxy];
}

const OLD: Record<string, Fault> = {
  "an old member": oldCluster,
  "an upgraded member of an old cluster": (call) =>
    call.reply(200, { version: "0.2.0", feature_level: 21, cluster_version: "0.1.5" }),
};

for (const [name, fault] of Object.entries(OLD)) {
  test(`the error names both releases at ${name}`, async (t) => {
    const [client] = await behind(t, fault);
    const expected = {
      name: "Unsupported",
      reason: undefined,
      message: "this client needs Baton 0.2.0 or later, but the cluster runs 0.1.5: upgrade all members first",
    };
    await assert.rejects(client.counter("c").add(), expected);
    await assert.rejects(client.locks.acquire("a"), expected);
  });
}

test("no call reaches an old cluster", async (t) => {
  const [client, proxy] = await behind(t, oldCluster);
  const queue = client.queue("q");
  const calls = [
    ...Array.from({ length: 20 }, () => queue.push("batched")),
    queue.push("grouped", { group: "g" }),
    queue.purge({ tenant: "t" }),
    queue.work(Boolean).done,
    queue.wait("id"),
    client.locks.acquire("a"),
    client.election("e").candidate("me").waitForLeadership(),
    client.config("app/").load(),
  ];
  await Promise.all(calls.map((call) => assert.rejects(call, Unsupported)));
  assert.deepEqual(new Set(paths(proxy)), new Set([CAPABILITIES]));
});

test("keys and capabilities work on an old cluster", async (t) => {
  const [client] = await behind(t, oldCluster);
  await client.kv.put(unique(), "");
  assert.equal((await client.capabilities()).version, "0.1.5");
});

test("the same client works after the upgrade", async (t) => {
  const [client, { faults }] = await behind(t, oldCluster);
  await assert.rejects(client.locks.request(unique(), Boolean), Unsupported);
  faults.delete(CAPABILITIES);
  assert.ok(await client.locks.request(unique(), Boolean));
});

test("concurrent and later calls share one check", async (t) => {
  const [client, proxy] = await behind(t, (call) => call.forward());
  await Promise.all(Array.from({ length: 20 }, () => client.counter(unique()).add()));
  await client.locks.request(unique(), Boolean);
  assert.equal(paths(proxy).filter((path) => path === CAPABILITIES).length, 1);
});

test("the check sends no token", async (t) => {
  const [client, { calls, faults }] = await behind(t, oldCluster, { user: "a:b" });
  faults.set("/v3/auth/authenticate", (call) => call.reply(200, { token: "secret" }));
  faults.set("/v3/kv/range", (call) => call.reply(200, {}));
  await client.kv.get("k");
  await assert.rejects(client.counter("c").get(), Unsupported);
  const tokens = calls.map(({ headers }) => headers.authorization);
  assert.deepEqual(tokens, [undefined, "secret", undefined]);
});

test("a failover does not repeat the check", async (t) => {
  const [first, second] = [await faulty(t), await faulty(t)];
  first.faults.set("/v1/counter", badGateway);
  await (await connect(t, { endpoints: [first.endpoint, second.endpoint] })).counter("c").get();
  assert.deepEqual(paths(second), ["/v1/counter"]);
});

test("a call retries a failed check", async (t) => {
  const { endpoint } = await interceptOnce(t, CAPABILITIES, badGateway);
  assert.equal(await (await connect(t, { endpoints: endpoint })).counter(unique()).add(), 1n);
});

test("a cancelled check ends only its own call", async (t) => {
  const proxy = await interceptOnce(t, CAPABILITIES, hang);
  const [client, cancel] = [await connect(t, { endpoints: proxy.endpoint }), new AbortController()];
  const first = client.queue("q").wait("id", { signal: cancel.signal });
  await until(() => proxy.calls.length > 0);
  const second = client.counter(unique()).add();
  cancel.abort();
  await assert.rejects(first, { name: "AbortError" });
  assert.equal(await second, 1n);
});

const FAILURES: Record<string, Fault> = {
  hangs: hang,
  "loses its response": (call) => call.dropResponse(),
  "is not from Baton": (call) => call.reply(200, {}),
  "has an unknown outcome": (call) => call.refuse("OUTCOME_UNKNOWN"),
};

for (const [name, fault] of Object.entries(FAILURES)) {
  test(`a write is not in doubt if the check ${name}`, async (t) => {
    const [client] = await behind(t, fault, { commandTimeout: 300 });
    await Promise.all([1, 2].map(() => assert.rejects(client.counter("c").add(), Unavailable)));
  });
}
