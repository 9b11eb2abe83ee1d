import assert from "node:assert/strict";
import dns from "node:dns";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";

import { Unavailable, Unsupported } from "baton-client";

import { connect, Gate, interceptOnce, member, mock, refusingEndpoint, server, unique, until, type Call } from "./support.js";

const FAULTS: Record<string, (call: Call) => void> = {
  silence: () => undefined,
  "a closed connection": (call) => call.response.destroy(),
  "a proxy's error page": (call) => call.reply(502, "<html>Bad Gateway</html>"),
  "a proxy's JSON error": (call) => call.reply(503, { code: 503, message: "no upstream" }),
  "a redirect": (call) => void call.response.writeHead(307, { Location: "/elsewhere" }).end(),
  "HTML with status 200": (call) => call.reply(200, "<html></html>"),
  "a truncated body": (call) => call.response.writeHead(200, { "Content-Length": 99 }).write("{", () => call.response.destroy()),
  "an unknown route": (call) => call.reply(404, { code: 5, message: "Not Found" }),
  "a gRPC code without a reason": (call) => call.reply(403, { code: 7, message: "denied" }),
  UNSUPPORTED: (call) => call.refuse("UNSUPPORTED"),
  UNAVAILABLE: (call) => call.refuse("UNAVAILABLE"),
};

for (const [name, fault] of Object.entries(FAULTS)) {
  for (const [when, start] of Object.entries({ "in the floor check": mock, "after the floor check": member })) {
    test(`calls and streams fail over ${when}: ${name}`, async (t) => {
      const endpoints = [(await start(t, fault)).endpoint, (await server()).endpoint];
      const [caller, streamer] = [await connect(t, { endpoints }), await connect(t, { endpoints })];
      const [value] = await Promise.all([caller.counter(unique()).add(), streamer.barrier(unique()).wait()]);
      assert.equal(value, 1n);
    });
  }
}

test("a body over the server's limit is Invalid", async (t) => {
  const { kv } = await connect(t);
  await assert.rejects(kv.put(unique(), new Uint8Array(16 << 20)), { name: "Invalid", message: /exceeds the limit/ });
});

test("a large body within the limit is sent", async (t) => {
  const [{ kv }, key, value] = [await connect(t), unique(), "é".repeat(1 << 19)];
  await kv.put(key, value);
  assert.equal((await kv.get(key))?.value, value);
});

test("a large body is sent without 100 Continue", async (t) => {
  const listener = createServer().on("checkContinue", (request, response) => {
    request.resume().on("end", () => response.end('{"header":{"revision":"7"}}'));
  });
  await once(listener.listen(0, "127.0.0.1"), "listening");
  t.after(() => listener.close());
  const { kv } = await connect(t, { endpoints: `127.0.0.1:${(listener.address() as { port: number }).port}` });
  assert.equal(await kv.put("k", new Uint8Array(1 << 20)), 7n);
});

test("clients spread over their endpoints by default", async (t) => {
  const members = await Promise.all([1, 2, 3].map(() => mock(t, (call) => call.reply(200, {}))));
  const options = { endpoints: members.map(({ endpoint }) => endpoint), endpointOrder: undefined };
  for (let clients = 0; clients < 60; clients++) await (await connect(t, options)).capabilities();
  assert.ok(members.every(({ calls }) => calls.length > 0));
});

test("the client stays at the endpoint that it failed over to", async (t) => {
  const first = await mock(t, (call) => call.refuse("UNAVAILABLE"));
  const second = await mock(t, (call) => call.reply(200, {}));
  const client = await connect(t, { endpoints: [first.endpoint, second.endpoint] });
  await client.capabilities();
  await client.capabilities();
  assert.equal(first.calls.length, 1);
});

test(
  "a failover moves to the name's next address, and keeps the name in the Host header",
  { skip: process.platform !== "linux" && "needs 127.0.0.2" },
  async (t) => {
    const seen: string[] = [];
    let port = 0;
    const addresses = ["127.0.0.1", "127.0.0.2"].map((address) => ({ address, family: 4 }));
    for (const { address } of addresses) {
      const listener = createServer((request, response) => {
        seen.push(`${request.headers.host} at ${address}`);
        response.writeHead(address === "127.0.0.1" ? 502 : 200).end("{}");
      });
      await once(listener.listen(port, address), "listening");
      t.after(() => listener.close());
      port = (listener.address() as { port: number }).port;
    }
    t.mock.method(dns, "lookup", (_: string, __: object, done: (error: null, all: object) => void) =>
      setImmediate(done, null, addresses),
    );
    await (await connect(t, { endpoints: `baton.test:${port}`, commandTimeout: 3000 })).capabilities();
    assert.deepEqual(seen, [`baton.test:${port} at 127.0.0.1`, `baton.test:${port} at 127.0.0.2`]);
  },
);

test("Unavailable names each endpoint, for a write that was never sent and for a lock", async (t) => {
  const endpoints = [await refusingEndpoint(), await refusingEndpoint()];
  const client = await connect(t, { endpoints, commandTimeout: 1000 });
  const expected = {
    name: "Unavailable",
    message: new RegExp(endpoints.map((endpoint) => `${endpoint}: connect ECONNREFUSED`).join(".*")),
  };
  const calls = [client.kv.put("a", ""), client.locks.acquire("a"), client.locks.acquire("a")];
  await Promise.all(calls.map((call) => assert.rejects(call, expected)));
});

test("an unanswered write is OutcomeUnknown, and an unanswered read is Unavailable", async (t) => {
  const { kv } = await connect(t, { endpoints: (await mock(t, () => undefined)).endpoint, commandTimeout: 1000 });
  await Promise.all([assert.rejects(kv.put("a", ""), { name: "OutcomeUnknown" }), assert.rejects(kv.get("a"), Unavailable)]);
});

test("a write whose response is lost takes effect once", async (t) => {
  const proxy = await interceptOnce(t, "/v1/counter", (call) => call.dropResponse());
  const counter = (await connect(t, { endpoints: proxy.endpoint })).counter(unique());
  assert.deepEqual([await counter.add(), await counter.get()], [1n, 1n]);
});

test("a member that is slower than the hedge delay still serves the call", async (t) => {
  const slow = await mock(t, (call) => setTimeout(() => call.reply(200, { version: "slow" }), 1700));
  assert.equal((await (await connect(t, { endpoints: slow.endpoint, commandTimeout: 60_000 })).capabilities()).version, "slow");
});

test("a route that no endpoint has is Unsupported", async (t) => {
  const other = await mock(t, (call) => call.reply(404, "Not Found"));
  await assert.rejects((await connect(t, { endpoints: other.endpoint })).locks.acquire("a"), Unsupported);
});

test("once the cluster has served a call, a proxy's 404 is retried but a member's is Unsupported", async (t) => {
  const responses: [number, object | string][] = [
    [200, { value: "7" }],
    [404, "<html>Not Found</html>"],
    [200, { value: "8" }],
  ];
  const proxy = await member(t, (call) => {
    const [status, body] = responses.shift() ?? [404, { code: 5, message: "Not Found", reason: "UNSUPPORTED" }];
    call.reply(status, body);
  });
  const counter = (await connect(t, { endpoints: proxy.endpoint })).counter("c");
  assert.deepEqual([await counter.get(), await counter.get()], [7n, 8n]);
  await assert.rejects(counter.get(), Unsupported);
});

test("a final error keeps the server's reason and is not retried", async (t) => {
  const full = await mock(t, (call) => call.refuse("QUOTA_EXCEEDED"));
  await assert.rejects((await connect(t, { endpoints: full.endpoint })).kv.put("a", ""), {
    name: "QuotaExceeded",
    reason: "QUOTA_EXCEEDED",
  });
  assert.equal(full.calls.length, 1);
});

test("leaving an endpoint moves its streams to the next one", async (t) => {
  const frozen = await member(t, (call) =>
    call.path === "/v1/barrier/wait" ? call.response.write('{"result":{}}\n') : call.refuse("UNAVAILABLE"),
  );
  const client = await connect(t, { endpoints: [frozen.endpoint, (await server()).endpoint] });
  const waiting = client.barrier(unique()).wait({ timeout: 15_000 });
  await until(() => frozen.calls.some(({ path }) => path === "/v1/barrier/wait"));
  await client.kv.get("a");
  await assert.doesNotReject(waiting);
});

test("the long polls at an endpoint that is down move to the next one", async (t) => {
  const polled = new Gate();
  let isDown = false;
  const first = await mock(t, (call) => (call.body.most ? polled.open() : isDown ? call.refuse("UNAVAILABLE") : call.forward()));
  const second = await mock(t, (call) => call.forward());
  const client = await connect(t, { endpoints: [first.endpoint, second.endpoint] });
  client.queue(unique()).work(Boolean);
  await polled.opened;
  isDown = true;
  await client.capabilities();
  await until(() => second.calls.some(({ body }) => body.most));
});

test("an observer drops duplicates, and accepts a lower revision after a reconnect", async (t) => {
  const line = (revision: number, value: string): string =>
    `${JSON.stringify({ result: { revision: String(revision), leader: { value, fencing_token: String(revision) } } })}\n`;
  const bodies = [line(5, "b") + line(5, "b"), line(3, "a") + line(7, "c")];
  const fake = await member(t, (call) => call.reply(200, bodies.shift() ?? ""));
  const seen = [];
  for await (const leader of (await connect(t, { endpoints: fake.endpoint })).election("e").observe()) {
    if (seen.push(leader?.value) === 3) break;
  }
  assert.deepEqual(seen, ["b", "a", "c"]);
});

test("a stream is decoded across chunks that split a character", async (t) => {
  const bytes = Buffer.from('{"result":{"values":{"k":"🔒"},"revision":"1"}}\n');
  const cut = bytes.indexOf("🔒") + 2;
  const fake = await member(t, ({ response }) => {
    response.write(bytes.subarray(0, cut));
    setTimeout(() => response.write(bytes.subarray(cut)), 20);
  });
  await using config = await (await connect(t, { endpoints: fake.endpoint })).config("p").load();
  assert.equal(config.values.k, "🔒");
});
