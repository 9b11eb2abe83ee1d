// A shared server per test file, and a proxy that injects faults.

import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import * as http from "node:http";
import { text } from "node:stream/consumers";
import { after, type TestContext } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";

import { Client, type ClientOptions, type Queue, type QueueStats } from "baton-client";
import { TestServer } from "baton-client/testing";

export const run = promisify(execFile);
export const quiet = { warn: (): void => undefined };

let shared: Promise<TestServer> | undefined;
after(async () => (await shared)?.close());

export function server(): Promise<TestServer> {
  return (shared ??= TestServer.start());
}

/**
 * Returns a client of the shared server that is closed after the test, which releases its holds.
 */
export async function connect(t: TestContext, options: ClientOptions = {}): Promise<Client> {
  const client = new Client({
    endpoints: options.endpoints ?? (await server()).endpoint,
    endpointOrder: "listed",
    logger: quiet,
    ...options,
  });
  t.after(() => (client as unknown as { closeAfterTest(): Promise<void> }).closeAfterTest());
  return client;
}

export function unique(): string {
  return `n${randomUUID()}`;
}

/** Calls the server directly, as an operator would. */
export async function post(
  path: string,
  body: object,
  to?: TestServer,
  headers: Record<string, string> = {},
): Promise<Record<string, unknown>> {
  const response = await fetch((to ?? (await server())).endpoint + path, { method: "POST", headers, body: JSON.stringify(body) });
  if (!response.ok) throw new Error(await response.text());
  return (await response.json()) as Record<string, unknown>;
}

export async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
  const deadline = process.uptime() + 60;
  while (!(await condition())) {
    if (process.uptime() > deadline) throw new Error(`timed out waiting for ${condition.toString()}`);
    await delay(10);
  }
}

export function aborted(signal: AbortSignal): Promise<void> {
  return until(() => signal.aborted);
}

export function waiters(client: Client, name: string, count: number): Promise<void> {
  return until(async () => (await client.locks.query(name)).pending.length === count);
}

export function block(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

export class Gate {
  open!: () => void;
  readonly opened = new Promise<void>((resolve) => (this.open = resolve));
}

export interface Call {
  path: string;
  body: Record<string, unknown>;
  headers: http.IncomingHttpHeaders;
  response: http.ServerResponse;
  /** Passes the call to the shared server, and its response back. */
  forward: () => void;
  /** Passes the call to the shared server, and closes the connection instead of responding. */
  dropResponse: () => void;
  reply: (status: number, body: object | string) => void;
  refuse: (reason: string) => void;
}

export interface Mock {
  endpoint: string;
  calls: Call[];
  connections: () => Promise<number>;
}

/** Starts an HTTP server that gives each call to `handle`. */
export async function mock(t: TestContext, handle: (call: Call) => void): Promise<Mock> {
  const upstream = (await server()).endpoint;
  const calls: Call[] = [];
  const listener = http.createServer((request, response) => {
    const { url = "", headers } = request;
    const reply: Call["reply"] = (status, body) =>
      void response.writeHead(status).end(typeof body === "string" ? body : JSON.stringify(body));
    const onBody = (body: string): void => {
      const send = (onResponse: (incoming: http.IncomingMessage) => void): void => {
        const outgoing = http.request(upstream + url, { method: "POST", headers, agent: false }, onResponse);
        response.on("close", () => outgoing.destroy());
        outgoing.on("error", () => response.destroy()).end(body);
      };
      const call: Call = {
        path: url.replace(/\?.*/, ""),
        body: JSON.parse(body.replace(/\n.*/s, "")) as Call["body"],
        headers,
        response,
        forward: () => send((incoming) => incoming.pipe(response.writeHead(incoming.statusCode ?? 502))),
        dropResponse: () => send(() => response.destroy()),
        reply,
        refuse: (reason) => reply(503, { code: 14, message: `refused with ${reason}`, reason }),
      };
      calls.push(call);
      handle(call);
    };
    text(request).then(onBody, () => response.destroy());
  });
  await once(listener.listen(0, "127.0.0.1"), "listening");
  listener.unref();
  // Registered late, so that the test's clients close first.
  t.after(() =>
    t.after(() => {
      listener.close();
      listener.closeAllConnections();
    }),
  );
  const { port } = listener.address() as { port: number };
  return { endpoint: `127.0.0.1:${port}`, calls, connections: promisify(listener.getConnections.bind(listener)) };
}

export const CAPABILITIES = "/v1/capabilities";

/** Like `mock`, but passes the client's check of the cluster's release. */
export function member(t: TestContext, handle: (call: Call) => void): Promise<Mock> {
  return mock(t, (call) => (call.path === CAPABILITIES ? call.forward() : handle(call)));
}

/** Starts a proxy that gives the first call to `path` to `handle`, and forwards all others. */
export function interceptOnce(t: TestContext, path: string, handle: (call: Call) => void): Promise<Mock> {
  let isDone = false;
  return mock(t, (call) => {
    if (isDone || call.path !== path) return call.forward();
    isDone = true;
    handle(call);
  });
}

export interface Faulty extends Mock {
  /** What to do instead of forwarding the calls to a path, and its batches. */
  faults: Map<string, (call: Call) => void>;
}

/** Starts a proxy whose faults a test can change. */
export async function faulty(t: TestContext): Promise<Faulty> {
  const faults: Faulty["faults"] = new Map();
  return { faults, ...(await mock(t, (call) => (faults.get(call.path.replace(/\/batch$/, "")) ?? call.forward)(call))) };
}

export const hang = (): void => undefined;
export const badGateway = (call: Call): void => call.reply(502, "Bad Gateway");

/** Advances the clock of all clients for good. Timers and the server's leases do not notice. */
export function skip(ms: number): void {
  const now = performance.now.bind(performance);
  performance.now = () => now() + ms;
}

/** Skips the stop margin that follows the signal of a leader's run, in a session with this TTL. */
export function skipMargin({ signal }: { signal: AbortSignal }, ttl: number): void {
  signal.addEventListener("abort", () => skip(ttl / 10));
}

/** Blocks the renewals and skips to the deadline. The lease lives on, as under a new Raft leader. */
export async function passDeadline(client: Client, { faults }: Faulty): Promise<void> {
  faults.set("/v1/session/renew", badGateway);
  while (client.state === "connected" || client.state === "at_risk") skip((await client.health()).timeLeft);
}

export function queued(client: Client, name: string, count: number): Promise<void> {
  return until(async () => Object.values(await client.locks.query(name)).flat().length === count);
}

/** Returns the address of a port that this process has just stopped listening on. */
export async function refusingEndpoint(): Promise<string> {
  const listener = http.createServer().listen(0, "127.0.0.1");
  await once(listener, "listening");
  const { port } = listener.address() as { port: number };
  await new Promise((resolve) => listener.close(resolve));
  return `127.0.0.1:${port}`;
}

/** Ends the client's current session, as its expiry would. */
export async function expireSession(client: Client): Promise<void> {
  const lock = await client.locks.acquire(unique());
  await post("/v1/session/close", { session: (await client.locks.query(lock.name)).held[0]?.clientId });
  await aborted(lock.signal);
  await lock.release().catch(() => undefined);
}

export async function newQueue<T = unknown>(t: TestContext, options?: ClientOptions): Promise<Queue<T>> {
  return (await connect(t, options)).queue<T>(unique());
}

export function reaches(queue: Queue<unknown>, expected: Partial<QueueStats>): Promise<void> {
  return until(async () => {
    const stats = await queue.stats();
    return Object.entries(expected).every(([state, count]) => stats[state as keyof QueueStats] === count);
  });
}

export const drained = (queue: Queue<unknown>): Promise<void> => reaches(queue, { available: 0, claimed: 0, delayed: 0 });
