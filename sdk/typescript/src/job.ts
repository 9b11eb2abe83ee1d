// Jobs as handlers and operators see them.

import type { Terms } from "./attempt.js";
import type { Claim } from "./claim.js";
import { Invalid, messageOf } from "./errors.js";
import type { Value } from "./kv.js";
import * as validate from "./validate.js";
import * as wire from "./wire.js";

/** How a queue converts payloads: any JSON value, a string, or a `Uint8Array`. */
export type Encoding = "json" | "text" | "bytes";

/** @internal */
export function encodePayload(payload: unknown, encoding: Encoding): wire.Content {
  if (encoding === "json") return { text: toJson(payload) };
  (encoding === "text" ? validate.text : validate.content)(payload, "payload");
  return wire.toContent(payload as Value);
}

/** @internal */
export function decodePayload(bytes: Uint8Array, encoding: Encoding, owner: string): unknown {
  if (encoding === "bytes") return bytes;
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    return encoding === "json" ? JSON.parse(text) : text;
  } catch (cause) {
    throw new Invalid(`the payload of ${owner} does not have the encoding "${encoding}": ${messageOf(cause)}`, { cause });
  }
}

function toJson(payload: unknown): string {
  try {
    if (payload instanceof Uint8Array) throw new Error('use the encoding "bytes" for binary data');
    const json = JSON.stringify(payload) as string | undefined;
    if (json === undefined) throw new Error("must be a JSON value");
    return json;
  } catch (cause) {
    throw new Invalid(`invalid payload ${validate.show(payload)}: ${messageOf(cause)}`, { cause });
  }
}

/** A job in any state. */
export class JobInfo<T> {
  readonly id: string;
  /** Number of this attempt, starting at 1. For a dead job, the number of attempts made. */
  readonly attempt: number;
  /** Reason for the last failure, or empty. */
  readonly lastError: string;
  /** Ordering group, or empty. */
  readonly group: string;
  /** Deduplication key, or empty. */
  readonly key: string;
  /** When the job was pushed, if its producer recorded that. */
  readonly enqueuedAt: Date | undefined;
  /** The payload as it is stored. */
  readonly bytes: Uint8Array;
  readonly #encoding: Encoding;
  #decoded: { payload: T } | undefined;

  /** @internal */
  constructor(job: wire.Job, encoding: Encoding) {
    this.id = job.id ?? "";
    this.attempt = job.attempt ?? 0;
    this.lastError = job.last_error ?? "";
    this.group = job.group ?? "";
    this.key = job.key ?? "";
    this.enqueuedAt = wire.toDate(job.enqueued_ms);
    this.bytes = wire.fromContent(job);
    this.#encoding = encoding;
  }

  /** The decoded payload. Throws `Invalid` if it does not match the queue's encoding. */
  get payload(): T {
    return (this.#decoded ??= { payload: decodePayload(this.bytes, this.#encoding, `job ${this.id}`) as T }).payload;
  }
}

/** A claimed job. Delivery is at least once. */
export class Job<T> extends JobInfo<T> {
  /** Fencing token of the claim. */
  readonly token: bigint;
  /** Aborts with `Lost` after a loss, the time limit, or a stopping worker's grace period. Throw to give up. */
  readonly signal: AbortSignal;
  /** Attempts after which the job is dead-lettered: its own limit, or else that of the worker or the queue's policy. */
  readonly maxAttempts: number;
  readonly #claim: Claim;

  /** @internal */
  constructor(job: wire.Job, encoding: Encoding, claim: Claim, terms: Terms) {
    super(job, encoding);
    this.token = claim.token;
    this.signal = claim.stop.signal;
    this.maxAttempts = job.max_attempts || terms.maxAttempts;
    this.#claim = claim;
  }

  /** Milliseconds until the claim is lost unless a renewal succeeds, capped by the time limit. 0 once `signal` has aborted. */
  get timeLeft(): number {
    return this.signal.aborted ? 0 : this.#claim.timeLeft;
  }

  /** Throws `Lost` if the handler should stop. Reads the clock. */
  check(): void {
    const loss = this.#claim.loss();
    if (loss) throw loss;
    this.signal.throwIfAborted();
  }

  /** Sets a key atomically with the acknowledgement. Nothing is written if the job fails or its claim is lost. */
  setResult(key: string, value: Value): void {
    validate.nonEmpty(key, "key");
    validate.content(value, "value");
    this.#claim.results.push({ key, ...wire.toContent(value) });
  }
}

export interface JobFailedOptions {
  /** Moves the job to the dead-letter queue without another attempt. */
  permanent?: boolean | undefined;
  /** Delay before the next attempt in milliseconds, instead of the queue's backoff. */
  retryIn?: number | undefined;
  cause?: unknown;
}

/** Thrown by a handler to choose how its job fails. Any other error retries the job after the queue's backoff. */
export class JobFailed extends Error {
  override readonly name = "JobFailed";
  readonly permanent: boolean;
  readonly retryIn: number | undefined;

  constructor(message: string, options: JobFailedOptions = {}) {
    validate.options(options, {
      permanent: validate.flag,
      retryIn: validate.millis(0, Number.MAX_SAFE_INTEGER),
      cause: () => undefined,
    });
    super(message, options);
    this.permanent = options.permanent ?? false;
    this.retryIn = options.retryIn;
  }
}
