// Limits the short calls in flight, and combines those to one path into batches. A batch is one attempt of each of its calls.

import { setImmediate } from "node:timers";

import type { Call, Outcome } from "./call.js";
import { Failure, refusalIn, type Refusal } from "./exchange.js";
import { isObject } from "./validate.js";

/** The paths that also serve batches. */
export const BATCHED_PATHS = [
  "/v1/counter",
  "/v1/queue/acknowledge",
  "/v1/queue/fail",
  "/v1/queue/push",
  "/v1/queue/return",
  "/v1/session/acquire",
];
/** The HTTP statuses with which a proxy refuses a batch, although it may accept its calls. */
const BATCH_REFUSALS = [400, 401, 403, 404, 405, 413, 501];
/** A longer request is sent alone. This keeps a batch below nginx's default limit of 1 MiB, even at three bytes per character. */
export const BATCHED_LENGTH_MAX = 4096;
/** Smaller than the server's limit, so that the client prepares one batch of a burst while the server commits another. */
export const CALLS_MAX = 64;
/** Maximum number of requests in flight for one batched path. */
export const REQUESTS_MAX = 4;

/** A call's position in a `Batcher`. */
export interface Entry {
  readonly call: Call;
  readonly outcome: PromiseWithResolvers<Outcome>;
  state: "queued" | "alone" | "batched";
  /** Ends the call's batch if all of its other calls have given up too. */
  leave?: () => unknown;
}

/** Returns one outcome per call, and never rejects. `abandoned` aborts once all calls of a batch have given up. */
type Send = (calls: Call[], abandoned: AbortSignal | undefined) => Promise<Outcome[]>;

/** Sends a call at once if no other is in flight. Otherwise combines the calls of one turn of the event loop, and any backlog. */
export class Batcher {
  readonly #queue = new Set<Entry>();
  #requests = 0;
  #isScheduled = false;

  /** With a `callsMax` of 1, the batcher is a plain pool of `requestsMax` slots. */
  constructor(
    private readonly send: Send,
    private readonly requestsMax: number,
    private readonly callsMax: number,
  ) {}

  add(call: Call): Entry {
    const entry: Entry = { call, outcome: Promise.withResolvers(), state: "queued" };
    this.#queue.add(entry);
    if (this.callsMax === 1 || (this.#requests === 0 && this.#queue.size === 1)) this.#flush();
    else this.#schedule();
    return entry;
  }

  /** Gives a call up. Keeps it from being sent, unless it has been. */
  withdraw(entry: Entry): void {
    this.#queue.delete(entry);
    entry.leave?.();
  }

  #schedule(): void {
    if (this.#isScheduled || this.#queue.size === 0) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      this.#flush();
    });
  }

  #flush(): void {
    while (this.#queue.size > 0 && this.#requests < this.requestsMax) {
      const entries = this.#queue.values().take(this.callsMax).toArray();
      const abandoned = entries.length > 1 ? new AbortController() : undefined;
      let remaining = entries.length;
      for (const entry of entries) {
        this.#queue.delete(entry);
        entry.state = abandoned ? "batched" : "alone";
        entry.leave = () => --remaining === 0 && abandoned?.abort();
      }
      this.#requests++;
      const calls = entries.map(({ call }) => call);
      void this.send(calls, abandoned?.signal).then((outcomes) => {
        this.#requests--;
        outcomes.forEach((outcome, index) => entries[index]?.outcome.resolve(outcome));
        this.#schedule();
      });
    }
  }
}

/** Returns the body of a batch. Each call's body is already JSON. */
export function encodeBatch(calls: readonly Call[]): string {
  const encoded = calls.map(({ body, options }) => `{"request_id":${JSON.stringify(options.requestId ?? "")},"request":${body}}`);
  return `{"calls":[${encoded.join(",")}]}`;
}

export function isRefusedBatch({ path }: Call, { attempt }: Outcome): boolean {
  return BATCHED_PATHS.some((each) => path === `${each}/batch`) && BATCH_REFUSALS.includes(attempt?.exchange.status ?? 0);
}

/** Returns one call's part of the response to a batch. */
export function resultAt({ results }: { results?: unknown }, index: number): { response: object } | { error: Refusal | Failure } {
  const item: unknown = Array.isArray(results) ? results[index] : undefined;
  const fields = isObject(item) ? item : {};
  if (isObject(fields.result)) return { response: fields.result };
  return { error: refusalIn(fields) ?? new Failure("broken", true, "the response to a batch lacks a result") };
}
