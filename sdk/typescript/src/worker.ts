// A worker: one poller, and a handler call for each claimed job.

import { randomUUID } from "node:crypto";

import { after, isAborted, onAbort, race, sleep, throwIfAborted, type Signals } from "./async.js";
import { Attempt, START_WITHIN, type Host, type Source } from "./attempt.js";
import { backoff, HEDGE_DELAY_MAX, type CallOptions } from "./call.js";
import { now } from "./clock.js";
import type { Core } from "./core.js";
import { Busy, Closed, Invalid, isPermanent, isTransient, Lost, messageOf, OutcomeUnknown, Unavailable } from "./errors.js";
import type { Job } from "./job.js";
import { Outbox } from "./outbox.js";
import { paced } from "./pacing.js";
import { Retries } from "./retries.js";
import { RETRY_PAUSE, type Session } from "./session.js";
import { detached, enclosing, startedBy, Tenure } from "./tenure.js";
import { onTermination } from "./termination.js";
import { POLL_WAIT } from "./transport.js";
import { checkResult, runsWhenCalled } from "./unfinished.js";
import * as validate from "./validate.js";
import type * as wire from "./wire.js";

const NEXT_PATH = "/v1/queue/next";
const BATCH_MAX = 60;
/** If starting a batch takes longer than this, its acknowledgements do not wait for the next claim. */
const OUTBOX_DELAY_MAX = 20;
/** Minimum size of a batch and of the claim that overlaps its start. Smaller claims are not worth a commit of their own. */
const OVERLAP_MIN = BATCH_MAX / 2;
/** If starting a batch takes longer than this, claims do not overlap it: a response could wait unread while its time limits run. */
const OVERLAP_DELAY_MAX = 250;
/** A worker tolerates this many hung handlers, or one for each slot if that is more. */
const HUNG_MAX = 32;
const DEFAULT_GRACE = 30_000;
/** Leaves time to return the jobs before Kubernetes, by default, kills the process after 30 s. */
const DEFAULT_TERMINATION_GRACE = 25_000;
/** Time for a handler to give up after the grace period, and for its job to be returned, before `close` times out. */
const GIVE_UP_TIMEOUT = 1000;
/** Time for delivering an outcome after the grace period, which allows for one failover. */
const LAST_DELIVERY_TIMEOUT = 2 * HEDGE_DELAY_MAX;

/**
 * Processes a job. Returning acknowledges the job, and throwing fails it, as does returning a
 * generator or an unfinished stream. A generator function or a `done` parameter is `Invalid`.
 */
export type Handler<T> = (job: Job<T>) => unknown;

/** Wraps a handler. It must await or return `next()`, and its own result decides the job's outcome. */
export type Middleware<T = unknown> = (job: Job<T>, next: () => Promise<unknown>) => unknown;

export interface RouteOptions {
  /** Share of the claims, relative to the worker's other queues that have jobs. Default: 1. */
  weight?: number | undefined;
}

/** A queue with its handler, for `Client.workQueues`. `Queue.route` creates it. */
export class Route {
  /** Name of the queue. */
  readonly queue: string;
  readonly weight: number;
  /** @internal */
  readonly source: Source;

  /** @internal */
  constructor(source: Source, options: RouteOptions) {
    runsWhenCalled(1)(source.handler, "handler");
    validate.options(options, { weight: validate.integer(1) });
    this.queue = source.queue;
    this.weight = options.weight ?? 1;
    this.source = source;
  }
}

export interface WorkerOptions<T = unknown> {
  /** Maximum number of concurrent handler calls, apart from hung ones. Default: 1. */
  concurrency?: number | undefined;
  /** Attempts after which a job is dead-lettered. Default: that of the queue's policy. */
  attempts?: number | undefined;
  /** Time in milliseconds after which a job's signal aborts and the attempt fails, even if the handler goes on. Default: that of the queue's policy, or none. */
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
  /** Wraps each handler call. The first middleware is the outermost. */
  middleware?: readonly Middleware<T>[] | undefined;
  /** Receives the errors of handlers, lost claims and failed polls. Default: the client's logger. */
  onError?: ((error: unknown, job?: Job<T>) => unknown) | undefined;
}

interface NextResponse {
  jobs?: wire.Job[];
  lost?: string[];
}

/**
 * Processes the jobs of one or more queues until it is stopped. It retries after errors, and keeps
 * the process alive.
 */
export class Worker<T = unknown> implements AsyncDisposable {
  readonly #core: Core;
  readonly #host: Host;
  readonly #sources = new Map<string, Source>();
  readonly #weights: { queue: string; weight: number }[];
  readonly #options: WorkerOptions<T>;
  readonly #stopping = new AbortController();
  readonly #graceOver = new AbortController();
  /** Aborts when the worker no longer waits for its handlers. */
  readonly #abandoned = new AbortController();
  readonly #dropsHung = new AbortController();
  readonly #graceTimers: (() => void)[] = [];
  /** The attempts that occupy a slot or are hung, each with the promise of its end. */
  readonly #running = new Map<Attempt, Promise<void>>();
  readonly #hung = new Set<Attempt>();
  readonly #claims = new WeakSet<Tenure>();
  readonly #outbox = new Outbox<Attempt>();
  readonly #enclosing = enclosing();
  readonly #retries: Retries;
  readonly #done: Promise<void>;
  /**
   * Whether a caller waits for the worker's end, and can therefore be told of a permanent error.
   */
  #isAwaited = false;
  #grace: number;
  #slotFreed: PromiseWithResolvers<void> = Promise.withResolvers();
  /** The error with which too many hung handlers have stopped the worker. */
  #failure: Busy | undefined;
  /** Number of consecutive selections whose jobs other workers have claimed first. */
  #misses = 0;
  /** Number of jobs that can start in time, judging by the previous batch. */
  #batchMax = BATCH_MAX;
  /** The session of the latest claim. */
  #session: Session | undefined;
  /** Whether the latest claim got as many jobs as it asked for, so that the next one probably need not wait. */
  #hasBacklog = false;
  /** Whether all jobs of the previous batch started within `OVERLAP_DELAY_MAX`. */
  #startsPromptly = true;
  #isTerminating = false;
  #isDone = false;

  /** @internal */
  constructor(core: Core, routes: readonly Route[], options: WorkerOptions<T>) {
    validate.listOf(validate.rule("a result of Queue.route", (route) => route instanceof Route))(routes, "routes");
    if (routes.length === 0) throw new Invalid("invalid routes []: must have at least one route");
    validate.options(options, {
      concurrency: validate.integer(1),
      attempts: validate.integer(1),
      timeLimit: validate.millis(1),
      grace: validate.timeout,
      signal: validate.signal,
      handleSignals: validate.flag,
      middleware: validate.listOf(runsWhenCalled(2)),
      onError: validate.callable,
    });
    core.closing.throwIfAborted();
    this.#core = core;
    for (const { queue, source } of routes) {
      if (this.#sources.has(queue)) throw new Invalid(`invalid routes: queue ${validate.show(queue)} must have only one route`);
      this.#sources.set(queue, { ...source, handler: wrap(source.handler, (options.middleware ?? []) as Middleware[]) });
    }
    this.#weights = routes.map(({ queue, weight }) => ({ queue, weight }));
    this.#host = {
      core,
      enclosing: this.#enclosing,
      enclosingLoss: Tenure.trackLoss(this.#enclosing),
      stopping: this.#stopping.signal,
      graceOver: this.#graceOver.signal,
      abandoned: this.#abandoned.signal,
      dropsHung: this.#dropsHung.signal,
      attempts: options.attempts,
      addHung: (attempt) => this.#addHung(attempt),
      deliver: (path, body, signals) =>
        this.#deliver(path, body, signals, { isCleanup: () => core.sessions.updateState() !== "connected" }),
      acknowledgeWithClaim: (attempt) => this.#acknowledgeWithClaim(attempt),
      report: (error, job, log) => this.#report(error, job as Job<T>, log),
    };
    this.#options = { ...options };
    this.#retries = new Retries(core, `the worker of queue ${validate.show(routes[0]?.queue)}`);
    this.#grace = options.grace ?? (options.handleSignals ? DEFAULT_TERMINATION_GRACE : DEFAULT_GRACE);
    const stopTimeout = (): number => this.#grace + GIVE_UP_TIMEOUT;
    this.#done = core.track(() => detached(() => this.#run()), stopTimeout);
    // The error was reported, so an application that does not await `done` must not crash.
    this.#done.catch(() => undefined);
  }

  /**
   * Resolves when the worker has stopped, and rejects if an enclosing hold is lost. Once this
   * property has been read, `Denied`, `Invalid`, `Unsupported` and too many hung handlers (`Busy`)
   * also stop the worker and reject it. Until then the worker retries, and `Client.health` reports
   * the error.
   */
  get done(): Promise<void> {
    this.#isAwaited = true;
    this.#endIfHung();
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
    this.#outbox.release();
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
    const checkHealth = (): Busy | undefined => this.#hungError();
    this.#core.healthChecks.add(checkHealth);
    try {
      while (!isAborted(signals)) {
        try {
          const hung = this.#hungError();
          await (hung ? this.#pause(hung) : this.#step());
        } catch (error) {
          if (error === this.#stopping.signal.reason) break;
          // The jobs of a lost session report the loss themselves.
          if (!(error instanceof Lost)) this.#report(error);
          if (error instanceof Closed || (this.#isAwaited && isPermanent(error))) throw error;
          if (!isTransient(error)) this.#retries.fail(error);
          await this.#outbox.bypass(sleep(isTransient(error) ? RETRY_PAUSE : this.#retries.delay, signals));
        }
      }
    } finally {
      unsubscribe();
      this.#beginStop();
      await Promise.all(this.#running.values());
      this.#isDone = true;
      this.#core.healthChecks.delete(checkHealth);
      this.#retries.clear();
      restoreSignals?.();
      this.#graceTimers.forEach((cancel) => cancel());
    }
    if (this.#failure) throw this.#failure;
    const loss = this.#host.enclosingLoss();
    if (loss) {
      this.#report(loss);
      throw loss;
    }
  }

  #hungError(): Busy | undefined {
    if (this.#hung.size <= Math.max(HUNG_MAX, this.#concurrency)) return undefined;
    const handlers = `${this.#hung.size} handlers of the worker of queue ${validate.show(this.#weights[0]?.queue)}`;
    const remedy = "restart the process, and give their blocking calls a timeout";
    return new Busy(`${handlers} are hung: they ignore a time limit or a cancellation; ${remedy}`);
  }

  #addHung(attempt: Attempt): void {
    this.#hung.add(attempt);
    this.#slotFreed.resolve();
    this.#endIfHung();
  }

  #endIfHung(): void {
    if (!this.#isAwaited || this.#stopping.signal.aborted) return;
    this.#failure = this.#hungError();
    if (!this.#failure) return;
    this.#beginStop();
    this.#dropsHung.abort();
    this.#report(this.#failure);
  }

  /** A background worker only stops claiming, because nobody would notice its end. */
  async #pause(error: Busy): Promise<void> {
    this.#report(error);
    this.#retries.fail(error);
    await this.#outbox.bypass(sleep(this.#retries.delay, [this.#stopping.signal]));
    this.#retries.clear();
  }

  get #concurrency(): number {
    return this.#options.concurrency ?? 1;
  }

  /** A retry does not wait for a job, so that `health` recovers with the cluster's response. */
  get #pollWait(): number {
    return this.#retries.isFailing ? 0 : POLL_WAIT;
  }

  /** The queue of a worker that has only one. */
  get #only(): Source | undefined {
    return this.#sources.size === 1 ? [...this.#sources.values()][0] : undefined;
  }

  /** Number of slots that are free, or that the next claim frees with its acknowledgements. */
  get #free(): number {
    return this.#concurrency - this.#running.size + this.#hung.size + this.#outbox.size;
  }

  /** Waits for a free slot, or claims jobs for the free slots. */
  async #step(): Promise<void> {
    const [only, session] = [this.#only, this.#session];
    const mayExchange = session?.isLive();
    if (!mayExchange) this.#outbox.release();
    if (this.#free <= 0) await race((this.#slotFreed = Promise.withResolvers()).promise, [this.#stopping.signal]);
    else if (!only) await this.#selectAndClaim();
    else if (session && mayExchange && (this.#hasBacklog || this.#outbox.size > 0)) {
      await this.#dispatch(await session.trackPoll(this.#exchange(session, only, this.#free)));
    } else await this.#dispatch(await this.#outbox.bypass(this.#claim(only, BATCH_MAX, this.#pollWait)));
  }

  #acknowledgeWithClaim(attempt: Attempt): Promise<boolean> {
    if (this.#sources.size > 1 || this.#stopping.signal.aborted) return Promise.resolve(false);
    this.#slotFreed.resolve();
    return this.#outbox.hold(attempt);
  }

  /**
   * Acknowledges the jobs in the outbox and claims new ones, without waiting. If the server refuses the call, the acknowledgements and
   * the next claim are sent separately, and each reports its own error.
   */
  async #exchange(session: Session, source: Source, free: number): Promise<Attempt[]> {
    const most = Math.min(free, this.#batchMax);
    const done = this.#outbox.take();
    const acknowledge = done.map(({ item: { claim } }) => ({ id: claim.id, fencing_token: claim.token.toString() }));
    const body = { acknowledge, ...this.#claimRequest(session, source, most) };
    // A stop does not cancel the call, because its response is the only record of what it has acknowledged and claimed.
    const until = done.length > 0 ? [] : [session.period];
    const response = await this.#deliver(NEXT_PATH, body, until, { isOptional: true, isUrgent: true }).catch(() => undefined);
    const batch = response ? this.#readClaims(session, source, most, response) : [];
    if (!response) this.#hasBacklog = false;
    const ending: unknown[] = [];
    for (const { item, isAcknowledged } of done) {
      const isDone = response !== undefined && !response.lost?.includes(item.claim.id);
      if (isDone) ending.push(this.#running.get(item));
      isAcknowledged.resolve(isDone);
    }
    // The hooks see these jobs end before the next ones start.
    await Promise.all(ending);
    return batch;
  }

  /** Waits until one of the queues has a job, and claims from that queue. */
  async #selectAndClaim(): Promise<void> {
    const [signals, wait] = [[this.#stopping.signal], this.#pollWait];
    const body = { queues: this.#weights, wait_ms: wait };
    const options = { wait, isPoll: wait > 0, timeout: Infinity, signals };
    const response = await this.#core.transport.call<{ queue?: string }>("/v1/queue/select", body, options);
    const source = this.#sources.get(response.queue ?? "");
    if (!source) return this.#retries.clear();
    // One selection must not fill all slots. The cap is the same for every queue, because the selection is already weighted.
    const claimed = await this.#claim(source, Math.ceil(this.#concurrency / 4), 0);
    await this.#dispatch(claimed);
    this.#misses = claimed.length > 0 ? 0 : this.#misses + 1;
    // The pause keeps a series of lost races from becoming a busy loop.
    if (this.#misses > 1) await sleep(backoff(Math.min(this.#misses - 2, 2)), signals);
  }

  /** Claims up to `cap` jobs for the free slots. */
  async #claim(source: Source, cap: number, wait: number): Promise<Attempt[]> {
    const signals = [this.#stopping.signal];
    const session = await this.#core.sessions.current(signals, this.#core.settings.commandTimeout);
    const most = Math.min(cap, this.#free, this.#batchMax);
    return session.trackPoll(this.#poll(session, source, most, wait));
  }

  /** Starts a batch, followed by the batches that are claimed meanwhile. */
  async #dispatch(batch: Attempt[]): Promise<void> {
    for (let first; (first = batch[0]);) {
      if (first.isIsolated) return this.#outbox.bypass(this.#runAlone(first));
      const { session } = first.claim;
      const ahead = this.#claimAhead(session, batch.length);
      await this.#startBatch(session, batch);
      if (!ahead) return;
      batch = await ahead;
      // These jobs have waited too long, or would overtake jobs that were returned.
      if (!this.#startsPromptly) await this.#outbox.bypass(giveBack(batch.splice(0)));
    }
  }

  /**
   * Sends the next claim before a batch of `reserved` jobs starts, so that the server and the handlers work concurrently. The claim
   * follows the previous response, so jobs arrive in order, and no claim is in flight when a suspect arrives.
   */
  #claimAhead(session: Session, reserved: number): Promise<Attempt[]> | undefined {
    const free = this.#free - reserved;
    if (Math.min(free, reserved) < OVERLAP_MIN || !this.#hasBacklog || !this.#startsPromptly) return undefined;
    const only = this.#only;
    if (!only || this.#hungError() || this.#stopping.signal.aborted || !session.isLive()) return undefined;
    const ahead = session.trackPoll(this.#exchange(session, only, free));
    // The caller handles a rejection only after it has started the batch.
    ahead.catch(() => undefined);
    return ahead;
  }

  #claimRequest(session: Session, source: Source, most: number): object {
    return {
      queue: source.queue,
      session: session.id,
      client_renews: true,
      most,
      attempts: this.#options.attempts,
      value: this.#core.settings.label,
      enforce_time_limit: true,
      time_limit_ms: this.#options.timeLimit,
      isolate: true,
    };
  }

  #readClaims(session: Session, source: Source, most: number, response: NextResponse): Attempt[] {
    this.#retries.clear();
    this.#session = session;
    this.#hasBacklog = response.jobs?.length === most;
    return response.jobs?.map((job) => new Attempt(this.#host, session, source, job)) ?? [];
  }

  /** Claims jobs. If the poll fails, returns whatever it claimed to the queue, since a claim lasts as long as the session. */
  async #poll(session: Session, source: Source, most: number, wait: number): Promise<Attempt[]> {
    const requestId = randomUUID();
    const body = { ...this.#claimRequest(session, source, most), wait_ms: wait };
    const claim = (response: NextResponse): Attempt[] => this.#readClaims(session, source, most, response);
    try {
      const options = { requestId, wait, isPoll: wait > 0, timeout: Infinity, signals: [this.#stopping.signal, session.period] };
      return claim(await this.#core.transport.call(NEXT_PATH, body, options));
    } catch (error) {
      session.endIfExpired(error);
      // If the worker stops during a suspension, the session returns the jobs as strays.
      await session.awaitVerdict([this.#stopping.signal]).catch(() => undefined);
      await this.#deliver(NEXT_PATH, { ...body, abandon: true }, [session.period], { requestId }).then(
        (response) => giveBack(claim(response)),
        () => undefined,
      );
      throw error;
    }
  }

  /** Starts a suspect, and resolves when its isolation ends. */
  async #runAlone(suspect: Attempt): Promise<void> {
    if (!(await suspect.isolate(this.#running.keys()))) return suspect.giveBack();
    await this.#startBatch(suspect.claim.session, [suspect]);
    if (this.#running.has(suspect)) await suspect.waitOutIsolation(this.#running.keys());
  }

  /** Starts the jobs in order, and returns those that cannot start in time or before the worker stops. */
  async #startBatch(session: Session, batch: Attempt[]): Promise<void> {
    const received = now();
    const flush = (): Promise<unknown> => {
      const settling = [...this.#running.keys()].filter(({ isSettling }) => isSettling);
      this.#outbox.release();
      return Promise.all([session.renewed(), ...settling.map(({ settled }) => settled.promise)]);
    };
    let started = 0;
    for (const attempt of batch) {
      const start = (): boolean => {
        if (now() - received > OUTBOX_DELAY_MAX) this.#outbox.release();
        // The first job may start late, so that a busy process makes progress.
        const isLate = attempt.isStale || (started > 0 && now() - received > START_WITHIN);
        if (isLate || this.#stopping.signal.aborted || !session.isLive()) return false;
        this.#start(attempt);
        return true;
      };
      if (!(await paced(start, flush))) break;
      started++;
    }
    this.#batchMax = Math.min(Math.max(Math.floor((started * START_WITHIN) / (now() - received + 1)), 1), BATCH_MAX);
    this.#startsPromptly = started === batch.length && now() - received <= OVERLAP_DELAY_MAX;
    if (started < batch.length) await this.#outbox.bypass(giveBack(batch.slice(started)));
  }

  #start(attempt: Attempt): void {
    this.#claims.add(attempt.claim);
    const running = attempt.run().finally(() => {
      this.#running.delete(attempt);
      this.#hung.delete(attempt);
      this.#slotFreed.resolve();
    });
    this.#running.set(attempt, running);
  }

  /**
   * Retries a write until the server decides it, or until shortly after the grace period. The end of the session does not end the
   * retries: the server may still have the claim, and fences the write.
   */
  async #deliver(path: string, body: object, until: Signals = [], options: CallOptions = {}): Promise<NextResponse> {
    const { requestId = randomUUID() } = options;
    const { transport } = this.#core;
    const signals = [...until, this.#graceOver.signal];
    while (!isAborted(signals)) {
      try {
        return await transport.call(path, body, { requestId, timeout: Infinity, signals, ...options });
      } catch (error) {
        if (!(error instanceof OutcomeUnknown) && error !== this.#graceOver.signal.reason) throw error;
        await sleep(RETRY_PAUSE, signals);
      }
    }
    throwIfAborted(until);
    try {
      return await transport.call(path, body, { requestId, timeout: LAST_DELIVERY_TIMEOUT, latest: Infinity, signals: until });
    } catch (cause) {
      // An earlier attempt may have taken effect.
      if (!(cause instanceof Unavailable)) throw cause;
      throw new OutcomeUnknown(`the worker stopped before ${path} was confirmed: ${cause.message}`, { cause });
    }
  }

  #report(error: unknown, job?: Job<T>, log = this.#core.settings.warn): void {
    const queue = job?.queue ?? this.#only?.queue;
    const scope = queue === undefined ? `worker of ${this.#sources.size} queues` : `queue ${validate.show(queue)}`;
    const subject = `${scope}${job ? `, job ${job.id}, attempt ${job.attempt}` : ""}`;
    const { onError = () => log(`${subject}: ${messageOf(error)}`) } = this.#options;
    Promise.try(onError, error, job).catch((problem: unknown) => this.#core.settings.warn(`${subject}: ${messageOf(problem)}`));
  }
}

function wrap(handler: Handler<unknown>, middleware: readonly Middleware[]): Handler<unknown> {
  return middleware.reduceRight<Handler<unknown>>(
    (inner, outer) => (job) => outer(job, async () => checkResult(await inner(job))),
    handler,
  );
}

function giveBack(attempts: Attempt[]): Promise<unknown> {
  return Promise.all(attempts.map((attempt) => attempt.giveBack()));
}
