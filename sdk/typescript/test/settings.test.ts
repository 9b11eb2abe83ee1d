import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:https";
import { createRequire } from "node:module";
import type { AddressInfo } from "node:net";
import { hostname, tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { inspect } from "node:util";

import { Client, Denied, type ClientOptions } from "baton-client";
import { TestServer } from "baton-client/testing";

import { connect, member, mock, post, run, unique } from "./support.js";

function clientWith(variables: Record<string, string>, options?: ClientOptions): Client {
  Object.assign(process.env, variables);
  try {
    return new Client(options);
  } finally {
    for (const name of Object.keys(variables)) Reflect.deleteProperty(process.env, name);
  }
}

test("arguments precede BATON_, BATONCTL_ and ETCDCTL_ variables, and an empty variable is unset", async (t) => {
  const named = async (version: string): Promise<string> => (await mock(t, (call) => call.reply(200, { version }))).endpoint;
  const all = {
    BATON_ENDPOINTS: await named("baton"),
    BATONCTL_ENDPOINTS: ` http://${await named("ctl")}/ ,`,
    ETCDCTL_ENDPOINTS: await named("etcd"),
  };
  const clients = [
    clientWith(all, { endpoints: [await named("argument")] }),
    clientWith(all),
    clientWith({ ...all, BATON_ENDPOINTS: "" }),
    clientWith({ ETCDCTL_ENDPOINTS: all.ETCDCTL_ENDPOINTS }),
  ];
  const versions = await Promise.all(
    clients.map(async (client) => (await client.capabilities().finally(() => client.close())).version),
  );
  assert.deepEqual(versions, ["argument", "baton", "ctl", "etcd"]);
});

test("only a misspelled variable gets a warning, and only once", async () => {
  const log: string[] = [];
  const variables = { BATON_ENDPIONT: "a", BATON_UESR: "a", BATON_ENDPOINT_ORDER: "listed", BATON_PORT: "1", BATON_CERT_FILE: "a" };
  for (let i = 0; i < 2; i++) await clientWith(variables, { logger: { warn: (line) => log.push(line) } }).close();
  assert.deepEqual(log, [
    "baton: ignoring the unrecognized variable BATON_ENDPIONT. Did you mean BATON_ENDPOINTS?",
    "baton: ignoring the unrecognized variable BATON_UESR. Did you mean BATON_USER?",
  ]);
});

test("a denied session names the lock", async (t) => {
  const fake = await member(t, (call) => call.refuse("PERMISSION_DENIED"));
  const { locks } = await connect(t, { endpoints: fake.endpoint });
  await assert.rejects(locks.acquire("deploy"), { name: "Denied", reason: "PERMISSION_DENIED", message: /lock "deploy"/ });
});

test("a session has the TTL from the environment, and a label with the host and PID", async (t) => {
  const proxy = await mock(t, (call) => call.forward());
  await using client = clientWith({ BATON_TTL: "1m30.5s" }, { endpoints: proxy.endpoint });
  await client.locks.request(unique(), Boolean);
  const open = proxy.calls.find(({ path }) => path === "/v1/session/open");
  assert.equal(open?.body.ttl_ms, 90_500);
  assert.ok(String(open.body.label).endsWith(`@${hostname()} pid ${process.pid}: settings.test.js`));
});

test("invalid settings name the field and the rule", () => {
  const cases: [Record<string, string>, object, RegExp][] = [
    [{}, { endpoint: "h:1" }, /unknown option "endpoint"/],
    [{}, { endpoints: "h:abc" }, /"h:abc": the port must be a number/],
    [{}, { endpoints: "h:" }, /"h:": the port/],
    [{}, { endpoints: "unix://h:1" }, /scheme must be http or https/],
    [{}, { endpoints: "http://h:1/path" }, /must be host:port/],
    [{}, { endpoints: [] }, /at least one/],
    [{}, { ttl: "10s" }, /ttl "10s": must be a whole number of milliseconds/],
    [{}, { cert: "c.pem" }, /cert requires key/],
    [{}, { user: "alice" }, /"alice" has no password/],
    [{ BATON_TTL: "10" }, {}, /BATON_TTL "10": must be a positive duration/],
    [{ ETCDCTL_INSECURE_SKIP_TLS_VERIFY: "yes" }, {}, /ETCDCTL_INSECURE_SKIP_TLS_VERIFY "yes"/],
  ];
  for (const [variables, options, message] of cases)
    assert.throws(() => clientWith(variables, options), { name: "Invalid", message });
  assert.throws(() => new Client(["h:1"] as ClientOptions), /must be an object with any of endpoints/);
});

test("an endpoint without a port uses 2379, with any scheme", () => {
  // The public API would show the port only by connecting to it.
  const { resolveSettings } = createRequire(__filename)("../../dist/settings.js") as {
    resolveSettings: (options: ClientOptions) => { endpoints: URL[] };
  };
  const origins = resolveSettings({ endpoints: "a,https://b/,[::1],http://c:80" }).endpoints.map((url) => url.origin);
  assert.deepEqual(origins, ["http://a:2379", "https://b:2379", "http://[::1]:2379", "http://c"]);
});

test("an IPv6 endpoint is accepted", () => {
  assert.doesNotThrow(() => new Client({ endpoints: "[::1]:2379" }));
});

test("secrets appear neither in an inspected client nor in errors", () => {
  assert.doesNotMatch(inspect(new Client({ user: "a:hunter2" }), { depth: Infinity, showHidden: true }), /hunter2/);
  for (const options of [
    { endpoints: "http://a:hunter2@h:1" },
    { authJwtToken: "hunter2\n" },
    { user: "a", password: ["hunter2"] },
  ]) {
    assert.throws(
      () => new Client(options as ClientOptions),
      (error) => !inspect(error).includes("hunter2"),
    );
  }
});

test("credentials are unnecessary but harmless while authentication is disabled", async (t) => {
  assert.equal(await (await connect(t, { user: "a:b" })).counter(unique()).add(), 1n);
});

test("concurrent calls share one login when the token has expired", async (t) => {
  let logins = 0;
  const fake = await mock(t, (call) => {
    if (call.path === "/v3/auth/authenticate") call.reply(200, { token: `token${++logins}` });
    else if (call.headers.authorization === "token1") call.refuse("UNAUTHENTICATED");
    else call.reply(200, {});
  });
  const { kv } = await connect(t, { endpoints: fake.endpoint, user: "a", password: "b" });
  await Promise.all([kv.get("a"), kv.get("b"), kv.put("c", "")]);
  assert.equal(logins, 2);
});

test("with authentication, only a permitted user with the right password gets a lock", async () => {
  await using server = await TestServer.start({ args: ["--bcrypt-cost=4"] });
  for (const name of ["root", "guest"]) await post("/v3/auth/user/add", { name, password: "se:cret" }, server);
  await post("/v3/auth/role/add", { name: "root" }, server);
  await post("/v3/auth/user/grant", { user: "root", role: "root" }, server);
  await post("/v3/auth/enable", {}, server);
  const lockAs = (user: string): Promise<boolean> => server.client({ user, logger: { warn: Boolean } }).locks.request("a", Boolean);
  assert.ok(await lockAs("root:se:cret"));
  await assert.rejects(lockAs("root:wrong"), { name: "Denied", reason: "AUTH_FAILED" });
  await assert.rejects(lockAs("guest:se:cret"), { name: "Denied", reason: "PERMISSION_DENIED" });
  await assert.rejects(lockAs(""), Denied);
});

async function certificates(t: TestContext): Promise<(file: string) => string> {
  const cwd = await mkdtemp(join(tmpdir(), "baton-tls-"));
  t.after(() => rm(cwd, { recursive: true }));
  const issue = (name: string, extra = ""): Promise<unknown> => {
    const flags = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${name} -keyout ${name}.key -out ${name}.pem`;
    return run("openssl", `${flags} ${extra}`.trim().split(" "), { cwd });
  };
  const leaf = "-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE";
  await issue("ca");
  await Promise.all([issue("stranger"), issue("client", leaf), issue("server", `${leaf} -addext subjectAltName=IP:127.0.0.1`)]);
  return (file) => join(cwd, file);
}

test("mutual TLS", async (t) => {
  const path = await certificates(t);
  const files = [`--trusted-ca-file=${path("ca.pem")}`, `--cert-file=${path("server.pem")}`, `--key-file=${path("server.key")}`];
  await using server = await TestServer.start({
    args: ["--listen-client-urls=https://127.0.0.1:0", "--client-cert-auth", ...files],
  });
  const trusted = {
    endpoints: new URL(server.endpoint).host,
    cacert: path("ca.pem"),
    cert: path("client.pem"),
    key: path("client.key"),
  };
  const lockWith = (options: ClientOptions): Promise<boolean> =>
    server.client({ ...trusted, ...options }).locks.request("a", Boolean);

  await t.test("is the default for an endpoint without a scheme", async () => assert.ok(await lockWith({})));
  await t.test("names the cause if the server is not trusted", () =>
    assert.rejects(lockWith({ cacert: path("stranger.pem"), commandTimeout: 1500 }), {
      name: "Unavailable",
      message: /certificate/,
    }),
  );
  await t.test("accepts the member's own certificate as the CA", async () =>
    assert.ok(await lockWith({ cacert: path("server.pem") })),
  );
  await t.test("can skip the verification", async () =>
    assert.ok(await lockWith({ cacert: path("stranger.pem"), insecureSkipTlsVerify: true })),
  );
  await t.test("names a file that is missing", () =>
    assert.rejects(lockWith({ cacert: path("none") }), { name: "Invalid", message: /cacert ".*none"/ }),
  );
  await t.test("rejects a key that does not match", () =>
    assert.rejects(lockWith({ key: path("server.key") }), { name: "Invalid", message: /mismatch/ }),
  );
});

test("a new connection presents the certificate again instead of resuming a TLS session", async (t) => {
  const path = await certificates(t);
  const resumed: boolean[] = [];
  const files = { cert: await readFile(path("server.pem")), key: await readFile(path("server.key")) };
  const member = createServer(files, (_, response) => response.setHeader("Connection", "close").end("{}"));
  member.on("secureConnection", (socket) => resumed.push(socket.isSessionReused()));
  await once(member.listen(0, "127.0.0.1"), "listening");
  t.after(() => member.close());
  const { kv } = await connect(t, { endpoints: `127.0.0.1:${(member.address() as AddressInfo).port}`, cacert: path("ca.pem") });
  for (const key of ["a", "b", "c"]) await kv.get(key);
  assert.deepEqual(resumed, [false, false, false]);
});

test("each new connection reads the TLS files, and a half-written file fails only its attempt", async (t) => {
  const path = await certificates(t);
  const files = { cert: await readFile(path("server.pem")), key: await readFile(path("server.key")) };
  const member = createServer(files, (_, response) => response.setHeader("Connection", "close").end("{}"));
  await once(member.listen(0, "127.0.0.1"), "listening");
  t.after(() => member.close());
  const client = await connect(t, { endpoints: `127.0.0.1:${(member.address() as AddressInfo).port}`, cacert: path("ca.pem") });
  const ca = await readFile(path("ca.pem"));
  await client.kv.get("a");
  await writeFile(path("ca.pem"), "");
  await assert.rejects(client.locks.acquire("a", { timeout: 1000 }), { name: "Unavailable", message: /must be a PEM file/ });
  await writeFile(path("ca.pem"), ca);
  await client.kv.get("a");
});
