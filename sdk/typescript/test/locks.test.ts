import assert from "node:assert/strict";
import { test } from "node:test";

import { Busy, Conflict, Deadlock, detached, Invalid, Lost, name as nameOf, type Lock, type LockOptions } from "baton-client";

import { aborted, connect, Gate, mock, post, server, unique, until, waiters } from "./support.js";

test("request returns the callback's result and releases the lock", async (t) => {
  const [{ locks }, name] = [await connect(t), unique()];
  assert.deepEqual(await locks.request(name, (lock) => [lock.name, lock.mode, typeof lock.token]), [name, "exclusive", "bigint"]);
  assert.deepEqual(await locks.query(name), { held: [], pending: [] });
});

test("the callback's error propagates and releases the lock", async (t) => {
  const [{ locks }, name, error] = [await connect(t), unique(), new Error("boom")];
  await assert.rejects(
    locks.request(name, () => Promise.reject(error)),
    error,
  );
  assert.ok(await locks.request(name, { ifAvailable: true }, Boolean));
});

test("concurrent requests of one client run one at a time, in the order of the calls", async (t) => {
  const [client, name] = [await connect(t), unique()];
  const events: number[] = [];
  const indexes = [...Array(30).keys()];
  const work = async (index: number): Promise<void> => {
    events.push(index);
    await client.kv.get(name);
    events.push(index);
  };
  await Promise.all(indexes.map((index) => client.locks.request(name, () => work(index))));
  assert.deepEqual(
    events,
    indexes.flatMap((index) => [index, index]),
  );
});

test("a writer is granted after the readers that were called before it, and before the later ones", async (t) => {
  const [{ locks }, name, granted] = [await connect(t), unique(), [] as string[]];
  const modes = ["shared", "shared", "shared", "exclusive", "shared", "shared", "exclusive", "shared"] as const;
  await Promise.all(modes.map((mode) => locks.request(name, { mode }, () => granted.push(mode))));
  assert.deepEqual(granted, modes);
});

const UNORDERED: Record<string, [first: LockOptions, second: LockOptions]> = {
  "a reader does not wait for another reader's request": [{ mode: "shared" }, { mode: "shared" }],
  "a try-lock does not wait for an earlier request": [{}, { ifAvailable: true }],
  "a request waits for an earlier one only until its timeout": [{}, { timeout: 1000 }],
};

for (const [claim, [first, second]] of Object.entries(UNORDERED)) {
  test(claim, async (t) => {
    const proxy = await mock(t, (call) => JSON.stringify(call.body).includes("unanswered") || call.forward());
    const [{ locks }, name] = [await connect(t, { endpoints: proxy.endpoint, commandTimeout: 3_600_000 }), unique()];
    locks.acquire(name, { ...first, value: "unanswered" }).catch(() => undefined);
    await until(() => proxy.calls.some((call) => call.body.value === "unanswered"));
    assert.ok(await locks.acquire(name, second));
  });
}

test("ifAvailable passes null while the lock is held", async (t) => {
  const { locks } = await connect(t);
  await using held = await locks.acquire(unique());
  assert.equal(await locks.request(held.name, { ifAvailable: true }, (lock) => lock), null);
  assert.equal(await locks.acquire(held.name, { ifAvailable: true }), null);
});

for (const timeout of [0, 50]) {
  test(`a timeout of ${timeout} ms rejects with Busy and leaves no waiter`, async (t) => {
    const { locks } = await connect(t);
    await using held = await locks.acquire(unique());
    await assert.rejects(locks.acquire(held.name, { timeout }), Busy);
    assert.deepEqual((await locks.query(held.name)).pending, []);
  });
}

test("a timeout beyond the range of setTimeout still waits", async (t) => {
  const client = await connect(t);
  const held = await client.locks.acquire(unique());
  const waiting = client.locks.request(held.name, { timeout: 2 ** 40 }, () => "granted");
  await waiters(client, held.name, 1);
  await held.release();
  assert.equal(await waiting, "granted");
});

test("aborting a wait rejects with the signal's reason and leaves no waiter", async (t) => {
  const [client, controller, reason] = [await connect(t), new AbortController(), new Error("cancelled")];
  await using held = await client.locks.acquire(unique());
  const waiting = client.locks.request(held.name, { signal: controller.signal }, () => assert.fail());
  await waiters(client, held.name, 1);
  controller.abort(reason);
  await assert.rejects(waiting, reason);
  await waiters(client, held.name, 0);
});

test("a signal that is already aborted rejects with AbortError", async (t) => {
  const { locks } = await connect(t);
  await assert.rejects(
    locks.request(unique(), { signal: AbortSignal.abort() }, () => assert.fail()),
    { name: "AbortError" },
  );
});

test("aborting after the grant does not affect the hold", async (t) => {
  const [{ locks }, controller] = [await connect(t), new AbortController()];
  await locks.request(unique(), { signal: controller.signal }, async (lock) => {
    controller.abort();
    assert.equal((await locks.query(lock.name)).held[0]?.token, lock.token);
  });
});

test("shared holders exclude only an exclusive one, and query lists them all", async (t) => {
  const [{ locks }, name] = [await connect(t, { label: "reader" }), unique()];
  const readers = [await locks.acquire(name, { mode: "shared" }), await locks.acquire(name, { mode: "shared" })];
  const writer = locks.request(name, { value: "writer" }, (lock) => lock.mode);
  const { held, pending } = await locks.query(name);
  assert.deepEqual(
    held.map((info) => [info.mode, info.token, info.label]),
    readers.map((lock) => ["shared", lock.token, "reader"]),
  );
  assert.deepEqual(
    pending.map((info) => [info.mode, info.value]),
    [["exclusive", "writer"]],
  );
  await Promise.all(readers.map((lock) => lock.release()));
  assert.equal(await writer, "exclusive");
});

test("also acquires further locks", async (t) => {
  const [{ locks }, other] = [await connect(t), unique()];
  await locks.request(unique(), { also: [other] }, async () =>
    assert.equal(await locks.acquire(other, { ifAvailable: true }), null),
  );
});

test("unsupported uses of Web Locks have its error names", async (t) => {
  const { locks } = await connect(t);
  const cases: [string, object, string][] = [
    ["-a", {}, "NotSupportedError"],
    ["a", { steal: true }, "NotSupportedError"],
    ["a", { ifAvailable: true, signal: new AbortController().signal }, "NotSupportedError"],
    ["a", { mode: "read" }, "TypeError"],
    ["a", { signal: {} }, "TypeError"],
  ];
  for (const [lock, options, name] of cases) await assert.rejects(locks.request(lock, options, Boolean), { name });
  await assert.rejects(locks.request("a", {} as () => void), TypeError);
});

test("names that Baton cannot store are Invalid", async (t) => {
  const { locks } = await connect(t);
  for (const name of ["", "a/", "\ud800", "baton.recipes/a"]) await assert.rejects(locks.request(name, Boolean), Invalid);
});

test("a name is stored as given, so that other clients contend for it", async (t) => {
  await using lock = await (await connect(t)).locks.acquire(`${unique()}/größe %2F 🔒`);
  assert.deepEqual(await post("/v1/fence", { lock: lock.name, fencing_token: String(lock.token) }), { valid: true });
});

test("names from arbitrary strings are valid and independent", async (t) => {
  const client = await connect(t);
  const cases: [string[], string][] = [
    [["page", "https://example.com/docs"], "page:https%3A%2F%2Fexample.com%2Fdocs"],
    [["page", "https://example.com/docs/intro"], "page:https%3A%2F%2Fexample.com%2Fdocs%2Fintro"],
    [["", "%"], "%:%25"],
    [["a:b"], "a%3Ab"],
    [["a", "b"], "a:b"],
    [["+readers"], "%2Breaders"],
    [["baton.recipes"], "baton%2Erecipes"],
    [["\0\x1f é🔒\ud800"], "%00%1F é🔒%uD800"],
  ];
  for (const [parts, expected] of cases) {
    assert.equal(nameOf(...parts), expected);
    await client.locks.acquire(expected, { timeout: 0 });
  }
});

test("a status names the holder of a nested name as a blocker", async (t) => {
  const [client, name] = [await connect(t), unique()];
  await using nested = await client.locks.acquire(`${name}/intro`);
  const { holders, blockers } = await client.locks.status(name);
  assert.deepEqual(
    [holders, blockers.map(({ key, token }) => [key.startsWith(`${name}/intro/`), token])],
    [[], [[true, nested.token]]],
  );
  assert.equal(await client.election(name).leader(), null);
});

test("a misspelt option is Invalid and lists the options", async (t) => {
  const { locks } = await connect(t);
  await assert.rejects(locks.acquire("a", { timout: 1 } as LockOptions), { name: "Invalid", message: /"timout".*timeout/ });
});

test("nesting the same lock is a Deadlock, also through another lock", async (t) => {
  const [{ locks }, name] = [await connect(t), unique()];
  await assert.rejects(
    locks.request(name, () => locks.request(name, Boolean)),
    Deadlock,
  );
  await assert.rejects(
    locks.request(name, () => locks.request(unique(), () => locks.request(name, Boolean))),
    Deadlock,
  );
});

test("a nested ifAvailable request for the same lock gets null", async (t) => {
  const [{ locks }, name] = [await connect(t), unique()];
  assert.equal(await locks.request(name, () => locks.request(name, { ifAvailable: true }, (lock) => lock)), null);
});

test("two clients that lock in opposite orders get one Deadlock", async (t) => {
  const [a, b, both] = [unique(), unique(), new Gate()];
  let holders = 0;
  const cross = async (first: string, second: string): Promise<void> => {
    const { locks } = await connect(t);
    await locks.request(first, async () => {
      if (++holders === 2) both.open();
      await both.opened;
      await locks.request(second, Boolean);
    });
  };
  const failed = (await Promise.allSettled([cross(a, b), cross(b, a)])).filter((result) => result.status === "rejected");
  assert.deepEqual(
    failed.map(({ reason }) => reason instanceof Deadlock),
    [true],
  );
});

test("a detached request waits for the enclosing hold", async (t) => {
  const [client, name] = [await connect(t), unique()];
  const { next } = await client.locks.request(name, async () => {
    const next = detached(() => client.locks.request(name, () => "granted"));
    await waiters(client, name, 1);
    return { next };
  });
  assert.equal(await next, "granted");
});

test("work that outlives its hold may request the lock again", async (t) => {
  const [{ locks }, name, ended] = [await connect(t), unique(), new Gate()];
  const { later } = await locks.request(name, () => ({ later: ended.opened.then(() => locks.request(name, () => "granted")) }));
  ended.open();
  assert.equal(await later, "granted");
});

test("a hold of another client is not passed as the parent", async (t) => {
  const [first, second, name] = [await connect(t), await connect(t), unique()];
  await using held = await second.locks.acquire(name);
  await assert.rejects(
    first.locks.request(unique(), () => second.locks.request(held.name, { timeout: 50 }, Boolean)),
    Busy,
  );
});

test("a forced release aborts the signal, and the request rejects with Lost", async (t) => {
  const { locks } = await connect(t);
  const work = async (lock: Lock): Promise<void> => {
    await (await server()).revoke(lock);
    await aborted(lock.signal);
  };
  await assert.rejects(locks.request(unique(), work), { name: "Lost", code: "RELEASED" });
});

test("a waiter that an operator removes rejects with Lost", async (t) => {
  const { locks } = await connect(t);
  await using held = await locks.acquire(unique());
  const waiting = assert.rejects(locks.acquire(held.name), Lost);
  for (const waiter of (await locks.query(held.name)).pending) await (await server()).revoke(waiter);
  await waiting;
});

test("a release aborts the signal, and fails later checks", async (t) => {
  const lock = await (await connect(t)).locks.acquire(unique());
  await lock.release();
  assert.throws(() => lock.check(), Lost);
  assert.throws(() => lock.signal.throwIfAborted(), { name: "Lost", code: "RELEASED" });
});

test("a second release does not affect the successor", async (t) => {
  const { locks } = await connect(t);
  const first = await locks.acquire(unique());
  await first.release();
  await using second = await locks.acquire(first.name);
  await first.release();
  assert.equal((await locks.query(first.name)).held[0]?.token, second.token);
});

test("a request to release reaches the holder with its reason", async (t) => {
  await using lock = await (await connect(t)).locks.acquire(unique());
  await post("/v1/ask-to-release", { lock: lock.name, reason: "deploy" });
  await aborted(lock.releaseRequested);
  assert.equal(lock.releaseRequested.reason, "deploy");
});

test("a fenced write applies all its operations at one revision", async (t) => {
  const [{ locks, kv }, a, b] = [await connect(t), unique(), unique()];
  await using lock = await locks.acquire(unique());
  await lock.put(b, "old");
  const revision = await lock.write([{ put: a, value: "new" }, { delete: b }]);
  assert.deepEqual([(await kv.get(a))?.revision, await kv.get(b)], [revision, null]);
});

test("a fenced write satisfies a write guard", async (t) => {
  const [{ locks, kv }, name, key] = [await connect(t), unique(), unique()];
  await post("/v1/guard/add", { prefix: key, lock: name });
  await assert.rejects(kv.put(key, "unfenced"), { reason: "NOT_HELD" });
  await locks.request(name, (lock) => lock.put(key, "fenced"));
  assert.equal((await kv.get(key))?.value, "fenced");
});

test("a fenced write into the lock's own wait queue is Invalid", async (t) => {
  await using lock = await (await connect(t)).locks.acquire(unique());
  await assert.rejects(lock.put(`${lock.name}/data`, ""), Invalid);
});

test("a fenced write into the wait queue of a lock in also is Invalid", async (t) => {
  const also = unique();
  await using lock = await (await connect(t)).locks.acquire(unique(), { also: [also] });
  await assert.rejects(lock.put(`${also}/status`, "x"), { name: "Invalid", message: /would block the wait queue/ });
});

test("a semaphore grants permits up to its limit, and more once it is raised", async (t) => {
  const semaphore = (await connect(t)).semaphore(unique(), { limit: 3 });
  await using held = await semaphore.acquire({ permits: 2 });
  await assert.rejects(semaphore.request({ permits: 2, timeout: 0 }, Boolean), Busy);
  await semaphore.setLimit(4);
  assert.ok(await semaphore.request({ permits: 2 }, (hold) => hold.token > held.token));
});

test("a semaphore can be deleted only while it is idle", async (t) => {
  const semaphore = (await connect(t)).semaphore(unique(), { limit: 2 });
  await semaphore.request(() => assert.rejects(semaphore.delete(), Conflict));
  assert.deepEqual([await semaphore.delete(), (await semaphore.status()).limit], [true, undefined]);
});

test("lowering a semaphore's limit below a waiter's permits is a Conflict", async (t) => {
  const semaphore = (await connect(t)).semaphore(unique(), { limit: 2 });
  await using held = await semaphore.acquire();
  const waiting = assert.rejects(semaphore.acquire({ permits: 2 }), Conflict);
  await until(async () => ((await post("/v1/line", { semaphore: held.name })).places as unknown[]).length === 2);
  await semaphore.setLimit(1);
  await waiting;
});
