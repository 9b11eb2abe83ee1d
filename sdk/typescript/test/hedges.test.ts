// A timeout is not a failure: which attempts a slow call makes, and when the client moves.

import assert from "node:assert/strict";
import dns from "node:dns";
import { createRequire } from "node:module";
import { test, type TestContext } from "node:test";

import type { Client, ClientOptions } from "baton-client";

import { badGateway, connect, faulty, hang, member, mock, queued, unique, until, type Call, type Faulty } from "./support.js";

const [COUNTER, RANGE, RELEASE, RENEW] = ["/v1/counter", "/v3/kv/range", "/v1/session/release", "/v1/session/renew"];
const HOUR = 3_600_000;
const UNHURRIED = { ttl: HOUR, commandTimeout: HOUR };

async function pair(t: TestContext, options: ClientOptions = {}): Promise<[Client, Faulty, Faulty]> {
  const [first, second] = [await faulty(t), await faulty(t)];
  return [await connect(t, { ...UNHURRIED, endpoints: [first.endpoint, second.endpoint], ...options }), first, second];
}

/** Returns the index of the member that gets a call's first attempt. No member responds before that is known. */
async function position(client: Client, members: Faulty[]): Promise<number> {
  const arrivals: [number, Call][] = [];
  members.forEach(({ faults }, index) => faults.set(RANGE, (call) => arrivals.push([index, call])));
  const read = client.kv.get("a");
  await until(() => arrivals.length > 0);
  const [[index, call]] = arrivals as [[number, Call]];
  call.reply(200, {});
  await read;
  return index;
}

test("a slow member keeps its client and its connection", async (t) => {
  const [client, first, second] = await pair(t);
  const attempts: Call[] = [];
  first.faults.set(RANGE, (call) => attempts.push(call));
  second.faults.set(RANGE, () => void until(() => attempts.length > 0).then(() => attempts[0]?.forward()));
  await client.kv.get("a");
  assert.equal(await position(client, [first, second]), 0);
  assert.equal(first.calls.at(-1)?.response.req.socket, attempts[0]?.response.req.socket);
});

test("a hedge passes a failed endpoint, and moves the client from a hung one", async (t) => {
  const members = [await faulty(t), await faulty(t), await faulty(t)];
  members[0]?.faults.set(RANGE, hang);
  members[1]?.faults.set(RANGE, badGateway);
  const client = await connect(t, { ...UNHURRIED, endpoints: members.map(({ endpoint }) => endpoint) });
  await client.kv.get("a");
  assert.equal(await position(client, members), 2);
});

test("a hedge that wins does not move the client from a member that responds", async (t) => {
  const [client, first, second] = await pair(t);
  first.faults.set(RANGE, hang);
  second.faults.set("/v3/kv/put", hang).set(RANGE, (call) => void client.kv.put(unique(), "").then(call.forward, hang));
  await client.kv.get("a");
  assert.equal(await position(client, [first, second]), 0);
});

test("a write whose hedge is denied has an unknown outcome", async (t) => {
  const [client, first, second] = await pair(t);
  first.faults.set("/v3/kv/put", hang);
  second.faults.set("/v3/kv/put", (call) => void until(() => first.calls.length > 0).then(() => call.refuse("PERMISSION_DENIED")));
  await assert.rejects(client.kv.put(unique(), ""), { name: "OutcomeUnknown", reason: "PERMISSION_DENIED" });
});

test("a hung login does not hold up a call", async (t) => {
  const [client, first] = await pair(t, { user: "a:b" });
  first.faults.set("/v3/auth/authenticate", hang);
  assert.equal(await client.counter(unique()).add(), 1n);
});

test("a hedge whose token is rejected leads to a login", async (t) => {
  let logins = 0;
  const [client, first, second] = await pair(t, { user: "a:b" });
  for (const { faults } of [first, second]) {
    faults.set("/v3/auth/authenticate", (call) => call.reply(200, { token: `token${++logins}` }));
  }
  const tokens = new Set<unknown>();
  first.faults.set(RANGE, (call) => tokens.add(call.headers.authorization));
  second.faults.set(RANGE, (call) =>
    tokens.add(call.headers.authorization).size > 1 ? call.reply(200, {}) : call.refuse("UNAUTHENTICATED"),
  );
  assert.equal(await client.kv.get("a"), null);
});

test("a hedge needs no slot, and queued calls send none", async (t) => {
  const keys = (): Set<unknown> => new Set(hung.calls.map(({ body }) => body.key));
  const hung = await mock(t, hang);
  const client = await connect(t, { ...UNHURRIED, endpoints: hung.endpoint });
  for (let index = 0; index < 20; index++) client.kv.get(unique()).catch(hang);
  await until(() => hung.calls.length >= 32 && keys().size >= 16);
  assert.equal(keys().size, 16);
});

test("a batch ends once all of its calls have given up", async (t) => {
  const hung = await member(t, hang);
  const client = await connect(t, { endpoints: hung.endpoint, commandTimeout: 2000 });
  const batches = (): Call[] => hung.calls.filter(({ path }) => path === `${COUNTER}/batch`);
  while (batches().length === 0) await Promise.allSettled([1, 2, 3].map(() => client.counter("c").add()));
  await until(() => batches().every(({ response }) => response.destroyed));
});

for (const [backgroundRelease, index] of [
  [false, 1],
  [true, 0],
] as const) {
  test(`a release ${backgroundRelease ? "in the background does not move" : "that a caller waits for moves"} the client`, async (t) => {
    const [client, first, second] = await pair(t);
    // Only the release can reach the second member.
    for (const path of ["/v1/capabilities", "/v1/session/open", "/v1/session/acquire"]) second.faults.set(path, hang);
    first.faults.set(RELEASE, badGateway);
    const name = await client.locks.request(unique(), { backgroundRelease }, (lock) => lock.name);
    await queued(await connect(t), name, 0);
    await until(() => second.calls.some(({ path, response }) => path === RELEASE && response.closed));
    assert.equal(await position(client, [first, second]), index);
  });
}

for (const isWaiting of [false, true]) {
  test(`a session that ${isWaiting ? "waits hedges its renewal soon" : "waits for nothing postpones its first hedge"}`, async (t) => {
    const [proxy, holder] = [await faulty(t), await connect(t)];
    const client = await connect(t, { endpoints: proxy.endpoint, ttl: 15_000 });
    const { name } = await holder.locks.acquire(unique());
    if (isWaiting) client.locks.acquire(name).catch(hang);
    else await client.locks.acquire(unique());
    const delays = (): number[] =>
      proxy.calls
        .filter(({ path }) => path === RENEW)
        .map(({ headers }) => parseInt(String(headers["grpc-metadata-baton-attempt-timeout"])));
    // A punctual renewal has 8.5 s left, of which 1.5 to 2.25 s are reserved for the hedges.
    await until(() => delays().some((delay) => (isWaiting ? delay <= 1500 : delay > 6000 && delay <= 7000)));
  });
}

for (const failure of [undefined, new Error("SERVFAIL")]) {
  test(`a new connection uses the known address while DNS ${failure ? "fails" : "hangs"}`, async (t) => {
    const fake = await mock(t, ({ response }) => response.setHeader("Connection", "close").end("{}"));
    let lookups = 0;
    t.mock.method(dns, "lookup", (_: string, __: object, done: (error: unknown, all?: object) => void) => {
      if (lookups++ === 0) setImmediate(done, null, [{ address: "127.0.0.1", family: 4 }]);
      else if (failure) setImmediate(done, failure);
    });
    const { kv } = await connect(t, { endpoints: fake.endpoint.replace("127.0.0.1", "baton.test") });
    for (const key of ["a", "b", "c"]) await kv.get(key);
    assert.ok(lookups > 1);
  });
}

test("a large body lengthens the hedge delay", () => {
  const internal = createRequire(__filename)("../../dist/call.js") as {
    Call: new (...parameters: unknown[]) => { drawHedgeDelay(): number };
  };
  const delay = new internal.Call("/v3/kv/put", { value: "x".repeat(2 ** 20) }, {}, [], Infinity).drawHedgeDelay();
  assert.ok(delay >= 17_000 && delay <= 17_500, String(delay));
});
