// How a session learns of its grants and losses: from its stream, its renewals, or the server's decision at a timeout.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { Unavailable, type Client, type ClientOptions, type Lock } from "baton-client";

import { aborted, badGateway, connect, faulty, hang, queued, server, unique, until, type Call, type Faulty } from "./support.js";

const [ACQUIRE, RELEASE, RENEW, WATCH] = ["/v1/session/acquire", "/v1/session/release", "/v1/session/renew", "/v1/session/watch"];
const HOUR = 3_600_000;
/** Renews every 2 s. */
const TTL = 6000;

/** Returns a client whose stream never opens, and a lock that another client holds. */
async function unwatched(t: TestContext, options: ClientOptions = {}): Promise<[Client, Faulty, Lock]> {
  const proxy = await faulty(t);
  proxy.faults.set(WATCH, hang);
  const client = await connect(t, { endpoints: proxy.endpoint, ttl: HOUR, ...options });
  await client.health({ timeout: Infinity });
  return [client, proxy, await (await connect(t)).locks.acquire(unique())];
}

function callsTo({ calls }: Faulty, path: string): Call[] {
  return calls.filter((call) => call.path === path);
}

/** Returns the name of an acquisition's outcome. Tries again if the machine was too slow for the allowance. */
async function outcomeOf(acquire: () => Promise<unknown>): Promise<string> {
  for (let tries = 1; ; tries++) {
    try {
      await acquire();
      return "held";
    } catch (error) {
      if (!(error instanceof Unavailable) || tries === 10) return (error as Error).name;
    }
  }
}

test("without a stream, renewals report a grant and a loss", async (t) => {
  const [client, , held] = await unwatched(t, { ttl: TTL });
  const waiting = client.locks.acquire(held.name);
  await queued(client, held.name, 2);
  await held.release();
  const lock = await waiting;
  await (await server()).revoke(lock);
  await aborted(lock.signal);
  assert.throws(() => lock.check(), { code: "RELEASED" });
});

test("a renewal sends the cursor of the previous response", async (t) => {
  const [, proxy] = await unwatched(t, { ttl: TTL });
  proxy.faults.set(RENEW, (call) => call.reply(200, { safe_ms: TTL, cursor: "next" }));
  await until(() => callsTo(proxy, RENEW).some(({ body }) => body.cursor === "next"));
  assert.equal(callsTo(proxy, RENEW)[0]?.body.cursor, "");
});

test("a waiter keeps a grant that it hears of only at its timeout", async (t) => {
  const [client, proxy, held] = await unwatched(t);
  proxy.faults.set(ACQUIRE, (call) => (call.body.no_wait ? void held.release().then(call.forward) : call.forward()));
  assert.equal(await outcomeOf(() => client.locks.acquire(held.name, { timeout: 300 })), "held");
});

test("a withdrawn waiter is Busy, and needs no release", async (t) => {
  const [client, proxy, held] = await unwatched(t);
  assert.equal(await outcomeOf(() => client.locks.acquire(held.name, { timeout: 300 })), "Busy");
  const id = callsTo(proxy, ACQUIRE).at(-1)?.body.id;
  await client.locks.request(unique(), Boolean);
  assert.ok(callsTo(proxy, RELEASE).every(({ body }) => !(body.ids as unknown[]).includes(id)));
});

test("a withdrawal whose response is lost is still Busy", async (t) => {
  const [client, proxy, held] = await unwatched(t);
  const acquire = (): Promise<unknown> => {
    proxy.faults.set(ACQUIRE, (call) => (call.body.no_wait && proxy.faults.delete(ACQUIRE) ? call.dropResponse() : call.forward()));
    return client.locks.acquire(held.name, { timeout: 300 });
  };
  assert.equal(await outcomeOf(acquire), "Busy");
});

test("a streamed grant does not count once the withdrawal is sent", async (t) => {
  const [client, proxy, held] = await unwatched(t);
  await until(() => callsTo(proxy, WATCH).length > 0);
  proxy.faults.set(ACQUIRE, (call) => {
    const holds = [{ id: call.body.id, state: "HELD", fencing_token: "1" }];
    if (call.body.no_wait) callsTo(proxy, WATCH)[0]?.response.write(`${JSON.stringify({ result: { holds } })}\n`);
    else call.forward();
  });
  await assert.rejects(client.locks.acquire(held.name, { timeout: 300 }), Unavailable);
});

test("a try that is left waiting is released, and is not Busy", async (t) => {
  const [client, proxy, held] = await unwatched(t);
  proxy.faults.set(ACQUIRE, (call) => call.reply(200, { id: call.body.id, state: "WAITING" }));
  await assert.rejects(client.locks.acquire(held.name, { ifAvailable: true }), Unavailable);
  await until(() => callsTo(proxy, RELEASE).length > 0);
});

test("a proxy that refuses the session's stream causes a warning, but does not move the client", async (t) => {
  const [first, second, log] = [await faulty(t), await faulty(t), [] as string[]];
  first.faults.set(WATCH, badGateway);
  for (const path of ["/v1/capabilities", "/v1/session/open", RENEW]) second.faults.set(path, hang);
  const logger = { warn: (line: string) => log.push(line) };
  await (await connect(t, { endpoints: [first.endpoint, second.endpoint], ttl: TTL, logger })).health({ timeout: Infinity });
  await until(() => log.some((line) => line.includes("a proxy that buffers responses")));
  assert.deepEqual(callsTo(second, WATCH), []);
});

test("an idle session reopens its stream only after a renewal", async (t) => {
  const [, proxy] = await unwatched(t, { ttl: TTL });
  await until(() => callsTo(proxy, WATCH).length > 0);
  callsTo(proxy, WATCH)[0]?.response.end('{"result":{}}\n');
  await until(() => callsTo(proxy, WATCH).length > 1);
  assert.ok(callsTo(proxy, RENEW).length > 0);
});

test("a hold that starts to wait reopens the stream", async (t) => {
  const [client, proxy, held] = await unwatched(t);
  await until(() => callsTo(proxy, WATCH).length > 0);
  proxy.faults.clear();
  callsTo(proxy, WATCH)[0]?.response.end('{"result":{}}\n');
  const waiting = client.locks.acquire(held.name);
  await queued(client, held.name, 2);
  await held.release();
  await waiting;
});
