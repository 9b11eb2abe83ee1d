// The SDK's effect on the life of a process. Each program fails on a warning or an unhandled rejection.

import assert from "node:assert/strict";
import { test } from "node:test";

import { TestServer } from "baton-client/testing";

import { badGateway, connect, faulty, hang, interceptOnce, run, server, unique, until, waiters } from "./support.js";

/** Runs an ES module until it exits by itself, and returns its output. `later` calls back only if the process is kept alive. */
async function program(body: string, signal?: AbortSignal): Promise<string> {
  const source = `
    import { Client } from "baton-client";
    const client = new Client();
    const later = (callback) => setTimeout(callback, 200).unref();
    ${body}`;
  const env = { ...process.env, BATON_ENDPOINTS: (await server()).endpoint };
  const { stdout, stderr } = await run(process.execPath, ["--input-type=module", "-e", source], {
    env,
    cwd: __dirname,
    timeout: 60_000,
    signal,
  });
  assert.equal(stderr, "");
  return stdout.trim();
}

test("an idle client with a session, a configuration and an unread watch lets the process exit", async () => {
  const body = `
    await client.locks.request("${unique()}", () => {});
    await client.config("p/").load();
    await client.election("e").observe().next();
    console.log("done");`;
  assert.equal(await program(body), "done");
});

const KEEPERS = {
  "a held lock": `const it = await client.locks.acquire("${unique()}"); const end = () => it.release();`,
  "a candidate that the cluster refuses": `
    const it = new Client({ logger: { warn() {} } }).election("refused/").candidate("v");
    await it.waitForLeadership().catch(() => {});
    const end = () => it.close();`,
  "a worker": `const it = client.queue("${unique()}").work(() => {}); const end = () => it.stop();`,
  "a registration": `const it = await client.service("${unique()}").register("a:1"); const end = () => it.release();`,
  "a pending watch": `(async () => { for await (const _ of client.election("e").observe()); })(); const end = () => client.close();`,
};

for (const [name, start] of Object.entries(KEEPERS)) {
  test(`${name} keeps the process alive until it ends`, async () => {
    assert.equal(await program(`${start} later(async () => { await end(); console.log("ended"); });`), "ended");
  });
}

test("with handleSignals, SIGTERM lets the running job finish, claims no other, and ends the process", async (t) => {
  const queue = (await connect(t)).queue(unique());
  await queue.pushMany([{ payload: 1 }, { payload: 2 }]);
  const body = `
    const terminate = () => new Promise((resolve) => process.once("SIGTERM", resolve).kill(process.pid));
    await client.queue("${queue.name}").work(terminate, { handleSignals: true }).done;
    console.log(process.listenerCount("SIGTERM") + process.listenerCount("SIGINT"));`;
  assert.equal(await program(body), "0");
  const { available, claimed } = await queue.stats();
  assert.deepEqual([available, claimed], [1, 0]);
});

test("a second signal ends the grace, and the job of a handler that ignores it is returned without an attempt", async (t) => {
  const queue = (await connect(t)).queue(unique());
  await queue.push(1);
  await program(`
    const hang = () => new Promise(() => ["SIGINT", "SIGTERM"].forEach((signal) => process.kill(process.pid, signal)));
    client.queue("${queue.name}").work(hang, { handleSignals: true, grace: Infinity, onError() {} });`);
  assert.equal(await new Promise((resolve) => queue.work((job) => resolve(job.attempt))), 1);
});

test("a process that hangs with concurrent handlers still loses its jobs", async (t) => {
  const queue = (await connect(t)).queue(unique());
  await queue.setPolicy({ backoff: 1 });
  await queue.pushMany([{ payload: 1 }, { payload: 2 }]);
  const hung = program(
    `
    const hang = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
    let started = 0;
    const handler = () => new Promise(() => ++started === 2 && setImmediate(hang));
    new Client({ ttl: 1500 }).queue("${queue.name}").work(handler, { concurrency: 2 });`,
    t.signal,
  );
  await until(async () => (await queue.stats()).claimed === 2);
  const redelivered = new Promise((resolve) => queue.work((job) => resolve(job.attempt)));
  assert.equal(await Promise.race([redelivered, hung]), 2);
});

test("close keeps the process alive while it waits for a bare hold", async () => {
  const body = `
    const closing = new Client({ ttl: 3_600_000 });
    const lock = await closing.locks.acquire("${unique()}");
    later(() => lock.release().catch((error) => console.log(error.name)));
    await closing.close();`;
  assert.equal(await program(body), "Lost");
});

test("the signal at the end of a run stops the SDK's own work without an unhandled rejection", async () => {
  const body = `
    import { once } from "node:events";
    await client.locks.request("${unique()}", async ({ signal }) => {
      client.queue("${unique()}").work(() => {}, { signal });
      client.election("${unique()}").run("v", (term) => once(term.signal, "abort"), { signal });
      await client.election("${unique()}").candidate("v", { signal }).waitForLeadership();
      await client.kv.watch("${unique()}", { signal });
      await client.election("e").observe({ signal }).next();
    });
    console.log(await client.once("${unique()}").run(({ signal }) => signal.aborted).then(({ value }) => value));`;
  assert.equal(await program(body), "false");
});

test("an awaited lock keeps the process alive", async (t) => {
  const client = await connect(t);
  const held = await client.locks.acquire(unique());
  const output = program(`await client.locks.request("${held.name}", () => console.log("granted"));`);
  await waiters(client, held.name, 1);
  await held.release();
  assert.equal(await output, "granted");
});

test("the retries of a release do not keep the process alive", async (t) => {
  const proxy = await faulty(t);
  proxy.faults.set("/v1/session/release", badGateway);
  const body = `
    const cancel = new AbortController();
    const { locks } = new Client({ endpoints: "${proxy.endpoint}" });
    await locks.request("${unique()}", { signal: cancel.signal }, () => cancel.abort());
    console.log("done");`;
  assert.equal(await program(body), "done");
});

test("an awaited release keeps the process alive while it is hedged", async (t) => {
  const proxy = await interceptOnce(t, "/v1/session/release", hang);
  const body = `
    await new Client({ endpoints: "${proxy.endpoint}" }).locks.request("${unique()}", () => {});
    console.log("done");`;
  assert.equal(await program(body), "done");
});

test("an unanswered background release does not keep the process alive", async (t) => {
  const proxy = await faulty(t);
  proxy.faults.set("/v1/session/release", hang);
  const body = `
    const { locks } = new Client({ endpoints: "${proxy.endpoint}" });
    await locks.request("${unique()}", { backgroundRelease: true }, () => {});
    console.log("done");`;
  assert.equal(await program(body), "done");
});

test("a background release is sent before the process exits", async (t) => {
  const [proxy, name] = [await faulty(t), unique()];
  await program(
    `await new Client({ endpoints: "${proxy.endpoint}" }).locks.request("${name}", { backgroundRelease: true }, () => {});`,
  );
  await until(() => proxy.calls.some(({ path }) => path === "/v1/session/release"));
});

test("many requests can share one signal without a warning", async () => {
  const body = `
    const { signal } = new AbortController();
    const requests = Array.from({ length: 40 }, (_, n) => client.locks.request("${unique()}" + (n % 2), { signal }, () => 1));
    console.log((await Promise.all(requests)).length);`;
  assert.equal(await program(body), "40");
});

test("a logger that rejects does not crash the process", async () => {
  const body = `
    const logging = new Client({ closeTimeout: 0, logger: { warn: () => Promise.reject(new Error("broken")) } });
    await logging.locks.request("${unique()}", () => logging.close()).catch((error) => console.log(error.name));`;
  assert.equal(await program(body), "Lost");
});

test(
  "a session whose background work cannot continue ends and signals the loss",
  { skip: process.platform !== "linux" },
  async () => {
    const body = `
    import os from "node:os";
    const log = [];
    const lock = await new Client({ logger: { warn: (line) => log.push(line) } }).locks.acquire("${unique()}");
    lock.signal.onabort = () => console.log(lock.signal.reason.code, log.join());
    os.uptime = () => { throw new Error("no clock"); };`;
    assert.match(await program(body), /^RENEWAL_FAILED .*no clock/);
  },
);

test("import and require give the same classes", async () => {
  const body = `
    import { createRequire } from "node:module";
    import { Lost } from "baton-client";
    console.log(createRequire(process.cwd() + "/")("baton-client").Lost === Lost);`;
  assert.equal(await program(body), "true");
});

test("a test server that is never closed lets the process exit", async () => {
  assert.match(
    await program(`import { TestServer } from "baton-client/testing"; console.log((await TestServer.start()).endpoint);`),
    /^http:/,
  );
});

test("the fixture explains a missing binary and a failed start", async () => {
  await assert.rejects(TestServer.start({ binary: "./no-such-batond" }), /no-such-batond.*BATON_BATOND/);
  await assert.rejects(TestServer.start({ args: ["--no-such-flag"] }), /exited before it was ready:[^]*no-such-flag/);
});
