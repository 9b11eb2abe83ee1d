// One attempt at a job: from its claim to the delivery of its outcome.

import { after, isAborted, onAbort, race, TIMED_OUT, type Cleanup } from "./async.js";
import { Claim } from "./claim.js";
import { now } from "./clock.js";
import type { Core } from "./core.js";
import { Closed, describeError, hasReason, Lost, messageOf, OutcomeUnknown, printable } from "./errors.js";
import { observe, type Outcome } from "./hooks.js";
import { Job, JobFailed, Postpone } from "./job.js";
import type { Encoding } from "./payload.js";
import type { Session } from "./session.js";
import type { Tenure } from "./tenure.js";
import { checkResult } from "./unfinished.js";
import { show } from "./validate.js";
import * as wire from "./wire.js";

/** Time within which a claimed job must start. The server enforces a time limit 2 s late, but counts from the claim. */
export const START_WITHIN = 1000;
/** Timeout of the check for an extended time limit, and the least time left that counts as an extension. */
const EXTENSION_TIMEOUT = 1000;
/** The server stores less. This limit only keeps the request small. */
const STACK_TRACE_MAX = 16_000;
/** A getter can produce causes without end. */
const CAUSES_MAX = 100;
/** Time that a handler has to return after its time limit or the cancellation of its job. */
const HUNG_AFTER = 2000;

/** @internal The parts of a worker that its attempts use. */
export interface Host {
  core: Core;
  enclosing: readonly Tenure[];
  enclosingLoss: () => Lost | undefined;
  stopping: AbortSignal;
  graceOver: AbortSignal;
  /** Aborts when the worker no longer waits for its handlers. */
  abandoned: AbortSignal;
  /** Aborts when the worker no longer waits for its hung handlers. */
  dropsHung: AbortSignal;
  /** The worker's option `attempts`. */
  attempts: number | undefined;
  /** Frees the slot of an attempt whose handler is hung. */
  addHung(attempt: Attempt): void;
  /** Retries a write until the server decides it, one of `signals` aborts, or the worker has stopped. */
  deliver(path: string, body: object, signals?: AbortSignal[]): Promise<unknown>;
  /** Acknowledges a job together with the worker's next claim. Resolves with false if the attempt must send it separately. */
  acknowledgeWithClaim(attempt: Attempt): Promise<boolean>;
  /** Passes an error to `onError`, or else to `log`. */
  report(error: unknown, job: Job<unknown>, log?: (message: string) => void): void;
}

/** @internal One queue of a worker. */
export interface Source {
  queue: string;
  encoding: Encoding;
  handler: (job: Job<unknown>) => unknown;
}

/** How the handler's part of an attempt has ended. */
type Ending = { kind: "returned" } | { kind: "threw" | "overdue"; error: unknown };

/** @internal */
export class Attempt {
  readonly claim: Claim;
  /** Whether the job is suspected of crashing its workers. */
  readonly isIsolated: boolean;
  /** Resolves when the outcome has been reported, or no longer counts. The handler may still run. */
  readonly settled: PromiseWithResolvers<void> = Promise.withResolvers();
  /** Whether the outcome is being reported. */
  isSettling = false;
  readonly #host: Host;
  readonly #source: Source;
  readonly #message: wire.Job;
  readonly #job: Job<unknown>;
  /** When the server started to count the time limit, or a little later. */
  #began = now();
  #isHandling = false;
  /** Resolves when the handler ends or is hung. */
  readonly #ending = Promise.withResolvers<Ending>();
  #cancelHangTimer: Cleanup | undefined;

  constructor(host: Host, session: Session, source: Source, message: wire.Job) {
    this.claim = new Claim(session, source.queue, message);
    this.isIsolated = message.isolated ?? false;
    this.#host = host;
    this.#source = source;
    this.#message = message;
    this.#job = new Job(host.core, message, source.encoding, this.claim);
  }

  /** Whether waiting to start has used up half of the time that the server allows. */
  get isStale(): boolean {
    return this.#lateness() > this.#limit / 2;
  }

  /** Waits for the worker's other jobs, oldest first, and starts a suspect's attempt. Returns false if the job must not run. */
  async isolate(others: Iterable<Attempt>): Promise<boolean> {
    const signals = [this.#host.stopping, this.claim.signal];
    try {
      for (const other of [...others]) {
        const limit = this.#message.exclusive || other.#message.exclusive ? Infinity : this.#isolationLeft(other);
        if ((await race(other.settled.promise, signals, limit)) === TIMED_OUT) break;
      }
      if (isAborted(signals)) return false;
      await this.#host.deliver("/v1/queue/start", this.claim.address, signals);
      this.#began = now();
      return true;
    } catch (error) {
      if (!isAborted(signals)) this.#report(error);
      return false;
    }
  }

  /** Waits until a started suspect has ended, or one of the worker's jobs, oldest first, has run for the isolation time. */
  async waitOutIsolation(running: Iterable<Attempt>): Promise<void> {
    for (const each of [...running]) {
      const settled = Promise.race([this.settled.promise, each.settled.promise]);
      if ((await race(settled, [this.#host.stopping], this.#isolationLeft(each))) === TIMED_OUT) break;
    }
  }

  #isolationLeft(running: Attempt): number {
    return running.#began + (this.#message.isolation_ms || Infinity) - now();
  }

  /** Returns a job whose handler has not started. Never rejects. */
  async giveBack(): Promise<void> {
    await this.#send("return").catch(() => undefined);
    this.claim.session.removeClaim(this.claim);
  }

  /** Runs the handler and reports the outcome. Resolves once the worker need not wait for either. Never rejects. */
  async run(): Promise<void> {
    const { claim } = this;
    const { core, enclosing, graceOver, dropsHung } = this.#host;
    const { settings } = core;
    if (this.#limit < Infinity) this.#setLimit(this.#limit - this.#lateness());
    claim.dependOn(enclosing);
    const unsubscribe = onAbort([graceOver], () => claim.dismiss(new Lost("CLAIM_ENDED", "the worker is stopping")));
    const complete =
      settings.hooks.length > 0
        ? observe(settings, { kind: "job", resource: "queue", name: claim.queue, token: claim.token, jobId: claim.id })
        : undefined;
    claim.onRemoved = () => this.#watchForHang();
    const handled = this.#handle().then(this.#ending.resolve);
    const ending = await this.#supervise(this.#ending.promise);
    unsubscribe();
    this.isSettling = true;
    try {
      const [outcome, error] = await this.#settle(ending);
      complete?.(outcome, error);
    } catch (error) {
      complete?.(error instanceof Lost ? (core.sessions.isClosed ? "cancelled" : "lost") : "error", error);
      this.#report(error);
    }
    this.isSettling = false;
    this.settled.resolve();
    if (this.#isHandling && this.#cancelHangTimer) {
      await race(this.#ending.promise, [graceOver])
        .then(() => race(handled, [graceOver, dropsHung]))
        .catch(() => core.giveUp(claim));
    }
    this.#cancelHangTimer?.();
    // A session that is presumed lost is closed once it has no claims.
    claim.session.removeClaim(claim);
  }

  /** Frees the slot of a handler whose outcome no longer counts, unless the handler returns in time. */
  #watchForHang(): void {
    this.#cancelHangTimer ??= after(HUNG_AFTER, () => {
      if (!this.#isHandling) return;
      const { core } = this.#host;
      core.settings.warn(`the handler of ${this.claim.description} is hung, and no longer counts towards the concurrency`);
      this.#ending.resolve({ kind: "threw", error: this.claim.dismissal });
      this.settled.resolve();
      this.#host.addHung(this);
    });
  }

  /** The server resolves the limit from those of the job, the worker and the policy. */
  get #limit(): number {
    return this.#message.time_limit_ms || Infinity;
  }

  /** Returns the time by which a late start shortens the limit, so that the handler is signalled before the job is redelivered. */
  #lateness(): number {
    return Math.max(now() - this.#began - START_WITHIN, 0);
  }

  #setLimit(ms: number): void {
    this.claim.setLimit(ms, EXTENSION_TIMEOUT, () => this.#overdue());
  }

  #overdue(): Lost {
    return new Lost("TIME_LIMIT", `job ${this.claim.id} exceeded its time limit of ${this.#limit} ms`);
  }

  /** Never rejects. */
  async #handle(): Promise<Ending> {
    const { claim } = this;
    this.#isHandling = true;
    try {
      // An earlier handler of the same batch may have blocked the event loop.
      this.#job.check();
      checkResult(await claim.session.runHandler(() => this.#host.core.perform(claim, () => this.#source.handler(this.#job))));
      return { kind: "returned" };
    } catch (error) {
      return { kind: "threw", error: inspectable(error) };
    } finally {
      this.#isHandling = false;
    }
  }

  /** Waits until the handler ends, exceeds its time limit or is abandoned. */
  async #supervise(handled: Promise<Ending>): Promise<Ending> {
    const { claim } = this;
    for (;;) {
      let ending: Ending | typeof TIMED_OUT;
      try {
        ending = await race(handled, [this.#host.abandoned], claim.untilLimit);
      } catch (error) {
        this.#host.report(error, this.#job);
        return { kind: "threw", error };
      }
      if (claim.untilLimit <= 0 && !(await this.#adoptExtension())) {
        const error = this.#overdue();
        claim.lose(error);
        this.#watchForHang();
        return { kind: "overdue", error };
      }
      if (ending !== TIMED_OUT) return ending;
    }
  }

  /** Adopts a time limit that an operator has extended. Returns whether there is one. */
  async #adoptExtension(): Promise<boolean> {
    const { claim } = this;
    if (claim.dismissal?.code === "TIME_LIMIT") return false;
    const [asked, body] = [now(), { queue: claim.queue, id: claim.id }];
    const info = await this.#host.core.transport
      .call<wire.JobInfo>("/v1/queue/job", body, { timeout: EXTENSION_TIMEOUT })
      .catch(() => undefined);
    const left = Number(info?.time_left_ms ?? 0);
    if (wire.int64(info?.job?.fencing_token) !== claim.token || left <= EXTENSION_TIMEOUT) return false;
    this.#setLimit(asked + left - now());
    return true;
  }

  /** Reports the outcome to the server. Rejects with the loss, or with the error if the server did not accept the outcome. */
  async #settle(ending: Ending): Promise<[Outcome, unknown?]> {
    const { claim } = this;
    const loss = claim.finish();
    const enclosingLoss = this.#host.enclosingLoss();
    if (enclosingLoss) {
      // The server fences an acknowledgement against the claim, but not against the holds that enclose the worker.
      await this.#send("return").catch(() => undefined);
      return ["lost", enclosingLoss];
    }
    if (ending.kind === "returned") return this.#acknowledge(loss);
    const { error } = ending;
    if (ending.kind === "overdue") return this.#timeOut(error);
    if (loss) {
      await this.#send("return").catch(() => undefined);
      throw loss;
    }
    if (error instanceof Postpone) return this.#postpone(error.delay);
    if (claim.dismissal) {
      await this.#send("return");
      return ["cancelled", error];
    }
    this.#host.report(error, this.#job);
    try {
      await this.#fail(error, stackTraceOf(error));
    } catch (refusal) {
      if (!(refusal instanceof Lost)) await this.#failRefused(refusal);
      throw refusal;
    }
    return ["error", error];
  }

  async #timeOut(error: unknown): Promise<[Outcome, unknown]> {
    this.#host.core.settings.warn(`queue ${show(this.claim.queue)}: ${messageOf(error)}`);
    this.#host.report(error, this.#job, () => undefined);
    await this.#fail(error);
    return ["lost", error];
  }

  /** The server decides, even after a loss: the session's deadline can pass while the claim is still valid. */
  async #acknowledge(loss: Lost | undefined): Promise<[Outcome, unknown?]> {
    // The server can refuse effects, which would fail the other acknowledgements of the same call.
    if (!loss && this.claim.effects.isEmpty && (await this.#host.acknowledgeWithClaim(this))) return ["ok"];
    try {
      await this.#send("acknowledge", this.claim.effects.toFields());
      return ["ok"];
    } catch (error) {
      await this.#failRefused(error);
      throw loss && (error instanceof Lost || error instanceof Closed) ? loss : error;
    }
  }

  async #postpone(delay: number): Promise<[Outcome]> {
    try {
      // Without a delay, the job would keep its position and run again at once.
      await this.#send("return", { delay_ms: Math.max(delay, 1) });
      return ["postponed"];
    } catch (error) {
      await this.#failRefused(error);
      throw error;
    }
  }

  /** If the server has refused only the effects of an outcome, the claim remains, and would last as long as the session. */
  async #failRefused(error: unknown): Promise<void> {
    if (!(error instanceof OutcomeUnknown)) await this.#fail(error).catch(() => undefined);
  }

  #fail(error: unknown, stackTrace?: string): Promise<void> {
    const chosen = error instanceof JobFailed ? error : undefined;
    return this.#send("fail", {
      reason: wire.displayText(chosen ? messageOf(chosen) : describeError(error)),
      // A worker's limit of 1 would dead-letter the job in spite of its own limit.
      attempts: chosen?.permanent ? 1 : this.#host.attempts && this.#message.max_attempts,
      retry_ms: chosen?.retryIn,
      stack_trace: stackTrace,
    });
  }

  async #send(verb: "acknowledge" | "fail" | "return", fields: object = {}): Promise<void> {
    try {
      await this.#host.deliver(`/v1/queue/${verb}`, { ...this.claim.address, ...fields });
    } catch (error) {
      throw hasReason(error, "NOT_HELD") ? new Lost("CLAIM_ENDED", error.message, { reason: error.reason }) : error;
    }
  }

  /** A claim that an operator or the server has ended is not a fault of the worker. */
  #report(error: unknown): void {
    const isGone = error instanceof Lost && ["JOB_REMOVED", "CLAIM_ENDED", "RELEASED"].includes(error.code);
    this.#host.report(error, this.#job, isGone ? this.#host.core.settings.info : undefined);
  }
}

/** Returns a thrown value, or a substitute if even `instanceof` throws for it, as for a revoked proxy. */
function inspectable(error: unknown): unknown {
  try {
    // No thrown value is an `Attempt`, so this visits all of its prototypes.
    return error instanceof Attempt ? undefined : error;
  } catch {
    return new Error("the handler threw a value that cannot be inspected");
  }
}

/** Returns the stack of an error, followed by those of its causes. Never throws. */
function stackTraceOf(error: unknown): string {
  const trace = printable(() => {
    const chain = new Set<Error>();
    for (let next = error; next instanceof Error && !chain.has(next) && chain.size < CAUSES_MAX; next = next.cause) chain.add(next);
    return [...chain].map((each) => printable(() => each.stack ?? describeError(each))).join("\nCaused by: ");
  });
  return wire.displayText(trace, STACK_TRACE_MAX);
}
