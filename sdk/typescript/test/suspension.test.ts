import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { Lost, Unavailable, type Client, type ClientOptions, type Hook } from "baton-client";

import { aborted, connect, faulty, hang, passDeadline, queued, server, skip, unique, until, type Faulty } from "./support.js";

const [RENEW, WATCH] = ["/v1/session/renew", "/v1/session/watch"];
const SUSPENDED = { name: "Lost", code: "SUSPENDED" };

interface Suspendable extends Faulty {
  client: Client;
  suspend: () => Promise<void>;
  heal: () => Promise<void>;
}

/** Returns a client whose session a test can suspend without letting its lease expire. */
async function suspendable(t: TestContext, options: ClientOptions = {}, proxy?: Faulty): Promise<Suspendable> {
  const through = proxy ?? (await faulty(t));
  const client = await connect(t, { endpoints: through.endpoint, ttl: 20_000, sessionGrace: 3_600_000, ...options });
  const heal = (): Promise<void> => {
    through.faults.delete(RENEW);
    return until(() => client.state === "connected");
  };
  return { ...through, client, suspend: () => passDeadline(client, through), heal };
}

test("a suspended hold is invalid until it is resumed, and then has a new signal", async (t) => {
  const { client, suspend, heal } = await suspendable(t);
  const lock = await client.locks.acquire(unique());
  const before = lock.signal;
  await suspend();
  assert.throws(() => before.throwIfAborted(), SUSPENDED);
  await heal();
  await assert.rejects(lock.put(unique(), ""), SUSPENDED);
  const [after] = await Promise.all([lock.resume(), lock.resume()]);
  assert.deepEqual([before.aborted, after.aborted, lock.signal === after], [true, false, true]);
  await lock.put(unique(), "");
  await lock.release();
});

test("a suspended client is unhealthy", async (t) => {
  const { client, suspend } = await suspendable(t);
  await client.health({ timeout: Infinity });
  await suspend();
  const { healthy, state } = await client.health({ timeout: Infinity });
  assert.deepEqual([healthy, state], [false, "suspended"]);
});

test("hooks see a suspension as a loss, and a resumption as a new hold", async (t) => {
  const outcomes: string[] = [];
  const hook: Hook = { start: ({ kind }) => (kind === "hold" ? (outcome) => outcomes.push(outcome) : undefined) };
  const { client, suspend, heal } = await suspendable(t, { hooks: [hook] });
  await client.locks.request(unique(), (lock) => suspend().then(() => Promise.all([heal(), lock.resume()])));
  assert.deepEqual(outcomes, ["lost", "ok"]);
});

test("work that only watches its signal ends as after a loss", async (t) => {
  const [{ client, suspend }, name] = [await suspendable(t), unique()];
  await assert.rejects(
    client.locks.request(name, ({ signal }) => Promise.all([suspend(), aborted(signal)])),
    SUSPENDED,
  );
  await queued(client, name, 0);
});

test("a hold does not resume after an unnoticed forced release", async (t) => {
  const proxy = await faulty(t);
  proxy.faults.set(WATCH, hang);
  const { client, suspend, heal } = await suspendable(t, {}, proxy);
  const lock = await client.locks.acquire(unique());
  await suspend();
  await (await server()).revoke(lock);
  await heal();
  await assert.rejects(lock.resume(), { code: "RELEASED" });
});

test("a hold does not resume in another incarnation", async (t) => {
  const { client, suspend, faults } = await suspendable(t);
  const lock = await client.locks.acquire(unique());
  await suspend();
  faults.set(RENEW, (call) => call.reply(200, { safe_ms: 3600, cluster_incarnation: "1" }));
  await assert.rejects(lock.resume(), { code: "SESSION_EXPIRED" });
});

test("the end of the grace period is a loss", async (t) => {
  const { client, suspend } = await suspendable(t, { sessionGrace: 60_000 });
  const lock = await client.locks.acquire(unique());
  await suspend();
  skip(60_000);
  await assert.rejects(lock.resume(), { code: "RENEWAL_FAILED" });
});

test("a hold that is neither resumed nor released ends with the grace period", async (t) => {
  const { client, suspend, faults } = await suspendable(t, { sessionGrace: 2000 });
  const lock = await client.locks.acquire(unique());
  await suspend();
  faults.clear();
  await queued(client, lock.name, 0);
  await assert.rejects(lock.resume(), Lost);
});

test("nested work stays lost when its enclosing hold resumes", async (t) => {
  const { client, suspend, heal } = await suspendable(t);
  await client.locks.request(unique(), async (outer) => {
    const resume = (): Promise<unknown> => suspend().then(() => Promise.all([heal(), outer.resume()]));
    await assert.rejects(
      client.election(unique()).run("v", (inner) => resume().then(() => inner.resume())),
      SUSPENDED,
    );
    await client.locks.request(unique(), (inner) => inner.check());
  });
});

test("a waiter keeps its position, but is not granted while suspended", async (t) => {
  const { client, suspend, heal } = await suspendable(t);
  const holder = await (await connect(t, { ttl: 3_600_000 })).locks.acquire(unique());
  const waiting = client.locks.request(holder.name, ({ token }) => [token, client.state === "suspended"]);
  const [position] = (await client.locks.query(holder.name)).pending;
  await suspend();
  await holder.release();
  await assert.rejects(client.locks.acquire(unique(), { timeout: 1 }), Unavailable);
  await heal();
  assert.deepEqual(await waiting, [position?.token, false]);
});

test("a leader's callback runs again with the same token", async (t) => {
  const [{ client, suspend, faults }, tokens] = [await suspendable(t), [] as bigint[]];
  await client.election(unique()).run("v", async ({ token, signal }) => {
    if (tokens.push(token) > 1) return;
    await suspend();
    // The stop margin.
    skip(2000);
    faults.clear();
    signal.throwIfAborted();
  });
  assert.deepEqual(tokens, [tokens[0], tokens[0]]);
});

test("a candidate leads again with the same token", async (t) => {
  const [{ client, suspend, heal }, changes] = [await suspendable(t), [] as boolean[]];
  const candidate = client.election(unique()).candidate("v", { priority: 1, onChange: (isLeader) => changes.push(isLeader) });
  const { token } = await candidate.waitForLeadership();
  await suspend();
  assert.equal(candidate.isLeader, false);
  await heal();
  assert.deepEqual([(await candidate.waitForLeadership()).token, changes], [token, [true, false, true]]);
});

test("the application cannot resume a candidate's term", async (t) => {
  const { client, suspend, heal } = await suspendable(t);
  const candidate = client.election(unique()).candidate("v");
  const first = await candidate.waitForLeadership();
  await suspend();
  skip(2000);
  await heal();
  await assert.rejects(first.resume(), Lost);
  const second = await candidate.waitForLeadership();
  assert.deepEqual([second.token, first.signal.aborted, second.signal.aborted], [first.token, true, false]);
});

test("a candidate that resigns while suspended gives up its token", async (t) => {
  const { client, suspend, heal } = await suspendable(t);
  const candidate = client.election(unique()).candidate("v");
  const { token } = await candidate.waitForLeadership();
  await suspend();
  await candidate.resign();
  await heal();
  assert.ok((await candidate.waitForLeadership()).token > token);
});

test("close ends the wait for the verdict", async (t) => {
  const { client, suspend } = await suspendable(t);
  const lock = await client.locks.acquire(unique());
  const worker = client.shards(unique(), { count: 1 }).run(({ signal }) => aborted(signal));
  await suspend();
  const resumed = lock.resume().finally(() => lock.release());
  await Promise.all([assert.rejects(resumed, Lost), worker, client.close()]);
});

test("a suspension stops jobs and shards, and they start again", async (t) => {
  const [{ client, suspend, heal }, signals] = [await suspendable(t), [] as AbortSignal[]];
  const work = async ({ signal }: { signal: AbortSignal }): Promise<void> => {
    signals.push(signal);
    await aborted(signal);
    signal.throwIfAborted();
  };
  const queue = client.queue(unique());
  await queue.push(1);
  queue.work(work, { grace: 0 });
  void client.shards(unique(), { count: 1 }).run(work);
  await until(() => signals.length === 2);
  await suspend();
  assert.ok(signals.every((signal) => signal.aborted));
  await heal();
  await until(() => signals.length === 4);
});
