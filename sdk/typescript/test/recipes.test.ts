import assert from "node:assert/strict";
import { test } from "node:test";

import { Busy, Invalid, Lost, type Instance, type Leadership, OutcomeUnknown, Unavailable } from "baton-client";

import { aborted, connect, expireSession, Gate, mock, post, server, skipMargin, unique, until } from "./support.js";

test("an observer sees a campaign, a proclamation and the resignation", async (t) => {
  const election = (await connect(t)).election(unique());
  const observer = election.observe();
  const next = async (): Promise<unknown> => (await observer.next()).value?.value;
  assert.equal(await next(), undefined);
  await election.campaign("a", async (leadership) => {
    assert.equal(await next(), "a");
    await leadership.proclaim("b");
    assert.equal(await next(), "b");
    assert.equal((await election.leader())?.token, leadership.token);
  });
  assert.deepEqual([(await observer.next()).value, await election.leader()], [null, null]);
});

test("a campaign times out with Busy while another candidate leads", async (t) => {
  const election = (await connect(t)).election(unique());
  const leadership = await election.campaign("a");
  await assert.rejects(election.campaign("b", { timeout: 20 }), Busy);
  await leadership.resign();
});

test("run campaigns again after a loss, once the previous term's work has ended", async (t) => {
  const election = (await connect(t)).election(unique());
  const leaders: unknown[] = [];
  await election.run("a", async (leadership) => {
    if (leaders.length > 0) return leaders.push("second term");
    await (await server()).revoke(leadership);
    await aborted(leadership.signal);
    return leaders.push(await election.leader());
  });
  assert.deepEqual(leaders, [null, "second term"]);
});

test("run rejects with the error of a callback that still leads", async (t) => {
  const error = new Error("boom");
  await assert.rejects(
    (await connect(t)).election(unique()).run("a", () => Promise.reject(error)),
    error,
  );
});

test("a leader whose callback ends with an outage campaigns again", async (t) => {
  const errors = [new Unavailable("down"), new OutcomeUnknown("down")];
  const ttl = 3_600_000;
  const lead = (term: Leadership): string => {
    const error = errors.pop();
    if (!error) return "led";
    skipMargin(term, ttl);
    throw error;
  };
  assert.equal(await (await connect(t, { ttl })).election(unique()).run("a", lead), "led");
});

test("close tells a leader to stop, and resigns only after its work has ended", async (t) => {
  const [client, started] = [await connect(t), new Gate()];
  const observed = (await connect(t)).election(unique());
  let whileStopping: unknown;
  const running = client.election(observed.name).run("a", async ({ signal }) => {
    started.open();
    await aborted(signal);
    whileStopping = (await observed.leader())?.value;
  });
  await started.opened;
  await client.close();
  await running;
  assert.deepEqual([whileStopping, await observed.leader()], ["a", null]);
});

test("a watch ends when the client is closed, and rejects when its signal aborts", async (t) => {
  const [client, controller] = [await connect(t), new AbortController()];
  const [plain, cancellable] = [client.election("e").observe(), client.election("e").observe({ signal: controller.signal })];
  await Promise.all([plain.next(), cancellable.next()]);
  const [ended, rejected] = [plain.next(), assert.rejects(cancellable.next(), { name: "AbortError" })];
  controller.abort();
  await rejected;
  await client.close();
  assert.equal((await ended).done, true);
});

test("leaving a watch's loop closes its connection", async (t) => {
  const proxy = await mock(t, (call) => call.forward());
  for await (const leader of (await connect(t, { endpoints: proxy.endpoint })).election(unique()).observe()) {
    assert.equal(leader, null);
    break;
  }
  await until(async () => (await proxy.connections()) === 0);
});

test("a counter is exact beyond 2^53", async (t) => {
  const counter = (await connect(t)).counter(unique());
  await counter.add(2n ** 60n);
  assert.deepEqual([await counter.add(), await counter.add(-2)], [2n ** 60n + 1n, 2n ** 60n - 1n]);
  await assert.rejects(counter.add(2 ** 60), Invalid);
});

test("a barrier blocks only while it is closed", async (t) => {
  const barrier = (await connect(t)).barrier(unique());
  await barrier.wait({ timeout: 0 });
  await barrier.close();
  const waiting = barrier.wait();
  await assert.rejects(barrier.wait({ timeout: 20 }), Busy);
  await barrier.open();
  await waiting;
});

test("a latch opens after distinct arrivals, until it is reset", async (t) => {
  const latch = (await connect(t)).latch(unique(), { count: 2 });
  const waiting = latch.wait();
  assert.deepEqual([await latch.arrive("a"), await latch.arrive("a"), await latch.arrive()], [1, 1, 0]);
  await waiting;
  await latch.reset();
  await assert.rejects(latch.wait({ timeout: 0 }), Busy);
});

test("a rate limiter refuses permits beyond its burst", async (t) => {
  const limiter = (await connect(t)).rateLimiter(unique(), { limit: 2, period: 3_600_000 });
  assert.deepEqual([await limiter.tryAcquire(2), await limiter.tryAcquire()], [true, false]);
  await assert.rejects(limiter.acquire({ timeout: 1000 }), Busy);
});

test("a rate limiter waits for the next permit", async (t) => {
  const limiter = (await connect(t)).rateLimiter(unique(), { limit: 1, period: 300 });
  const started = performance.now();
  await limiter.acquire();
  await limiter.acquire();
  assert.ok(performance.now() - started >= 290);
});

test("a service watch follows a registration, its update and its release", async (t) => {
  const service = (await connect(t)).service(unique());
  const watch = service.watch();
  assert.deepEqual((await watch.next()).value, []);
  const registration = await service.register("10.0.0.7:80", { metadata: { zone: "a" } });
  const instance: Instance = { address: "10.0.0.7:80", id: "10.0.0.7:80", weight: 1, status: "READY", metadata: { zone: "a" } };
  assert.deepEqual((await watch.next()).value, [instance]);
  await registration.update({ weight: 0 });
  assert.deepEqual((await watch.next()).value, [{ ...instance, weight: 0 }]);
  await registration.release();
  assert.deepEqual((await watch.next()).value, []);
});

test("a registration returns after a session loss", async (t) => {
  const client = await connect(t);
  const service = client.service(unique());
  await using registration = await service.register("a:1");
  await registration.drain();
  const { token } = registration;
  await expireSession(client);
  await until(() => registration.token !== token);
  assert.equal((await service.find())[0]?.status, "DRAINING");
});

test("an operator's drain is signalled, and outlasts the session", async (t) => {
  const proxy = await mock(t, (call) =>
    call.path === "/v1/session/watch" ? call.response.write('{"result":{}}\n') : call.forward(),
  );
  const service = (await connect(t, { endpoints: proxy.endpoint })).service(unique());
  await using registration = await service.register("a:1");
  const { token } = registration;
  const news = { result: { holds: [{ id: "1", state: "HELD", fencing_token: String(token), draining: true }] } };
  const end = { error: { code: 5, message: "expired", reason: "SESSION_EXPIRED" } };
  await until(() => proxy.calls.some((call) => call.path === "/v1/session/watch"));
  proxy.calls
    .findLast((call) => call.path === "/v1/session/watch")
    ?.response.end(`${JSON.stringify(news)}\n${JSON.stringify(end)}\n`);
  await aborted(registration.drainRequested);
  await until(() => registration.token !== token);
  assert.deepEqual([(await service.find())[0]?.status, registration.draining], ["DRAINING", true]);
});

test("a replaced registration ends, and does not remove its successor", async (t) => {
  const name = unique();
  const [first, second] = [(await connect(t)).service(name), (await connect(t)).service(name)];
  const old = await first.register("a:1", { id: "x" });
  await second.register("b:1", { id: "x" });
  await aborted(old.signal);
  assert.ok(old.signal.reason instanceof Lost);
  await old.release();
  assert.deepEqual(
    (await first.find()).map((instance) => instance.address),
    ["b:1"],
  );
});

test("a registration survives an update that took effect but failed", async (t) => {
  let isBroken = false;
  const proxy = await mock(t, (call) => {
    if (!isBroken || call.path !== "/v1/session/acquire") return call.forward();
    isBroken = false;
    void post(call.path, call.body).then(() => call.refuse("INTERNAL"));
  });
  const service = (await connect(t, { endpoints: proxy.endpoint })).service(unique());
  await using registration = await service.register("a:1");
  const { token } = registration;
  isBroken = true;
  await assert.rejects(registration.update({ weight: 2 }), { reason: "INTERNAL" });
  await until(() => registration.token !== token);
  assert.equal((await service.find()).length, 1);
});

test("a group lists its members until they leave", async (t) => {
  const group = (await connect(t)).group(unique());
  const membership = await group.join("a", "hello");
  assert.deepEqual(await group.members(), [{ member: "a", value: "hello" }]);
  await membership.release();
  assert.deepEqual(await group.members(), []);
});

test("a loaded configuration follows changes, even if onChange throws", async (t) => {
  const [client, prefix] = [await connect(t), `${unique()}/`];
  await client.kv.put(`${prefix}level`, "info");
  const seen: unknown[] = [];
  await using config = await client.config(prefix).load({ onChange: ({ values }) => (seen.push(values.level), assert.fail()) });
  assert.deepEqual({ ...config.values }, { level: "info" });
  for (const level of ["debug", "warn"]) {
    const revision = await client.kv.put(`${prefix}level`, level);
    await until(() => config.revision >= revision);
  }
  assert.deepEqual(seen, ["debug", "warn"]);
});

test("a configuration watch yields the current values and then changes", async (t) => {
  const [client, prefix] = [await connect(t), `${unique()}/`];
  const seen = [];
  for await (const { values } of client.config(prefix).watch()) {
    if (seen.push({ ...values }) === 2) break;
    await client.kv.put(`${prefix}a`, "1");
  }
  assert.deepEqual(seen, [{}, { a: "1" }]);
});

test("overlapping writes of a key take effect in call order", async (t) => {
  const [{ kv }, key] = [await connect(t), unique()];
  const results = await Promise.all([
    kv.put(key, "x".repeat(300_000)),
    kv.delete(key),
    kv.putIfAbsent(key, "a"),
    kv.compareAndSwap(key, "a", "b"),
  ]);
  assert.deepEqual(results.slice(1), [true, true, true]);
});

test("keys hold bytes, and delete reports whether the key existed", async (t) => {
  const [{ kv }, key] = [await connect(t), unique()];
  const revision = await kv.put(key, Uint8Array.of(0xff, 0));
  const stored = await kv.get(key);
  assert.deepEqual([stored?.key, stored?.bytes, stored?.revision], [key, Buffer.of(0xff, 0), revision]);
  assert.deepEqual([await kv.delete(key), await kv.delete(key), await kv.get(key)], [true, false, null]);
});

test("compareAndSwap distinguishes an absent key from an empty value", async (t) => {
  const [{ kv }, key] = [await connect(t), unique()];
  const results = [];
  for (const expected of ["", null, null, "x", ""]) results.push(await kv.compareAndSwap(key, expected, ""));
  assert.deepEqual(results, [false, true, false, false, true]);
});

test("list reads all pages of a prefix at one revision", async (t) => {
  const [{ kv, locks }, prefix] = [await connect(t), `${unique()}/`];
  const keys = Array.from({ length: 600 }, (_, index) => prefix + String(1000 + index));
  await using lock = await locks.acquire(unique());
  for (let start = 0; start < keys.length; start += 100)
    await lock.write(keys.slice(start, start + 100).map((put) => ({ put, value: "" })));
  await kv.put(`${prefix.slice(0, -1)}0`, "just after the prefix");
  const listing = kv.list(prefix);
  const first = (await listing.next()).value;
  await kv.put(`${prefix}9`, "too late");
  assert.deepEqual(
    [first, ...(await Array.fromAsync(listing))].map((entry) => entry?.key),
    keys,
  );
});

test("capabilities lists the session routes", async (t) => {
  assert.ok((await (await connect(t)).capabilities()).paths.includes("/v1/session/open"));
});
