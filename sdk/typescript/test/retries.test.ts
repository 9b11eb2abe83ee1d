// Background work ends only when it is closed.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test, type TestContext } from "node:test";

import { Denied, type Client } from "baton-client";

import { connect, faulty, post, skip, unique, until, type Call, type Faulty } from "./support.js";

const ACQUIRE = "/v1/session/acquire";
const deny = (call: Call): void => call.refuse("PERMISSION_DENIED");

/** Returns a client whose calls to `path` are denied. */
async function denied(t: TestContext, path: string): Promise<[Client, Faulty]> {
  const proxy = await faulty(t);
  proxy.faults.set(path, deny);
  return [await connect(t, { endpoints: proxy.endpoint }), proxy];
}

/**
 * Waits until the health check reports the refusal, ends the refusal, and waits until the check
 * passes.
 */
async function recover(client: Client, { faults }: Faulty): Promise<void> {
  await until(async () => (await client.health()).error instanceof Denied);
  faults.clear();
  await until(async () => (await client.health()).healthy);
}

test("a refused candidate fails the health check, and recovers even behind another leader", async (t) => {
  const [client, proxy] = await denied(t, ACQUIRE);
  const leader = await (await connect(t)).election(unique()).campaign("a");
  const candidate = client.election(leader.name).candidate("b");
  await assert.rejects(candidate.waitForLeadership(), Denied);
  await recover(client, proxy);
  await leader.resign();
  await candidate.waitForLeadership();
});

test("a closed candidate no longer fails the health check", async (t) => {
  const [client] = await denied(t, ACQUIRE);
  const candidate = client.election(unique()).candidate("a");
  await assert.rejects(candidate.waitForLeadership(), Denied);
  await candidate.close();
  await until(async () => (await client.health()).healthy);
});

test("a refusal ends a campaign in the foreground", async (t) => {
  const [client] = await denied(t, ACQUIRE);
  await assert.rejects(client.election(unique()).run("a", Boolean), Denied);
});

for (const count of [1, 2]) {
  test(`a refused worker of ${count} queues fails the health check, and recovers without a job`, async (t) => {
    const [client, proxy] = await denied(t, count === 1 ? "/v1/queue/next" : "/v1/queue/select");
    client.workQueues(Array.from({ length: count }, () => client.queue(unique()).route(Boolean)));
    await recover(client, proxy);
    assert.ok(proxy.calls.some(({ body }) => body.wait_ms === 0));
  });
}

test("a refusal ends a worker once a caller waits for it", async (t) => {
  const [client] = await denied(t, "/v1/queue/next");
  const worker = client.queue(unique()).work(Boolean);
  await until(async () => (await client.health()).error instanceof Denied);
  await assert.rejects(worker.done, Denied);
});

test("a refused registration fails the health check, and registers again", async (t) => {
  const proxy = await faulty(t);
  const client = await connect(t, { endpoints: proxy.endpoint });
  const service = client.service(unique());
  const registration = await service.register("a:1");
  proxy.faults.set(ACQUIRE, deny);
  await post("/v1/session/close", { session: String(client.sessionId) });
  await until(async () => (await client.health()).error instanceof Denied);
  await assert.rejects(registration.update({ weight: 2 }), Denied);
  await recover(client, proxy);
  assert.deepEqual([registration.signal.aborted, (await service.find()).length], [false, 1]);
});

test("the retry delay doubles up to 5 s, and starts over after a minute", () => {
  const internal = createRequire(__filename)("../../dist/retries.js") as {
    Retries: new (...parameters: unknown[]) => { fail(error: unknown): void; delay: number };
  };
  const retries = new internal.Retries({ healthChecks: new Set() }, "work");
  for (const limit of [400, 800, 1600, 3200, 5000, 5000, 400]) {
    if (limit === 400) skip(60_000);
    retries.fail(new Error());
    const { delay } = retries;
    assert.ok(delay >= limit / 2 && delay <= limit, `${delay} of ${limit}`);
  }
});
