// The pending releases of a session, and the calls that carry them.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import timers from "node:timers";

import { Lost, type Client, type ClientOptions } from "baton-client";

import {
  badGateway,
  connect,
  faulty,
  hang,
  passDeadline,
  post,
  queued,
  server,
  unique,
  until,
  type Call,
  type Faulty,
} from "./support.js";

const [ACQUIRE, RELEASE, RENEW] = ["/v1/session/acquire", "/v1/session/release", "/v1/session/renew"];
const [CLOSE, WATCH] = ["/v1/session/close", "/v1/session/watch"];
const HOUR = 3_600_000;
const BACKGROUND = { backgroundRelease: true };

/** Returns a client whose timeouts outlast the test. */
async function proxied(t: TestContext, options: ClientOptions = {}): Promise<[Client, Faulty]> {
  const proxy = await faulty(t);
  return [await connect(t, { endpoints: proxy.endpoint, ttl: HOUR, commandTimeout: HOUR, ...options }), proxy];
}

function bodies({ calls }: Faulty, path: string): Call["body"][] {
  return calls.filter((call) => call.path === path).map(({ body }) => body);
}

test("an acquisition carries the pending releases of its names, and no others", async (t) => {
  const [[client, proxy], name] = [await proxied(t), unique()];
  proxy.faults.set(RELEASE, hang);
  await client.locks.request(unique(), BACKGROUND, Boolean);
  await client.locks.request(unique(), { ...BACKGROUND, also: [name] }, Boolean);
  assert.ok(await client.locks.acquire(name, { ifAvailable: true }));
  assert.deepEqual(bodies(proxy, ACQUIRE).at(-1)?.releases, [{ session: String(client.sessionId), ids: ["2"] }]);
});

test("a new session carries the release of a lost one", async (t) => {
  const [client, proxy] = await proxied(t);
  const lock = await client.locks.acquire(unique());
  proxy.faults.set(RELEASE, badGateway).set(CLOSE, badGateway);
  await passDeadline(client, proxy);
  await assert.rejects(lock.release(), Lost);
  assert.ok(await client.locks.acquire(lock.name, { ifAvailable: true }));
  proxy.faults.clear();
});

test("each attempt of a renewal carries the pending releases", async (t) => {
  const [client, proxy] = await proxied(t, { sessionGrace: 10 * HOUR });
  const lock = await client.locks.acquire(unique());
  proxy.faults.set(RELEASE, hang);
  await passDeadline(client, proxy);
  await until(() => bodies(proxy, RENEW).length > 0);
  await assert.rejects(lock.release(), Lost);
  proxy.faults.delete(RENEW);
  await queued(client, lock.name, 0);
});

test("pending releases share one call", async (t) => {
  const [client, proxy] = await proxied(t);
  const locks = await Promise.all([1, 2, 3].map(() => client.locks.acquire(unique())));
  await Promise.all(locks.map((lock) => lock.release()));
  assert.deepEqual(bodies(proxy, RELEASE)[0]?.ids, ["1", "2", "3"]);
});

test("a call carries at most 1,000 releases, oldest first", async (t) => {
  const [client, proxy] = await proxied(t);
  const locks = await Promise.all(Array.from({ length: 1001 }, () => client.locks.acquire(unique())));
  await Promise.all(locks.map((lock) => lock.release()));
  assert.deepEqual(bodies(proxy, RELEASE).at(-1)?.ids, ["1001"]);
});

test("an ID that the response omits is sent again", async (t) => {
  const [client, proxy] = await proxied(t);
  const lock = await client.locks.acquire(unique());
  proxy.faults.set(RELEASE, (call) => {
    proxy.faults.clear();
    call.reply(200, {});
  });
  await lock.release();
  assert.deepEqual((await client.locks.query(lock.name)).held, []);
});

test("a refused release is logged once, and retried", async (t) => {
  const log: string[] = [];
  const [client, proxy] = await proxied(t, { logger: { warn: (line) => log.push(line) } });
  proxy.faults.set(RELEASE, (call) => (bodies(proxy, RELEASE).length > 3 ? call.forward() : call.refuse("INTERNAL")));
  await client.locks.request(unique(), Boolean);
  assert.equal(log.filter((line) => line.includes("cannot release")).length, 1);
});

test("a background release does not wait, and close ends its hold", async (t) => {
  const [[client, proxy], other, name] = [await proxied(t), await connect(t), unique()];
  proxy.faults.set(RELEASE, hang);
  await client.semaphore(unique()).request(BACKGROUND, Boolean);
  await client.election(unique()).run("v", Boolean, BACKGROUND);
  await client.locks.request(name, BACKGROUND, Boolean);
  await queued(other, name, 1);
  await client.close();
  await queued(other, name, 0);
});

test("a background release reports a loss that the client knows of", async (t) => {
  const lock = await (await connect(t)).locks.acquire(unique(), BACKGROUND);
  await (await server()).revoke(lock);
  await until(() => lock.signal.aborted);
  await assert.rejects(lock.release(), Lost);
});

/** Returns a client whose release of the named lock lingers for this long. */
async function lingering(t: TestContext, linger = HOUR, options?: ClientOptions): Promise<[Client, Faulty, string]> {
  // Only the pending releases import this function from its module.
  t.mock.method(timers, "setTimeout", (callback: () => void, ms: number) => setTimeout(callback, ms * linger));
  const [client, proxy] = await proxied(t, options);
  return [client, proxy, await client.locks.request(unique(), BACKGROUND, (lock) => lock.name)];
}

const ACQUISITIONS: Record<string, (client: Client, name: string) => Promise<unknown>> = {
  "an acquisition of its name": ({ locks }, name) => locks.acquire(name),
  "an acquisition of another name": ({ locks }) => locks.acquire(unique()),
  "a try of its name": ({ locks }, name) => locks.acquire(name, { ifAvailable: true }),
};

for (const [acquisition, acquire] of Object.entries(ACQUISITIONS)) {
  test(`a background release needs no call if ${acquisition} follows`, async (t) => {
    const [client, proxy, name] = await lingering(t);
    assert.ok(await acquire(client, name));
    await client.locks.request(unique(), Boolean);
    assert.deepEqual(bodies(proxy, RELEASE)[0]?.ids, ["3"]);
    assert.equal((await client.locks.query(name)).held.length, acquisition.includes("its name") ? 1 : 0);
  });
}

test("a try carries no unrelated release", async (t) => {
  const [client, , name] = await lingering(t);
  await client.locks.acquire(unique(), { ifAvailable: true });
  assert.equal((await client.locks.query(name)).held.length, 1);
});

test("a hold is invalid while its release lingers", async (t) => {
  const [client] = await lingering(t);
  const lock = await client.locks.acquire(unique(), BACKGROUND);
  await lock.release();
  assert.throws(() => lock.check(), { code: "RELEASED" });
  assert.ok(lock.signal.aborted);
});

test("a waiter keeps its turn before the acquisition that carries the release", async (t) => {
  const [[client, , name], other] = [await lingering(t), await connect(t)];
  const order: string[] = [];
  const waiter = other.locks.request(name, () => order.push("waiter"));
  await queued(other, name, 2);
  await Promise.all([waiter, client.locks.request(name, () => order.push("releaser"))]);
  assert.deepEqual(order, ["waiter", "releaser"]);
});

const UNCONFIRMED: Record<string, (call: Call, cancel: AbortController) => void> = {
  "is refused": (call) => call.refuse("PERMISSION_DENIED"),
  "does not confirm it": (call) => call.reply(200, { id: "2", state: "WAITING" }),
  "is cancelled": (_, cancel) => cancel.abort(),
};

for (const [outcome, respond] of Object.entries(UNCONFIRMED)) {
  test(`a release is due if the acquisition that carries it ${outcome}`, async (t) => {
    const [[client, proxy, name], cancel] = [await lingering(t), new AbortController()];
    proxy.faults.set(ACQUIRE, (call) => respond(call, cancel));
    client.locks.acquire(unique(), { signal: cancel.signal }).catch(() => undefined);
    await queued(client, name, 0);
  });
}

test("a release does not wait for an acquisition that hangs", async (t) => {
  const [client, proxy, name] = await lingering(t, 1);
  proxy.faults.set(ACQUIRE, hang);
  client.locks.acquire(unique()).catch(() => undefined);
  await queued(client, name, 0);
});

test("close sends a lingering release even if the session stays open", async (t) => {
  const [client, , name] = await lingering(t, HOUR, { closeTimeout: 0 });
  await client.locks.acquire(unique(), { ifAvailable: true });
  await client.close();
  await queued(await connect(t), name, 0);
});

test("a release reports a revoked session", async (t) => {
  const [client, proxy] = await proxied(t);
  proxy.faults.set(WATCH, hang);
  const lock = await client.locks.acquire(unique());
  await post(CLOSE, { session: String(client.sessionId) });
  await assert.rejects(lock.release(), { code: "SESSION_EXPIRED" });
});
