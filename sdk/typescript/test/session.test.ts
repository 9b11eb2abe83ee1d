import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { Closed, Lost, Unavailable } from "baton-client";
import { TestServer } from "baton-client/testing";

import {
  aborted,
  block,
  connect,
  expireSession,
  Gate,
  interceptOnce,
  member,
  mock,
  post,
  server,
  unique,
  until,
  waiters,
  type Call,
} from "./support.js";

const TTL = 2000;
const UNHURRIED = { ttl: 3_600_000, closeTimeout: 3_600_000 };
const [ACQUIRE, RELEASE, RENEW, CLOSE, WATCH] = [
  "/v1/session/acquire",
  "/v1/session/release",
  "/v1/session/renew",
  "/v1/session/close",
  "/v1/session/watch",
];

/** Responds to a call of a fake member. A release succeeds. */
function respond(call: Call, responses: Record<string, object>): void {
  if (call.path === RELEASE) call.reply(200, { released: (call.body.ids as string[]).map((id) => ({ id })) });
  else if (call.path !== WATCH) call.reply(200, responses[call.path] ?? {});
}

test("renewals keep a hold beyond its TTL", async (t) => {
  const proxy = await mock(t, (call) => call.forward());
  await using lock = await (await connect(t, { endpoints: proxy.endpoint, ttl: 3000 })).locks.acquire(unique());
  await until(() => lock.signal.aborted || proxy.calls.filter((call) => call.path === RENEW).length > 3);
  assert.doesNotThrow(() => lock.check());
});

test("after a blocked event loop, the first check fails and the request rejects with Lost", async (t) => {
  const { locks } = await connect(t, { ttl: TTL });
  const request = locks.request(unique(), (lock) => {
    block(TTL);
    assert.throws(() => lock.check(), Lost);
    assert.ok(lock.signal.aborted);
  });
  await assert.rejects(request, { name: "Lost", code: "RENEWAL_FAILED" });
});

test(
  "a system suspend counts against the deadline",
  { skip: process.platform !== "linux" && "only Linux has a second clock" },
  async (t) => {
    const lock = await (await connect(t)).locks.acquire(unique());
    const os = (await import("node:os")).default;
    const [resumed, wallTime] = [os.uptime() + 60, Date.now() + 60_000];
    t.mock.method(Date, "now", () => wallTime);
    t.mock.method(os, "uptime", () => resumed);
    assert.throws(() => lock.check(), { code: "RENEWAL_FAILED" });
  },
);

test("unanswered renewals abort the signal, and the session is closed only after the work has returned", async (t) => {
  const proxy = await mock(t, (call) => call.path === RENEW || call.forward());
  const client = await connect(t, { endpoints: proxy.endpoint, ttl: TTL });
  const ends = (): number => proxy.calls.filter((call) => call.path === CLOSE || call.path === RELEASE).length;
  const request = client.locks.request(unique(), async (lock) => {
    await aborted(lock.signal);
    await client.capabilities();
    assert.equal(ends(), 0);
  });
  await assert.rejects(request, { code: "RENEWAL_FAILED" });
  await until(() => ends() > 0);
});

test("a waiter joins again with a new session", async (t) => {
  const [holder, waiter] = [await connect(t), await connect(t)];
  const held = await holder.locks.acquire(unique());
  const waiting = waiter.locks.request(held.name, () => "granted");
  await waiters(holder, held.name, 1);
  await expireSession(waiter);
  await held.release();
  assert.equal(await waiting, "granted");
});

test("a waiter outlasts an outage that is longer than the TTL and the call timeout", async (t) => {
  let isDown = false;
  const proxy = await mock(t, (call) => (isDown ? call.refuse("UNAVAILABLE") : call.forward()));
  const [holder, waiter] = [await connect(t), await connect(t, { endpoints: proxy.endpoint, ttl: TTL, commandTimeout: 3000 })];
  const held = await holder.locks.acquire(unique());
  const waiting = waiter.locks.request(held.name, () => "granted");
  await waiters(waiter, held.name, 1);
  isDown = true;
  await waiters(holder, held.name, 0);
  await assert.rejects(waiter.locks.acquire(unique()), Unavailable);
  await held.release();
  isDown = false;
  assert.equal(await waiting, "granted");
});

test("a client logs each of the server's warnings once, in any state", async (t) => {
  const statuses = [
    ...["a", "a", "b", undefined, "b"].map((warning) => ({ state: "WAITING", warning })),
    { state: "HELD", warning: "c" },
  ];
  const [log, joined] = [[] as string[], new Gate()];
  const fake = await member(t, (call) => {
    if (call.path === ACQUIRE) joined.open();
    if (call.path !== WATCH) return call.reply(200, { session: "1", ttl_ms: 60_000, safe_ms: 54_000 });
    const holds = statuses.map((status) => ({ id: "1", ...status }));
    void joined.opened.then(() => call.response.write(`${JSON.stringify({ result: { holds } })}\n`));
  });
  await (await connect(t, { endpoints: fake.endpoint, logger: { warn: (line) => log.push(line) } })).locks.acquire("orders");
  assert.deepEqual(
    log,
    ["a", "b", "c"].map((warning) => `baton: lock "orders": ${warning}`),
  );
});

test("a loss names the lock, and its session in hexadecimal", async (t) => {
  const fake = await member(t, (call) => {
    if (call.path === ACQUIRE) call.reply(200, { id: "1", state: "HELD", fencing_token: "1" });
    else if (call.path === "/v1/session/open") call.reply(200, { session: "255", ttl_ms: 1000, safe_ms: 900 });
    else if (call.path !== WATCH) call.refuse("UNAVAILABLE");
  });
  const hold = await (await connect(t, { endpoints: fake.endpoint, logger: { warn: Boolean } })).locks.acquire("orders");
  await aborted(hold.signal);
  assert.match(String(hold.signal.reason), /session ff .*lock "orders"/);
});

test("a session ID above 2^53 is sent back exactly", async (t) => {
  const session = "9223372036854775783";
  const responses: Record<string, object> = {
    "/v1/session/open": { session, ttl_ms: 60_000, safe_ms: 54_000 },
    [ACQUIRE]: { state: "HELD", fencing_token: "9007199254740993" },
  };
  const fake = await member(t, (call) => respond(call, responses));
  const { locks } = await connect(t, { endpoints: fake.endpoint });
  assert.equal(await locks.request("a", (lock) => lock.token), 9007199254740993n);
  assert.equal(fake.calls.find((call) => call.path === RELEASE)?.body.session, session);
});

/** Neither number fits a `number`. */
const [HIGH_REVISION, HIGH_INCARNATION] = ["9007199254740993", "18446744073709551615"];

/** Acquires a lock with each token, responds to renewals with `revision`, and returns the first that has seen `HIGH_REVISION`. */
async function awaitRenewal(t: TestContext, revision: string, tokens: string[]): Promise<unknown> {
  const responses: Record<string, object> = {
    "/v1/session/open": { session: "1", ttl_ms: 3000, safe_ms: 3000, cluster_incarnation: HIGH_INCARNATION },
    [RENEW]: { safe_ms: 3000, revision },
  };
  const fake = await member(t, (call) => respond(call, responses));
  const { locks } = await connect(t, { endpoints: fake.endpoint });
  for (const token of tokens) {
    responses[ACQUIRE] = { state: "HELD", fencing_token: token };
    await locks.request("a", Boolean);
  }
  const find = (): unknown => fake.calls.find(({ path, body }) => path === RENEW && body.seen_revision === HIGH_REVISION)?.body;
  await until(() => find() !== undefined);
  return find();
}

test("a renewal carries the highest token and the incarnation", async (t) => {
  const body = await awaitRenewal(t, "0", ["5", HIGH_REVISION, "7"]);
  assert.partialDeepStrictEqual(body, { seen_revision: HIGH_REVISION, session: "1", cluster_incarnation: HIGH_INCARNATION });
});

test("a renewal carries the revision of an earlier one", async (t) => {
  await awaitRenewal(t, HIGH_REVISION, ["5"]);
});

test("an acquisition whose response is lost takes effect once", async (t) => {
  const proxy = await interceptOnce(t, ACQUIRE, (call) => call.dropResponse());
  const { locks } = await connect(t, { endpoints: proxy.endpoint });
  await using lock = await locks.acquire(unique());
  const { held, pending } = await locks.query(lock.name);
  assert.deepEqual(
    [...held, ...pending].map((info) => info.token),
    [lock.token],
  );
});

test("a stale hold ID is retried with a new one", async (t) => {
  const proxy = await interceptOnce(t, ACQUIRE, (call) => call.refuse("STALE_HOLD_ID"));
  await (await connect(t, { endpoints: proxy.endpoint })).locks.request(unique(), Boolean);
  assert.deepEqual(
    proxy.calls.filter((call) => call.path === ACQUIRE).map((call) => call.body.id),
    ["1", "2"],
  );
});

for (const [timeout, outcomes] of [
  [undefined, ["held"]],
  [0, ["held"]],
  [3000, ["held", "Unavailable"]],
] as const) {
  test(`a backlog of acquisitions with timeout ${timeout} is never busy, and fails only at that timeout`, async (t) => {
    // At this pace, 200 requests take the connection pool more than 6 s.
    const fake = await member(t, (call) => {
      if (call.path === ACQUIRE) setTimeout(() => call.reply(200, { state: "HELD", fencing_token: "1" }), 500);
      else if (call.path.endsWith("/batch")) call.reply(404, "Not Found");
      else if (call.path === WATCH) call.refuse("OVERLOADED");
      else call.reply(200, { session: "1", ttl_ms: 600_000, safe_ms: 600_000 });
    });
    const { locks } = await connect(t, { endpoints: fake.endpoint, commandTimeout: 3000 });
    const results = Array.from({ length: 200 }, () =>
      locks.acquire(unique(), { timeout }).then(
        () => "held",
        (error: unknown) => (error as Error).name,
      ),
    );
    assert.deepEqual(new Set(await Promise.all(results)), new Set(outcomes));
  });
}

test("every ID is released, even if its acquisition was never sent", async (t) => {
  const proxy = await mock(t, (call) => call.path.startsWith(ACQUIRE) || call.forward());
  const [{ locks }, controller] = [await connect(t, { endpoints: proxy.endpoint, commandTimeout: 60_000 }), new AbortController()];
  const results = Promise.allSettled(Array.from({ length: 300 }, () => locks.acquire(unique(), { signal: controller.signal })));
  await until(() => proxy.calls.some((call) => call.path === ACQUIRE));
  controller.abort();
  await results;
  await until(() => new Set(proxy.calls.filter(({ path }) => path === RELEASE).flatMap(({ body }) => body.ids)).size === 300);
});

test("an acquisition that arrives after its cancellation has no effect", async (t) => {
  const [controller, name] = [new AbortController(), unique()];
  const proxy = await interceptOnce(t, ACQUIRE, () => controller.abort());
  const { locks } = await connect(t, { endpoints: proxy.endpoint });
  await assert.rejects(locks.acquire(name, { signal: controller.signal }), { name: "AbortError" });
  await until(() => proxy.calls.some((call) => call.path === RELEASE && call.response.writableEnded));
  await assert.rejects(post(ACQUIRE, proxy.calls.find((call) => call.path === ACQUIRE)?.body ?? {}), /STALE_HOLD_ID/);
});

test("a release that cannot be delivered is retried in the background", async (t) => {
  let isCut = true;
  const proxy = await mock(t, (call) => (isCut && call.path === RELEASE ? call.refuse("OVERLOADED") : call.forward()));
  const [client, other, name] = [await connect(t, { endpoints: proxy.endpoint, commandTimeout: 2000 }), await connect(t), unique()];
  await client.locks.request(name, Boolean);
  assert.equal((await other.locks.query(name)).held.length, 1);
  isCut = false;
  await until(async () => (await other.locks.query(name)).held.length === 0);
});

test("without news of a forced release, a fenced write and the release still report it", async (t) => {
  const proxy = await mock(t, (call) => (call.path === WATCH ? call.refuse("OVERLOADED") : call.forward()));
  const [{ locks, kv }, key] = [await connect(t, { endpoints: proxy.endpoint }), unique()];
  const [writer, idle] = [await locks.acquire(unique()), await locks.acquire(unique())];
  for (const lock of [writer, idle]) await (await server()).revoke(lock);
  await assert.rejects(writer.put(key, "late"), Lost);
  assert.equal(await kv.get(key), null);
  await assert.rejects(idle.release(), Lost);
});

test("without news of a forced release, a nested fenced write is refused and the enclosing hold is lost", async (t) => {
  const proxy = await mock(t, (call) => (call.path === WATCH ? call.refuse("OVERLOADED") : call.forward()));
  const [{ locks, kv }, key] = [await connect(t, { endpoints: proxy.endpoint }), unique()];
  const request = locks.request(unique(), (outer) =>
    locks.request(unique(), async (inner) => {
      await (await server()).revoke(outer);
      await inner.put(key, "late").catch(() => undefined);
      return outer.check();
    }),
  );
  await assert.rejects(request, { name: "Lost", message: /fenced write was refused/ });
  assert.equal(await kv.get(key), null);
});

test("a nested fenced write commits if the enclosing hold is released normally meanwhile", async (t) => {
  let release: () => Promise<void>;
  const proxy = await interceptOnce(t, "/v3/kv/txn", (call) => void release().then(call.forward));
  const [{ locks, kv }, key] = [await connect(t, { endpoints: proxy.endpoint }), unique()];
  await locks.request(unique(), (outer) => {
    release = () => outer.release();
    return locks.request(unique(), (inner) => inner.put(key, "written"));
  });
  assert.equal((await kv.get(key))?.value, "written");
});

test("a leader that close has stopped can still take a nested lock", async (t) => {
  const client = await connect(t);
  let nested: unknown;
  await client.election(unique()).run("a", async ({ signal }) => {
    await client.close();
    await aborted(signal);
    nested = await client.locks.request(unique(), () => "granted");
  });
  assert.equal(nested, "granted");
});

test("a close that times out names and keeps every hold that is in use", async (t) => {
  const [log, started, name] = [[] as string[], new Gate(), unique()];
  const [client, other] = [await connect(t, { closeTimeout: 0, logger: { warn: (line) => log.push(line) } }), await connect(t)];
  const [outside, inside] = [(await client.locks.acquire(unique())).name, unique()];
  void client.locks.request(name, () => client.locks.acquire(inside).then(() => new Promise(started.open)));
  await started.opened;
  await client.close();
  const holders = await Promise.all([name, inside, outside].map(async (each) => (await other.locks.query(each)).held.length));
  assert.deepEqual(holders, [1, 1, 1]);
  assert.match(log.join(), new RegExp(`still in use: lock "${outside}", lock "${name}", lock "${inside}"$`));
});

test("close signals a bare hold, waits for its release, and rejects waiters and later calls", async (t) => {
  const [client, other] = [await connect(t, UNHURRIED), await connect(t)];
  const held = await client.locks.acquire(unique());
  const waiting = assert.rejects(client.locks.acquire(held.name), Closed);
  await waiters(other, held.name, 1);
  const closed = client.close();
  await Promise.all([waiting, aborted(held.signal)]);
  assert.equal((await client.locks.query(held.name)).held[0]?.token, held.token);
  await assert.rejects(held.release(), Lost);
  await closed;
  assert.deepEqual(await other.locks.query(held.name), { held: [], pending: [] });
  await assert.rejects(client.kv.get("a"), Closed);
});

test("close leaves a bare hold to expire, but removes a registration", async (t) => {
  const [client, other, service] = [await connect(t, { ttl: UNHURRIED.ttl, closeTimeout: 10 }), await connect(t), unique()];
  const term = await client.election(unique()).campaign("a");
  await client.service(service).register("a:1");
  await client.close();
  assert.ok(term.signal.aborted);
  assert.equal((await other.election(term.name).leader())?.token, term.token);
  assert.deepEqual(await other.service(service).find(), []);
});

test("close keeps a bare hold valid while a callback runs", async (t) => {
  const client = await connect(t, UNHURRIED);
  const bare = await client.locks.acquire(unique());
  await client.locks.request(unique(), async () => {
    await client.close();
    await bare.put(unique(), "");
  });
  await aborted(bare.signal);
  await assert.rejects(bare.release(), Lost);
});

test("a test server does not wait for the holds that a test leaves", async () => {
  await using own = await TestServer.start();
  await own.client(UNHURRIED).locks.acquire(unique());
});

test("many holds share a bounded number of connections, and close leaves none", async (t) => {
  const proxy = await mock(t, (call) => call.forward());
  const client = await connect(t, { endpoints: proxy.endpoint, commandTimeout: 60_000, closeTimeout: 0 });
  await Promise.all(Array.from({ length: 200 }, () => client.locks.acquire(unique())));
  await until(async () => (await proxy.connections()) <= 18);
  await client.close();
  await until(async () => (await proxy.connections()) === 0);
});

test("a first lock checks the floor, logs in, opens its session and acquires on one connection", async (t) => {
  const proxy = await mock(t, (call) => call.forward());
  const { locks } = await connect(t, { endpoints: proxy.endpoint, user: "root", password: "s3cret" });
  await locks.acquire(unique());
  const calls = proxy.calls.filter(({ path }) => /(capabilities|authenticate|open|acquire)$/.test(path));
  assert.equal(calls.length, 4);
  assert.equal(new Set(calls.map(({ response }) => response.req.socket)).size, 1);
});
