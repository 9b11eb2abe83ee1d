// A worker: one poller, and a handler call for each claimed job.

import { randomUUID } from "node:crypto";

import { after, Deferred, isAborted, onAbort, race, sleep } from "./async.js";
import { now } from "./clock.js";
import type { Core } from "./core.js";
import { hasReason, isPermanent, Lost, messageOf, OutcomeUnknown } from "./errors.js";
import { observe, type Outcome } from "./hooks.js";
import { Claim, Job, JobFailed, type Encoding } from "./job.js";
import { paced } from "./pacing.js";
import { RETRY_PAUSE, type Session } from "./session.js";
import { detached, enclosing, startedBy, Tenure } from "./tenure.js";
import { onTermination } from "./termination.js";
import * as validate from "./validate.js";
import type * as wire from "./wire.js";

const NEXT_PATH = "/v1/queue/next";
const POLL_WAIT = 20_000;
const BATCH_MAX = 60;
/** Time within which the jobs of a batch must start. The rest are returned, so that other workers can run them. */
const START_WITHIN = 1000;
const DEFAULT_ATTEMPTS = 25;
const DEFAULT_GRACE = 30_000;
/** Leaves time to return the jobs before Kubernetes, by default, kills the process after 30 s. */
const DEFAULT_TERMINATION_GRACE = 25_000;
/** Time for a handler to give up after the grace period, and for its job to be returned, before `close` times out. */
const GIVE_UP_TIMEOUT = 1000;
/** The server truncates a failure reason to this many characters. */
const REASON_MAX = 1000;

/** Processes a job. Returning acknowledges the job, and throwing fails it. */
export type Handler<T> = (job: Job<T>) => unknown;

export interface WorkerOptions<T = unknown> {
  /** Maximum number of concurrent handler calls. Default: 1. */
  concurrency?: number | undefined;
  /** Attempts after which a job is dead-lettered. Default: that of the queue's policy, or 25. */
  attempts?: number | undefined;
  /** Time in milliseconds after which a job's signal aborts and the attempt fails. Default: that of the queue's policy, or none. */
  timeLimit?: number | undefined;
  /** Time in milliseconds that a stopping worker gives its handlers before it aborts their signals. Default: 30 s, or 25 s with `handleSignals`. */
  grace?: number | undefined;
  /** Stops the worker gracefully. */
  signal?: AbortSignal | undefined;
  /**
   * Stops the worker gracefully on SIGTERM and SIGINT. A second signal ends the grace period. One second after that period, the worker
   * returns the jobs of the handlers that are still running, and stops without them. Default: false.
   */
  handleSignals?: boolean | undefined;
  /** Receives the errors of handlers, lost claims and failed polls. Default: the client's logger. */
  onError?: ((error: unknown, job?: Job<T>) => unknown) | undefined;
}

/** A job that the worker has claimed. */
interface Claimed {
  message: wire.Job;
  claim: Claim;
}

interface NextResponse {
  jobs?: wire.Job[];
  policy?: { attempts?: number; time_limit_ms?: number };
}

/** Processes the jobs of a queue until it is stopped. It survives outages and session loss, and keeps the process alive. */
export class Worker<T = unknown> implements AsyncDisposable {
  readonly #core: Core;
  readonly #queue: string;
  readonly #encoding: Encoding;
  readonly #handler: Handler<T>;
  readonly #options: WorkerOptions<T>;
  readonly #stopping = new AbortController();
  readonly #graceOver = new AbortController();
  /** Aborts when the worker no longer waits for its handlers. */
  readonly #abandoned = new AbortController();
  readonly #graceTimers: (() => void)[] = [];
  readonly #running = new Set<Promise<void>>();
  /** The outcomes that are being reported. */
  readonly #settling = new Set<Promise<unknown>>();
  readonly #claims = new WeakSet<Tenure>();
  readonly #enclosing = enclosing();
  readonly #done: Promise<void>;
  #grace: number;
  #slotFreed = new Deferred();
  #policy: NextResponse["policy"];
  /** Number of jobs that can start in time, judging by the previous batch. */
  #batchMax = BATCH_MAX;
  #isTerminating = false;
  #isDone = false;

  /** @internal */
  constructor(core: Core, queue: string, encoding: Encoding, handler: Handler<T>, options: WorkerOptions<T>) {
    validate.callable(handler, "handler");
    validate.options(options, {
      concurrency: validate.integer(1),
      attempts: validate.integer(1),
      timeLimit: validate.millis(1),
      grace: validate.timeout,
      signal: validate.signal,
      handleSignals: validate.flag,
      onError: validate.callable,
    });
    core.closing.throwIfAborted();
    this.#core = core;
    this.#queue = queue;
    this.#encoding = encoding;
    this.#handler = handler;
    this.#options = { ...options };
    this.#grace = options.grace ?? (options.handleSignals ? DEFAULT_TERMINATION_GRACE : DEFAULT_GRACE);
    const stopTimeout = (): number => this.#grace + GIVE_UP_TIMEOUT;
    this.#done = core.track(() => detached(() => this.#run()), stopTimeout);
    // The error was reported, so an application that does not await `done` must not crash.
    this.#done.catch(() => undefined);
  }

  /** Resolves when the worker has stopped. Rejects if it stopped because of `Denied`, `Invalid`, `Unsupported` or a lost enclosing hold. */
  get done(): Promise<void> {
    return this.#done;
  }

  /**
   * Claims no more jobs, and waits for the handlers. After the grace period their signals abort, and the job of a handler that then
   * throws returns to the queue without counting an attempt. From a handler, only begins the stop.
   */
  async stop(options: Pick<WorkerOptions, "grace"> = {}): Promise<void> {
    validate.options(options, { grace: validate.timeout });
    this.#beginStop(options.grace);
    if (!startedBy().some((tenure) => this.#claims.has(tenure))) await this.#done.catch(() => undefined);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /** Starts the grace period. A later call can only shorten it, by passing `grace`. */
  #beginStop(grace?: number): void {
    if (this.#isDone || (this.#stopping.signal.aborted && grace === undefined)) return;
    if (!this.#stopping.signal.aborted) this.#grace = grace ?? this.#grace;
    this.#stopping.abort();
    this.#graceTimers.push(after(grace ?? this.#grace, () => this.#graceOver.abort()));
  }

  #terminate(): void {
    if (this.#isTerminating) return this.#beginStop(0);
    this.#isTerminating = true;
    this.#beginStop();
    // The process is about to be killed, which would cost each remaining job an attempt.
    onAbort([this.#graceOver.signal], () => this.#graceTimers.push(after(GIVE_UP_TIMEOUT, () => this.#abandon())));
  }

  #abandon(): void {
    this.#abandoned.abort(new Lost("CLAIM_ENDED", "the handler has outlasted the grace period, so its job is returned"));
  }

  async #run(): Promise<void> {
    const stopSignals = [this.#options.signal, this.#core.closing, ...Tenure.lossSignals(this.#enclosing)];
    const unsubscribe = onAbort(stopSignals, () => this.#beginStop());
    const restoreSignals = this.#options.handleSignals ? onTermination(() => this.#terminate()) : undefined;
    const signals = [this.#stopping.signal];
    try {
      while (!isAborted(signals)) {
        try {
          await this.#step();
        } catch (error) {
          if (error === this.#stopping.signal.reason) break;
          // The jobs of a lost session report the loss themselves.
          if (!(error instanceof Lost)) this.#report(error);
          if (isPermanent(error)) throw error;
          await sleep(RETRY_PAUSE, signals);
        }
      }
    } finally {
      unsubscribe();
      this.#beginStop();
      await Promise.all(this.#running);
      this.#isDone = true;
      restoreSignals?.();
      this.#graceTimers.forEach((cancel) => cancel());
    }
    const loss = Tenure.lossOf(this.#enclosing);
    if (loss) {
      this.#report(loss);
      throw loss;
    }
  }

  /** Waits for a free slot, or claims jobs for the free slots. */
  async #step(): Promise<void> {
    const signals = [this.#stopping.signal];
    const free = (this.#options.concurrency ?? 1) - this.#running.size;
    if (free === 0) {
      await race((this.#slotFreed = new Deferred()).promise, signals);
      return;
    }
    const session = await this.#core.sessions.current(signals, this.#core.settings.commandTimeout);
    // The first claim already depends on whether the policy limits the attempts.
    const body = { queue: this.#queue, session: session.id, client_renews: true, most: 0 };
    this.#policy ??= (await this.#core.transport.call<NextResponse>(NEXT_PATH, body, { signals })).policy ?? {};
    const claim = (message: wire.Job): Claimed => ({ message, claim: new Claim(session, this.#queue, message) });
    const batch = await session.trackPoll(this.#poll(session, Math.min(free, this.#batchMax)).then((jobs) => jobs.map(claim)));
    if (batch.length > 0) await this.#startBatch(session, batch);
  }

  /** Starts the jobs in order, and returns those that cannot start in time or before the worker stops. */
  async #startBatch(session: Session, batch: Claimed[]): Promise<void> {
    const received = now();
    const flush = (): Promise<unknown> => Promise.allSettled([session.renewed(), ...this.#settling]);
    let started = 0;
    for (const claimed of batch) {
      const start = (): boolean => {
        // The first job starts however late it is, so that a busy process makes progress.
        if (this.#stopping.signal.aborted || (started > 0 && now() - received > START_WITHIN)) return false;
        this.#start(claimed);
        return true;
      };
      if (!(await paced(start, flush))) break;
      started++;
    }
    this.#batchMax = Math.min(Math.max(Math.floor((started * START_WITHIN) / (now() - received + 1)), 1), BATCH_MAX);
    const rest = batch.slice(started);
    await this.#returnAll(
      session,
      rest.map(({ message }) => message),
    );
    for (const { claim } of rest) session.removeClaim(claim);
  }

  #start(claimed: Claimed): void {
    const running: Promise<void> = this.#process(claimed).finally(() => {
      this.#running.delete(running);
      this.#slotFreed.resolve();
    });
    this.#running.add(running);
  }

  /** Claims jobs. If the poll fails or the worker stops, returns whatever it claimed, since a claim lasts as long as the session. */
  async #poll(session: Session, most: number): Promise<wire.Job[]> {
    const requestId = randomUUID();
    const body = {
      queue: this.#queue,
      session: session.id,
      client_renews: true,
      most,
      wait_ms: POLL_WAIT,
      attempts: this.#attempts(),
      value: this.#core.settings.label,
    };
    let response: NextResponse;
    try {
      const options = { requestId, wait: POLL_WAIT, timeout: Infinity, signals: [this.#stopping.signal, session.ended] };
      response = await this.#core.transport.call(NEXT_PATH, body, options);
    } catch (error) {
      session.endIfExpired(error);
      const abandoned = await this.#deliver(session, NEXT_PATH, { ...body, abandon: true }, requestId).catch(() => undefined);
      await this.#returnAll(session, abandoned?.jobs);
      throw error;
    }
    this.#policy = response.policy ?? {};
    if (!this.#stopping.signal.aborted && session.isAlive()) return response.jobs ?? [];
    await this.#returnAll(session, response.jobs);
    return [];
  }

  async #returnAll(session: Session, jobs: wire.Job[] = []): Promise<void> {
    const bodies = jobs.map(({ id, fencing_token }) => ({ queue: this.#queue, id, fencing_token }));
    await Promise.allSettled(bodies.map((body) => this.#deliver(session, "/v1/queue/return", body)));
  }

  #attempts(): number | undefined {
    return this.#options.attempts ?? (this.#policy?.attempts ? undefined : DEFAULT_ATTEMPTS);
  }

  /** Runs the handler and commits the outcome. Never rejects. */
  async #process({ message, claim }: Claimed): Promise<void> {
    const { session } = claim;
    claim.begin(this.#options.timeLimit ?? this.#policy?.time_limit_ms ?? Infinity);
    const job = new Job<T>(message, this.#encoding, claim);
    this.#claims.add(claim);
    claim.dependOn(this.#enclosing);
    const unsubscribe = onAbort([this.#graceOver.signal], () => claim.dismiss(new Lost("CLAIM_ENDED", "the worker is stopping")));
    const { settings } = this.#core;
    const complete =
      settings.hooks.length > 0
        ? observe(settings, { kind: "job", resource: "queue", name: this.#queue, token: job.token, jobId: job.id })
        : undefined;
    let failure: { error: unknown } | undefined;
    try {
      // An earlier handler of the same batch may have blocked the event loop.
      job.check();
      const handled = session.runHandler(() => this.#core.perform(claim, () => this.#handler(job)));
      await (this.#options.handleSignals ? race(handled, [this.#abandoned.signal]) : handled);
    } catch (error) {
      if (this.#abandoned.signal.aborted) this.#report(error, job);
      failure = { error };
    }
    unsubscribe();
    const settling = this.#settle(claim, job, failure);
    this.#settling.add(settling);
    try {
      const [outcome, error] = await settling;
      complete?.(outcome, error);
    } catch (error) {
      complete?.(error instanceof Lost ? (this.#core.sessions.isClosed ? "cancelled" : "lost") : "error", error);
      this.#report(error, job);
    } finally {
      this.#settling.delete(settling);
      session.removeClaim(claim);
    }
  }

  async #settle(claim: Claim, job: Job<T>, failure: { error: unknown } | undefined): Promise<[Outcome, unknown?]> {
    const loss = claim.finish();
    const body = { queue: claim.queue, id: claim.id, fencing_token: claim.token };
    if (loss && claim.session.isAlive() && Tenure.lossOf(this.#enclosing)) {
      // The server still counts the job as claimed.
      await this.#deliver(claim.session, "/v1/queue/return", body);
      return ["lost", loss];
    }
    if (loss && loss.code !== "TIME_LIMIT") throw loss;
    const fail = async (error: unknown): Promise<void> => {
      const chosen = error instanceof JobFailed ? error : undefined;
      // The round trip through UTF-8 replaces lone surrogates, which the server would reject.
      const reason = Buffer.from(reasonFor(error).slice(0, 2 * REASON_MAX)).toString();
      const fields = { reason, attempts: chosen?.permanent ? 1 : this.#attempts(), retry_ms: chosen?.retryIn };
      await this.#deliver(claim.session, "/v1/queue/fail", { ...body, ...fields });
    };
    if (loss ?? (failure && !claim.stop.signal.aborted)) {
      const error = loss ?? failure?.error;
      this.#report(error, job);
      await fail(error);
      return [loss ? "lost" : "error", error];
    } else if (failure) {
      await this.#deliver(claim.session, "/v1/queue/return", body);
      return ["cancelled", failure.error];
    } else {
      try {
        await this.#deliver(claim.session, "/v1/queue/acknowledge", { ...body, results: claim.results });
        return ["ok"];
      } catch (error) {
        // If only the results were refused, the claim remains, and would last as long as the session.
        await fail(error).catch(() => undefined);
        throw hasReason(error, "NOT_HELD") ? new Lost("CLAIM_ENDED", error.message, { reason: error.reason }) : error;
      }
    }
  }

  /** Retries a write for as long as the session lives. */
  async #deliver(session: Session, path: string, body: object, requestId = randomUUID()): Promise<NextResponse> {
    for (;;) {
      try {
        return await this.#core.transport.call(path, body, { requestId, timeout: Infinity, signals: [session.ended] });
      } catch (error) {
        if (!(error instanceof OutcomeUnknown)) throw error;
        await sleep(RETRY_PAUSE, [session.ended]);
      }
    }
  }

  #report(error: unknown, job?: Job<T>): void {
    const subject = `queue ${validate.show(this.#queue)}${job ? `, job ${job.id}, attempt ${job.attempt}` : ""}`;
    const log = (problem: unknown): void => this.#core.settings.warn(`${subject}: ${messageOf(problem)}`);
    const { onError = log } = this.#options;
    new Promise((resolve) => resolve(onError(error, job))).catch(log);
  }
}

function reasonFor(error: unknown): string {
  return error instanceof Error && !(error instanceof JobFailed) ? `${error.name}: ${messageOf(error)}` : messageOf(error);
}
