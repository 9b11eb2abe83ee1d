// A thread that renews a session while job handlers keep the event loop from doing so.
//
// Pacing cannot help once handlers have started: if many resume together and each then blocks briefly, Node.js runs all of them
// before it polls for I/O. The thread renews only for as long as the event loop has allowed, so a hung process still loses its session.

import type { LookupAddress } from "node:dns";
import { MessageChannel, receiveMessageOnPort, Worker } from "node:worker_threads";

import { Stopwatch } from "./clock.js";
import type { TlsSettings } from "./settings.js";
import type { Renewal } from "./wire.js";

/** A renewal, described for a thread that has no transport. */
export interface StandbyRequest {
  /** The URL at each endpoint and its known addresses, in the order in which to try them. */
  targets: { url: string; addresses: LookupAddress[] }[];
  headers: Record<string, string>;
  body: string;
  tls: TlsSettings;
}

/** Timing of the thread, in milliseconds. */
interface Timing {
  /** Age of the latest renewal at which the thread sends another. */
  overdue: number;
  checkInterval: number;
  timeout: number;
}

/** Indexes in the shared memory, which holds two times of `process.hrtime` and a revision. */
const RENEWED = 0;
const ALLOWED_UNTIL = 1;
const SEEN = 2;

// Source text, because a bundler would neither include a separate file nor keep a function self-contained.
const SOURCE = `
const { readFileSync } = require("node:fs");
const { uptime } = require("node:os");
const { json } = require("node:stream/consumers");
const { port, shared, timing } = require("node:worker_threads").workerData;
let request;
let failures = 0;
let renewed = 0n;

function send({ targets, headers, body, tls }) {
  const { url, addresses } = targets[failures % targets.length];
  const isSecure = url.startsWith("https:");
  const options = { method: "POST", headers, agent: false, signal: AbortSignal.timeout(timing.timeout) };
  if (addresses.length > 0) Object.assign(options, { autoSelectFamily: true, lookup: (_, __, done) => setImmediate(done, null, addresses) });
  if (isSecure) {
    const [ca, cert, key] = [tls.cacert, tls.cert, tls.key].map((path) => path && readFileSync(path));
    Object.assign(options, { ca, cert, key, allowPartialTrustChain: true, rejectUnauthorized: !tls.skipVerify });
  }
  const client = require(isSecure ? "node:https" : "node:http");
  const latest = JSON.stringify({ ...JSON.parse(body), seen_revision: String(Atomics.load(shared, ${SEEN})) });
  return new Promise((resolve, reject) => client.request(url, options, resolve).on("error", reject).end(latest));
}

async function check() {
  const sent = process.hrtime.bigint();
  const isOverdue = [renewed, Atomics.load(shared, ${RENEWED})].every((time) => Number(sent - time) / 1e6 >= timing.overdue);
  if (request && isOverdue && sent <= Atomics.load(shared, ${ALLOWED_UNTIL})) {
    try {
      const sentUptime = uptime();
      const response = await send(request);
      const body = await json(response);
      if (response.statusCode !== 200 || !(body.safe_ms > 0)) throw new Error("the session was not renewed");
      port.postMessage({ sent, sentUptime, body });
      renewed = sent;
    } catch {
      // The event loop reports the failure when its own renewal fails.
      failures++;
    }
  }
  setTimeout(check, timing.checkInterval);
}

port.on("message", (latest) => {
  request = latest;
  failures = 0;
});
setImmediate(check);
`;

export class Standby {
  readonly #shared = new BigInt64Array(new SharedArrayBuffer(3 * BigInt64Array.BYTES_PER_ELEMENT));
  readonly #channel = new MessageChannel();
  #thread: Worker | undefined;

  /** Calls `onError` if the thread cannot run, for example under the permission model of Node.js. */
  constructor(timing: Timing, onError: (error: unknown) => void) {
    const port = this.#channel.port2;
    const workerData = { port, shared: this.#shared, timing };
    try {
      // The empty `execArgv` and `env` keep the application's preloaded modules out of the thread.
      this.#thread = new Worker(SOURCE, { eval: true, execArgv: [], env: {}, workerData, transferList: [port] });
      this.#thread.on("error", onError).unref();
    } catch (error) {
      onError(error);
    }
  }

  /** Records a renewal that was sent `age` milliseconds ago, and the request for the next one. */
  noteRenewal(age: number, request: StandbyRequest): void {
    Atomics.store(this.#shared, RENEWED, fromNow(-age));
    this.#channel.port1.postMessage(request);
  }

  /** Sets the `seen_revision` of the thread's renewals. It changes with every job, so a message would cost too much. */
  noteSeen(revision: bigint): void {
    Atomics.store(this.#shared, SEEN, revision);
  }

  /** Lets the thread send renewals during the next `ms` milliseconds, and no longer. */
  allow(ms: number): void {
    Atomics.store(this.#shared, ALLOWED_UNTIL, fromNow(ms));
  }

  /** Returns the thread's oldest renewal that was not yet taken. Needs no turn of the event loop. */
  takeRenewal(): Renewal | undefined {
    const received = receiveMessageOnPort(this.#channel.port1);
    if (!received) return undefined;
    const { sent, sentUptime, body } = received.message as { sent: bigint; sentUptime: number; body: object };
    return { ...body, sent: Stopwatch.since(sent, sentUptime) };
  }

  close(): void {
    this.allow(0);
    this.#channel.port1.close();
    void this.#thread?.terminate();
  }
}

function fromNow(ms: number): bigint {
  return process.hrtime.bigint() + BigInt(Math.round(ms * 1e6));
}
