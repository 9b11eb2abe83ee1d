// How leaders and renewals get through an outage and a slow recovery.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { Lost, OutcomeUnknown, Unavailable, type Client, type ClientOptions, type Leadership } from "baton-client";

import {
  aborted,
  connect,
  faulty,
  Gate,
  hang,
  passDeadline,
  server,
  skipMargin,
  unique,
  until,
  type Call,
  type Faulty,
} from "./support.js";

const [ACQUIRE, RENEW, WATCH] = ["/v1/session/acquire", "/v1/session/renew", "/v1/session/watch"];
const TTL = 3_600_000;
/** Limits the hedge delay of a renewal to 1 s. */
const SHORT_TTL = 5000;
const GRACEFUL = { ttl: TTL, sessionGrace: 10 * TTL };
const down = new Unavailable("down");

async function proxied(t: TestContext, options: ClientOptions = {}): Promise<[Client, Faulty]> {
  const proxy = await faulty(t);
  return [await connect(t, { endpoints: proxy.endpoint, ...GRACEFUL, ...options }), proxy];
}

function count({ calls }: Faulty, path: string): number {
  return calls.filter((call) => call.path === path).length;
}

/**
 * Runs a leader with the long TTL, whose first call runs `before` and throws `error`. Returns the
 * number of terms.
 */
async function termsAfter(client: Client, error: unknown, before?: (term: Leadership) => unknown): Promise<number> {
  const tokens: bigint[] = [];
  await client.election(unique()).run("v", async (term) => {
    if (tokens.push(term.token) > 1) return;
    skipMargin(term, TTL);
    await before?.(term);
    throw error;
  });
  assert.equal(tokens.length, 2);
  return new Set(tokens).size;
}

/** Returns a fault that handles a call only once the client has started its next attempt. */
function late(handle = (call: Call): void => call.forward()): (call: Call) => void {
  let previous: Call | undefined;
  return (call) => {
    if (previous && !previous.response.destroyed) handle(previous);
    previous = call;
  };
}

/** Suspends the session, and then gives the renewals of the suspended session to `fault`. */
async function suspendInto(client: Client, proxy: Faulty, fault: (call: Call) => void): Promise<void> {
  await passDeadline(client, proxy);
  proxy.faults.set(RENEW, fault);
}

const OUTAGE_ERRORS = {
  Unavailable: down,
  OutcomeUnknown: new OutcomeUnknown("down"),
  "the loss of another session's hold": new Lost("RENEWAL_FAILED", "down"),
  "an outage error as a cause": new Error("failed", { cause: down }),
  "an outage error in an AggregateError": new AggregateError([new Error("other"), new Error("failed", { cause: down })]),
  "a suppressed outage error": new SuppressedError(new Error("other"), down),
};

for (const [name, error] of Object.entries(OUTAGE_ERRORS)) {
  test(`a leader keeps its token after ${name}`, async (t) => {
    assert.equal(await termsAfter(await connect(t, GRACEFUL), error), 1);
  });
}

test("a leader without a grace period campaigns again after a wrapped outage error", async (t) => {
  assert.equal(await termsAfter(await connect(t, { ttl: TTL }), new Error("failed", { cause: down })), 2);
});

test("a leader that runs again in its term has a new handle, which the earlier one cannot affect", async (t) => {
  let first: Leadership | undefined;
  await (await connect(t, GRACEFUL)).election(unique()).run("v", async (term) => {
    if (!first) {
      skipMargin((first = term), TTL);
      throw down;
    }
    assert.deepEqual([first.token, first.signal.aborted, first.timeLeft], [term.token, true, 0]);
    const calls = [first.resume(), first.put(unique(), ""), first.proclaim("w"), first.handOver("w")];
    await Promise.all(calls.map((call) => assert.rejects(call, { name: "Lost", code: "RELEASED" })));
    await first.resign();
    await term.put(unique(), "");
    assert.equal(term.signal.aborted, false);
  });
});

test("a leader is confirmed before it runs again", async (t) => {
  const [client, { faults }] = await proxied(t);
  faults.set(WATCH, hang);
  assert.equal(await termsAfter(client, down, async (term) => (await server()).revoke(term)), 2);
});

test("a leader that is suspended during its confirmation keeps its token", async (t) => {
  const [client, proxy] = await proxied(t);
  const terms = termsAfter(client, down, () => proxy.faults.set(ACQUIRE, hang));
  await until(() => count(proxy, ACQUIRE) > 1);
  await passDeadline(client, proxy);
  proxy.faults.clear();
  assert.equal(await terms, 1);
});

test("a leader can be stopped during its confirmation", async (t) => {
  const [[client, proxy], stop, name] = [await proxied(t), new AbortController(), unique()];
  const lead = (term: Leadership): never => {
    skipMargin(term, TTL);
    proxy.faults.set(ACQUIRE, hang);
    throw down;
  };
  const running = client.election(name).run("v", lead, { signal: stop.signal });
  await until(() => count(proxy, ACQUIRE) > 1);
  stop.abort();
  await running;
  assert.deepEqual((await client.election(name).status()).holders, []);
});

test("any other error of a valid term ends the campaign, even if its causes never end", async (t) => {
  const endless = (): Error => Object.defineProperty(new RangeError(), "cause", { get: endless });
  await assert.rejects(termsAfter(await connect(t, GRACEFUL), endless()), RangeError);
});

test("a late renewal ends a suspension", async (t) => {
  const [client, proxy] = await proxied(t);
  await client.health({ timeout: Infinity });
  await suspendInto(client, proxy, late());
  await until(() => client.state === "connected");
});

test("a late refusal ends a suspension", async (t) => {
  const [client, proxy] = await proxied(t);
  await client.health({ timeout: Infinity });
  await suspendInto(
    client,
    proxy,
    late((call) => call.refuse("SESSION_EXPIRED")),
  );
  await until(() => client.state === "lost");
});

test("a late renewal counts from when its own attempt was sent", async (t) => {
  const [[client, proxy], arrivals] = [await proxied(t), [] as number[]];
  await client.health({ timeout: Infinity });
  const respond = late((call) => call.reply(200, { safe_ms: TTL / 2 }));
  await suspendInto(client, proxy, (call) => {
    arrivals.push(performance.now());
    respond(call);
  });
  await until(() => client.state === "connected");
  const asked = performance.now();
  assert.ok(asked + (await client.health()).timeLeft <= (arrivals.at(-2) ?? 0) + TTL / 2);
});

test("late confirmations resume their holds, also in a batch", async (t) => {
  const [client, proxy] = await proxied(t);
  const locks = await Promise.all([1, 2, 3].map(() => client.locks.acquire(unique())));
  await passDeadline(client, proxy);
  const held: Call[] = [];
  proxy.faults.set(ACQUIRE, (call) => {
    // Only the first attempt of each hold is served, once all of them have been hedged.
    if (held.push(call) === 4) held.slice(0, 2).forEach((first) => first.forward());
  });
  proxy.faults.delete(RENEW);
  await Promise.all(locks.map((lock) => lock.resume()));
  assert.equal(held[1]?.path, `${ACQUIRE}/batch`);
});

test("a confirmation outlasts an internal error", async (t) => {
  const [client, proxy] = await proxied(t);
  const lock = await client.locks.acquire(unique());
  await passDeadline(client, proxy);
  proxy.faults.delete(RENEW);
  proxy.faults.set(ACQUIRE, (call) => {
    proxy.faults.clear();
    call.refuse("INTERNAL");
  });
  await lock.resume();
});

test("a renewal drops its unanswered hedges, but not its first attempt", async (t) => {
  const [client, proxy] = await proxied(t, { ttl: 2000 });
  const renewals: Call[] = [];
  // The stream would report the expiry of the session.
  proxy.faults.set(WATCH, hang);
  proxy.faults.set(RENEW, (call) => renewals.push(call));
  await client.health({ timeout: Infinity });
  await until(() => renewals[2]?.response.destroyed ?? false);
  assert.equal(renewals[0]?.response.destroyed, false);
});

test("the end of a call closes its other attempts", async (t) => {
  const [client, proxy] = await proxied(t);
  const renewals: Call[] = [];
  await client.health({ timeout: Infinity });
  await suspendInto(client, proxy, (call) => renewals.push(call) === 2 && renewals[0]?.forward());
  await until(() => client.state === "connected" && renewals.every(({ response }) => response.closed));
});

for (const sessionGrace of [0, TTL]) {
  test(`another incarnation ends a live session with a grace period of ${sessionGrace} ms`, async (t) => {
    const [client, { faults }] = await proxied(t, { ttl: SHORT_TTL, sessionGrace });
    const lock = await client.locks.acquire(unique());
    faults.set(RENEW, (call) => call.reply(200, { safe_ms: TTL, cluster_incarnation: "1" }));
    await aborted(lock.signal);
    assert.throws(() => lock.check(), { code: "SESSION_EXPIRED", message: /restored/ });
  });
}

test("a renewal without an incarnation is no difference", async (t) => {
  const [client, proxy] = await proxied(t);
  const lock = await client.locks.acquire(unique());
  await suspendInto(client, proxy, (call) => call.reply(200, { safe_ms: TTL }));
  await lock.resume();
});

test("another incarnation in a renewal of the standby thread ends the session", async (t) => {
  const [[client, proxy], done] = [await proxied(t, { ttl: SHORT_TTL }), new Gate()];
  // Only the thread's renewals lack the header.
  proxy.faults.set(RENEW, (call) =>
    call.headers["grpc-metadata-baton-attempt-timeout"] ? hang() : call.reply(200, { safe_ms: TTL, cluster_incarnation: "1" }),
  );
  const [queue, signals] = [client.queue(unique()), [] as AbortSignal[]];
  await Promise.all([1, 2].map((payload) => queue.push(payload)));
  queue.work(({ signal }) => signals.push(signal) && done.opened, { concurrency: 2 });
  await until(() => signals.some((signal) => signal.aborted)).finally(done.open);
  assert.match(String(signals[0]?.reason), /restored/);
});
