// Combines concurrent calls to one path into batches. A batch is one attempt of each of its calls, which retry on their own.

import { setImmediate } from "node:timers";

import { Failure, refusalIn, type Refusal } from "./endpoint.js";
import { isObject } from "./validate.js";

/** The paths that also serve batches. */
export const BATCHED_PATHS = [
  "/v1/counter",
  "/v1/queue/acknowledge",
  "/v1/queue/fail",
  "/v1/queue/push",
  "/v1/queue/return",
  "/v1/session/acquire",
  "/v1/session/release",
];
/** The HTTP statuses with which a proxy refuses a batch, although it may accept its calls. */
export const BATCH_REFUSALS = [400, 401, 403, 404, 405, 413, 501];
/** A longer request is sent alone. This keeps a batch below nginx's default limit of 1 MiB, even at three bytes per character. */
export const BATCHED_LENGTH_MAX = 4096;
/** Smaller than the server's limit, so that the client prepares one batch of a burst while the server commits another. */
export const CALLS_MAX = 64;
/** Maximum number of requests in flight for one path. */
const REQUESTS_MAX = 4;

/** A call's position in a `Batcher`. */
export interface Entry<Call, Outcome> {
  readonly call: Call;
  readonly outcome: PromiseWithResolvers<Outcome>;
  state: "queued" | "alone" | "batched";
}

/** Sends a call at once if no other is in flight. Otherwise combines the calls of one turn of the event loop, and any backlog. */
export class Batcher<Call, Outcome> {
  readonly #queue = new Set<Entry<Call, Outcome>>();
  readonly #send: (calls: Call[]) => Promise<Outcome[]>;
  #requests = 0;
  #isScheduled = false;

  /** `send` returns one outcome per call, and never rejects. */
  constructor(send: (calls: Call[]) => Promise<Outcome[]>) {
    this.#send = send;
  }

  add(call: Call): Entry<Call, Outcome> {
    const entry: Entry<Call, Outcome> = { call, outcome: Promise.withResolvers(), state: "queued" };
    this.#queue.add(entry);
    if (this.#requests === 0 && this.#queue.size === 1) this.#flush();
    else this.#schedule();
    return entry;
  }

  /** Keeps a call from being sent, unless it has been. */
  withdraw(entry: Entry<Call, Outcome>): void {
    this.#queue.delete(entry);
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
    while (this.#queue.size > 0 && this.#requests < REQUESTS_MAX) {
      const entries: Entry<Call, Outcome>[] = [];
      const state = this.#queue.size === 1 ? "alone" : "batched";
      for (const entry of this.#queue) {
        this.#queue.delete(entry);
        entry.state = state;
        if (entries.push(entry) === CALLS_MAX) break;
      }
      this.#requests++;
      void this.#send(entries.map(({ call }) => call)).then((outcomes) => {
        this.#requests--;
        outcomes.forEach((outcome, index) => entries[index]?.outcome.resolve(outcome));
        this.#schedule();
      });
    }
  }
}

/** Returns the body of a batch. Each call's body is already JSON. */
export function encodeBatch(calls: readonly { body: string; options: { requestId?: string } }[]): string {
  const encoded = calls.map(({ body, options }) => `{"request_id":${JSON.stringify(options.requestId ?? "")},"request":${body}}`);
  return `{"calls":[${encoded.join(",")}]}`;
}

/** Returns one call's part of the response to a batch. */
export function resultAt({ results }: { results?: unknown }, index: number): { response: object } | { error: Refusal | Failure } {
  const item: unknown = Array.isArray(results) ? results[index] : undefined;
  const fields = isObject(item) ? item : {};
  if (isObject(fields.result)) return { response: fields.result };
  return { error: refusalIn(fields) ?? new Failure("broken", true, "the response to a batch lacks a result") };
}
