// Jobs as handlers and operators see them.

import type { Claim } from "./claim.js";
import type { Core } from "./core.js";
import { runEffect } from "./effect.js";
import { decodePayload, encodePayload, type Encoding } from "./payload.js";
import { ProgressReporter } from "./progress.js";
import { encodeBatch, encodeJob, PUSH_RULES, type NewJob, type PushOptions } from "./push.js";
import type { Queue } from "./queue.js";
import * as validate from "./validate.js";
import type { Value } from "./values.js";
import * as wire from "./wire.js";

/** The parts of the set that a job waits for. The counts are final once the job is released. */
export interface BatchOutcome {
  total: number;
  finished: number;
  dead: number;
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
  /** Tenant, or empty. */
  readonly tenant: string;
  /** The set that the job is a part of, or empty. */
  readonly partOf: string;
  /** The set that the job waits for or has waited for, or empty. */
  readonly after: string;
  /** Only for a job that waits or has waited for a set. */
  readonly batch: BatchOutcome | undefined;
  /** Whether the job is dead, and a newer job with its key has been pushed. See `Queue.revive`. */
  readonly superseded: boolean;
  /** When the job was pushed, if its producer recorded that. For the job of a schedule, the time of its tick. */
  readonly enqueuedAt: Date | undefined;
  readonly headers: Readonly<Record<string, string>>;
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
    this.tenant = job.tenant ?? "";
    this.partOf = job.part_of ?? "";
    this.after = job.after ?? "";
    const { total = 0, finished = 0, dead = 0 } = job.batch ?? {};
    this.batch = job.batch && { total: Number(total), finished: Number(finished), dead: Number(dead) };
    this.superseded = job.superseded ?? false;
    this.enqueuedAt = wire.toDate(job.enqueued_ms);
    this.headers = job.headers ?? {};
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
  /** Name of the job's queue. */
  readonly queue: string;
  /** Fencing token of the claim. */
  readonly token: bigint;
  /**
   * Aborts with `Lost` after a loss, the time limit, a stopping worker's grace period or the
   * handler's end. Throw to give up.
   */
  declare readonly signal: AbortSignal;
  /** Attempts after which the job is dead-lettered: its own limit, or else that of the worker or the queue's policy. `Infinity` if unlimited. */
  readonly maxAttempts: number;
  readonly #core: Core;
  readonly #claim: Claim;
  readonly #encoding: Encoding;
  #progress: ProgressReporter | undefined;

  /** @internal */
  constructor(core: Core, job: wire.Job, encoding: Encoding, claim: Claim) {
    super(job, encoding);
    this.queue = claim.queue;
    this.token = claim.token;
    // An own property, so that a copy of the job has the signal too. Middleware in plain JavaScript may assign it.
    Object.defineProperty(this, "signal", {
      get: () => claim.signal,
      set: (value: AbortSignal) => Object.defineProperty(this, "signal", { value, writable: true }),
      enumerable: true,
      configurable: true,
    });
    this.maxAttempts = job.max_attempts || Infinity;
    this.#core = core;
    this.#claim = claim;
    this.#encoding = encoding;
  }

  /** Milliseconds until the claim is lost unless a renewal succeeds, capped by the time limit. 0 once `signal` has aborted. */
  get timeLeft(): number {
    return this.#claim.dismissal ? 0 : this.#claim.timeLeft;
  }

  /** Throws `Lost` if the handler should stop. Reads the clock. */
  check(): void {
    const loss = this.#claim.loss() ?? this.#claim.dismissal;
    if (loss) throw loss;
  }

  /** Runs a write to an external resource and reports it to `baton-chaos app`, like `Hold.effect`. */
  effect<Result>(name: string, write: () => Result | PromiseLike<Result>): Promise<Result> {
    return runEffect(this.#core.settings, { effect: name, token: this.token, job: this.id }, write);
  }

  /** Sets a key atomically with the acknowledgement. Nothing is written if the job fails or its claim is lost. */
  setResult(key: string, value: Value): void {
    validate.nonEmpty(key, "key");
    validate.content(value, "value");
    this.#claim.effects.results.push({ key, ...wire.toContent(value) });
  }

  /**
   * Sets the output that `Queue.wait` returns, in the queue's encoding. Throws `Invalid` above 64 KiB, and `Lost` after the handler
   * has returned. The output is kept only if the queue's policy has a `completedRetention`.
   */
  setOutput(value: unknown): void {
    this.#claim.amend().setOutput(encodePayload(value, this.#encoding, "output"));
  }

  /** Publishes the job's progress for `Queue.job`. Never throws: the latest value is written in the background, at most once a second. */
  reportProgress(percent: number, message = ""): void {
    (this.#progress ??= new ProgressReporter(this.#core.transport, this.#claim)).report(percent, message);
  }

  /**
   * Adds a follow-up: a job that is pushed atomically with the acknowledgement, and thus exactly once. If the server refuses it, the
   * attempt fails. No capacity or quota refuses a follow-up: the server slows this job's queue
   * instead.
   *
   * A follow-up inherits the headers `traceparent`, `tracestate` and `baggage` unless it has its own. A queue that is given by
   * name gets JSON, except that the job's own queue keeps its encoding.
   *
   * Does no IO. Throws `Invalid` beyond 1000 follow-ups or 1 MiB in total, and `Lost` after the handler has returned.
   */
  thenPush<Target extends Queue<unknown> | string>(
    queue: Target,
    payload: Target extends Queue<infer Payload> ? Payload : unknown,
    options: PushOptions = {},
  ): void {
    const target = this.#target(queue);
    validate.options(options, PUSH_RULES);
    const job = encodeJob(target, { ...options, payload }, this.#core.settings.pushMiddleware);
    this.#claim.amend().addFollowUps(target.name, [job], this.headers);
  }

  /**
   * Like `Queue.pushBatch`, but adds the jobs as follow-ups, and returns the name of their set. The
   * rules and limits of `thenPush` apply. A call that throws adds no follow-up.
   */
  thenPushBatch<Target extends Queue<unknown> | string>(
    queue: Target,
    parts: readonly NewJob<Target extends Queue<infer Payload> ? Payload : unknown>[],
    then: readonly NewJob<Target extends Queue<infer Payload> ? Payload : unknown>[],
  ): string {
    const target = this.#target(queue);
    const { set, jobs } = encodeBatch(target, parts, then, this.#core.settings.pushMiddleware);
    this.#claim.amend().addFollowUps(target.name, jobs, this.headers);
    return set;
  }

  #target(queue: Queue<unknown> | string): { name: string; encoding: Encoding } {
    const target: { name: string; encoding: Encoding } =
      typeof queue === "string" ? { name: queue, encoding: queue === this.queue ? this.#encoding : "json" } : queue;
    validate.rule("a Queue or its name", () => validate.isObject(target) && "encoding" in target)(queue, "queue");
    validate.nonEmpty(target.name, "queue name");
    return target;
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
      retryIn: validate.duration,
      cause: () => undefined,
    });
    super(message, options);
    this.permanent = options.permanent ?? false;
    this.retryIn = options.retryIn;
  }
}

/** Thrown by a handler to run its job again after a delay, without using an attempt. */
export class Postpone extends Error {
  override readonly name = "Postpone";
  /** In milliseconds. */
  readonly delay: number;

  constructor(delay: number) {
    validate.duration(delay, "delay");
    super(`the job is postponed by ${delay} ms`);
    this.delay = delay;
  }
}
