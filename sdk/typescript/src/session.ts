// The client's session: renewal, the deadline, and the news of its holds and claims.

import { AsyncResource } from "node:async_hooks";

import { Deferred, foreground, race, sleep, TIMED_OUT, type Cleanup, type Signals } from "./async.js";
import { Stopwatch } from "./clock.js";
import { BatonError, Closed, hasReason, Lost, messageOf, Unavailable } from "./errors.js";
import { shielded, type SessionState } from "./hooks.js";
import type { Settings } from "./settings.js";
import { Standby } from "./standby.js";
import type { Tenure } from "./tenure.js";
import { ATTEMPT_TIMEOUT, KEEPALIVE_INTERVAL, type CallOptions, type Transport } from "./transport.js";
import { int64, toLost, type HoldStatus, type LostMessage } from "./wire.js";

/** Timers stop while the system is suspended, so the deadline is checked at least this often. */
export const DEADLINE_CHECK_INTERVAL = 1000;
/** Pause after an error that the transport does not retry. */
export const RETRY_PAUSE = 500;
/**
 * Maximum time for which the session's stream waits for a renewal after a failover. If all clients of a failed member reopened their
 * streams at once, the TLS handshakes would make their renewals time out.
 */
const WATCH_DEFERRAL = 3000;
/** Maximum time for which the standby thread renews after the event loop's last sign of life, in TTLs. */
const STANDBY_TTLS_MAX = 6;
export const OPEN_PATH = "/v1/session/open";
export const RENEW_PATH = "/v1/session/renew";

export interface TrackedHold extends Tenure {
  update(status: HoldStatus, isStreamed: boolean): void;
}

export interface TrackedClaim extends Tenure {
  readonly queue: string;
  readonly id: string;
  readonly token: bigint;
}

interface WatchResponse {
  holds?: HoldStatus[];
  claims?: { revision?: string; jobs?: { queue?: string; id?: string; fencing_token?: string }[] };
}

function claimKey(queue: string | undefined, id: string | undefined, token: bigint): string {
  return `${queue ?? ""}/${id ?? ""}/${token}`;
}

interface Owner {
  /** Runs whenever the state may have changed. */
  onChange: () => void;
  onClosed: () => void;
}

export class Session {
  readonly warn: Settings["warn"];
  /** Time between the deadline and the earliest expiry on the server. */
  readonly stopMargin: number;
  /** Set by a shard worker. The server can have shards for the session that no hold accounts for. */
  mayOwnShards = false;
  readonly #transport: Transport;
  readonly #ttl: number;
  readonly #renewalInterval: number;
  readonly #renewalTimeout: number;
  readonly #owner: Owner;
  readonly #ended = new AbortController();
  readonly #holds = new Map<bigint, TrackedHold>();
  readonly #claims = new Map<string, TrackedClaim>();
  readonly #polls = new Set<Promise<unknown>>();
  readonly #undelivered = new Set<bigint>();
  /** The holds whose release is not confirmed. */
  readonly #unreleased = new Set<bigint>();
  /** The candidacies whose release is not confirmed, by hold ID. */
  readonly #resigning = new Map<bigint, { election: string; confirmed: Deferred }>();
  #lastHoldId = 0n;
  /** The deadline is `safeMs` after `sent` was started. */
  #lease: { sent: Stopwatch; safeMs: number };
  #renewed = new Deferred();
  /** Number of job handlers in progress. */
  #handlers = 0;
  #standby: Standby | undefined;
  #closing: Promise<void> | undefined;
  #isReturningStrays = false;

  constructor(
    readonly id: bigint,
    lease: { sent: Stopwatch; safeMs: number; ttl: number },
    transport: Transport,
    settings: Settings,
    owner: Owner,
  ) {
    this.#transport = transport;
    this.warn = settings.warn;
    this.#ttl = lease.ttl;
    this.stopMargin = Math.max(settings.stopMargin, lease.ttl - lease.safeMs);
    this.#lease = { sent: lease.sent, safeMs: lease.ttl - this.stopMargin };
    this.#renewalInterval = (lease.ttl / 3) * (this.#lease.safeMs / lease.safeMs);
    this.#renewalTimeout = Math.min(lease.ttl / 5, ATTEMPT_TIMEOUT);
    this.#owner = owner;
    for (const task of [this.#watchDeadline(), this.#renew(), this.#watch()]) this.#supervise(task);
  }

  /** Aborts with `Lost` when the session ends. */
  get ended(): AbortSignal {
    return this.#ended.signal;
  }

  /** Reads the clock. */
  get state(): SessionState {
    if (!this.isAlive()) return "lost";
    return this.#untilAtRisk() > 0 ? "connected" : "at_risk";
  }

  /** Returns the time until the deadline. */
  remaining(): number {
    this.#takeStandbyRenewals();
    return this.#lease.safeMs - this.#lease.sent.elapsed();
  }

  /** Resolves once no renewal is due, or the session has ended. */
  async renewed(): Promise<void> {
    while (this.isAlive() && this.#isRenewalDue()) await this.#renewed.promise;
  }

  /** Runs a job handler. Concurrent handlers can starve the renewals together, so they start the standby thread. */
  async runHandler(handler: () => Promise<unknown>): Promise<void> {
    if (++this.#handlers > 1 && !this.#standby && this.isAlive()) this.#startStandby();
    this.#allowStandby();
    try {
      await handler();
    } finally {
      this.#handlers--;
      this.#allowStandby();
    }
  }

  /** Reads the clock, and ends the session if its deadline has passed. */
  isAlive(): boolean {
    if (!this.ended.aborted && this.remaining() <= 0) {
      const message = `session ${this.id} was not renewed in time: the process was paused or blocked, or the cluster was unreachable`;
      this.end(new Lost("RENEWAL_FAILED", message));
    }
    return !this.ended.aborted;
  }

  /** Stops the regular renewals, and tells all holds and claims. The server's session is closed once their work has returned. */
  end(error: Lost): void {
    if (this.ended.aborted) return;
    this.#standby?.close();
    this.#standby = undefined;
    this.#renewed.resolve();
    // Anything but a claim has to expire once its loss is signalled.
    const hasOnlyClaims = this.#holds.size + this.#unreleased.size === 0 && !this.mayOwnShards;
    this.#ended.abort(error);
    if (error.code === "RENEWAL_FAILED" && hasOnlyClaims) void this.#renewForHandlers();
    this.#owner.onChange();
    for (const dependent of [...this.#holds.values(), ...this.#claims.values()]) dependent.lose(error);
    this.#closeIfUnused();
  }

  /** Ends the session if `error` says that it has expired on the server. */
  endIfExpired(error: unknown): void {
    if (error instanceof Lost && hasReason(error, "SESSION_EXPIRED")) this.end(error);
  }

  /** Registers a hold under a new ID. */
  addHold(hold: TrackedHold): bigint {
    this.#holds.set(++this.#lastHoldId, hold);
    this.#allowStandby();
    return this.#lastHoldId;
  }

  /** Forgets a hold that the server does not have. */
  removeHold(id: bigint): void {
    this.#holds.delete(id);
    this.#allowStandby();
    this.#closeIfUnused();
  }

  /**
   * Ends a hold, and returns its loss if the server reports one. Never rejects: a release that is not delivered within `timeout` is
   * retried in the background, because the hold would otherwise last as long as the session.
   */
  async releaseHold(id: bigint, timeout: number, latest: number, election: string | undefined): Promise<Lost | undefined> {
    if (election !== undefined) this.#resigning.set(id, { election, confirmed: new Deferred() });
    this.#unreleased.add(id);
    this.removeHold(id);
    if (!this.isAlive()) {
      // The server may still have the session, and other work may delay its closing.
      if (!this.#closing) this.#sendRelease(id, { isBackground: true }).catch(() => undefined);
      return undefined;
    }
    try {
      const { lost } = await this.#sendRelease(id, { timeout, latest, signals: [this.ended] });
      return lost && toLost(lost);
    } catch (error) {
      this.endIfExpired(error);
      if (error instanceof Lost && error.code === "SESSION_EXPIRED" && error.reason !== undefined) return error;
      if (this.#undelivered.add(id).size === 1) this.#supervise(this.#deliverReleases());
      return undefined;
    }
  }

  /** Resolves when the releases that are in progress in an election have been confirmed. */
  resignations(election: string): Promise<unknown> {
    return Promise.all(
      [...this.#resigning.values()].filter((each) => each.election === election).map((each) => each.confirmed.promise),
    );
  }

  /** Notes that claims may be unknown until `poll` has settled. */
  trackPoll<T>(poll: Promise<T>): Promise<T> {
    this.#polls.add(poll);
    return poll.finally(() => this.#polls.delete(poll));
  }

  addClaim(claim: TrackedClaim): void {
    this.#claims.set(claimKey(claim.queue, claim.id, claim.token), claim);
    if (!this.isAlive()) claim.lose(this.ended.reason as Lost);
  }

  removeClaim(claim: TrackedClaim): void {
    this.#claims.delete(claimKey(claim.queue, claim.id, claim.token));
    this.#closeIfUnused();
  }

  /** Closes the session on the server, which releases everything. Never rejects, since the session expires anyway. */
  close(): Promise<void> {
    return (this.#closing ??= this.#transport
      .call("/v1/session/close", { session: this.id }, this.#closeOptions())
      .then(this.#owner.onClosed, this.#owner.onClosed));
  }

  /** Closes the session, unless work still uses a hold or claim. In that case, releases only the other holds. Never rejects. */
  async closeExcept(isInUse: (tenure: Tenure) => boolean): Promise<void> {
    if (![...this.#holds.values(), ...this.#claims.values()].some(isInUse)) return this.close();
    const unused = [...this.#holds].filter(([, hold]) => !isInUse(hold)).map(([id]) => id);
    const options = { ...this.#closeOptions(), isUrgent: false };
    await Promise.allSettled([...unused, ...this.#undelivered].map((id) => this.#sendRelease(id, options)));
  }

  #closeOptions(): CallOptions {
    return { isBackground: true, isUrgent: true, timeout: Math.min(this.#ttl, 3 * ATTEMPT_TIMEOUT) };
  }

  #closeIfUnused(): void {
    if (this.ended.aborted && this.#holds.size + this.#claims.size === 0) void this.close();
  }

  #untilAtRisk(): number {
    return this.#lease.safeMs / 2 - this.#lease.sent.elapsed();
  }

  #isRenewalDue(): boolean {
    return this.#lease.sent.elapsed() >= this.#renewalInterval;
  }

  /** Applies a successful renewal, unless a later one is already known. */
  #extend(sent: Stopwatch, promisedMs: number): void {
    const safeMs = Math.min(promisedMs, this.#ttl - this.stopMargin);
    if (safeMs - sent.elapsed() > this.#lease.safeMs - this.#lease.sent.elapsed()) this.#lease = { sent, safeMs };
  }

  #startStandby(): void {
    const checkInterval = this.#ttl / 20;
    const timing = { overdue: this.#renewalInterval + checkInterval, checkInterval, timeout: Math.ceil(this.#renewalTimeout) };
    this.#standby = new Standby(timing, (error) =>
      this.warn(`session ${this.id} cannot be renewed while handlers block the event loop: ${messageOf(error)}`),
    );
    this.#informStandby();
  }

  #informStandby(): void {
    this.#standby?.noteRenewal(this.#lease.sent.elapsed(), this.#transport.describe(RENEW_PATH, { session: this.id }));
  }

  /**
   * Tells the standby thread that the process is not hung. Each handler may block for half the TTL, and the lease itself covers one.
   * A session with holds gets no such time, because that would delay the failover of a hung process's locks and leaderships.
   */
  #allowStandby(): void {
    const others = this.#holds.size > 0 ? 0 : Math.max(this.#handlers - 1, 0);
    this.#standby?.allow(this.#ttl * Math.min(others / 2 + 1 / 10, STANDBY_TTLS_MAX));
  }

  #takeStandbyRenewals(): void {
    if (!this.#standby || !this.#isRenewalDue()) return;
    for (let renewal; (renewal = this.#standby.takeRenewal());) this.#extend(renewal.sent, renewal.safeMs);
  }

  /** Ends the session if a background task fails beyond its own retries, so that renewals never continue without it. */
  #supervise(task: Promise<void>): void {
    task.catch((cause: unknown) => {
      const message = `the background work of session ${this.id} failed: ${messageOf(cause)}`;
      this.warn(message);
      this.end(new Lost("RENEWAL_FAILED", message, { cause }));
    });
  }

  #watchDeadline(): Promise<void> {
    return this.#repeat("check the deadline of", () => {
      const untilAtRisk = this.#untilAtRisk();
      this.#allowStandby();
      this.#owner.onChange();
      return sleep(Math.min(untilAtRisk > 0 ? untilAtRisk : this.remaining(), DEADLINE_CHECK_INTERVAL), [this.ended]);
    });
  }

  async #renew(): Promise<void> {
    let sent = this.#lease.sent;
    const options = {
      timeout: Infinity,
      signals: [this.ended],
      renewalTimeout: this.#renewalTimeout,
      isBackground: true,
      onSend: () => (sent = new Stopwatch()),
    };
    await this.#repeat("renew", async () => {
      await sleep(this.#renewalInterval - sent.elapsed(), [this.ended]);
      if (!this.isAlive()) return;
      const response = await this.#transport.call<{ safe_ms?: number }>(RENEW_PATH, { session: this.id }, options);
      if (this.isAlive()) this.#extend(sent, response.safe_ms ?? 0);
      this.#informStandby();
      this.#renewed.resolve();
      this.#renewed = new Deferred();
      this.#owner.onChange();
    });
  }

  /** Keeps a session that is presumed lost on the server while handlers run, so that their outcomes count. Never rejects. */
  async #renewForHandlers(): Promise<void> {
    const { closed } = this.#transport;
    const options = { timeout: this.#ttl / 3, renewalTimeout: this.#renewalTimeout, isBackground: true };
    while (!closed.aborted && [...this.#claims.values()].some((claim) => !claim.isEnded)) {
      const sent = new Stopwatch();
      try {
        await this.#transport.call(RENEW_PATH, { session: this.id }, options);
        await sleep(this.#ttl / 3 - sent.elapsed(), [closed]);
      } catch (error) {
        if (error instanceof Lost) return;
        await sleep(Math.min(RETRY_PAUSE, this.#ttl / 10), [closed]);
      }
    }
  }

  async #watch(): Promise<void> {
    const options = {
      timeout: Infinity,
      signals: [this.ended],
      keepaliveInterval: Math.min(this.#ttl / 3, KEEPALIVE_INTERVAL),
      deferral: WATCH_DEFERRAL,
      isBackground: true,
    };
    await this.#repeat("watch", async () => {
      for await (const news of this.#transport.stream<WatchResponse>("/v1/session/watch", { session: this.id }, options)) {
        for (const status of news.holds ?? []) this.#holds.get(int64(status.id))?.update(status, true);
        if (news.claims) this.#checkClaims(news.claims);
      }
    });
  }

  #checkClaims({ revision, jobs = [] }: NonNullable<WatchResponse["claims"]>): void {
    const listed = new Map(jobs.map((job) => [claimKey(job.queue, job.id, int64(job.fencing_token)), job]));
    for (const [key, claim] of this.#claims) {
      if (claim.token <= int64(revision) && !listed.has(key)) {
        claim.lose(new Lost("JOB_REMOVED", `job ${claim.id} was cancelled, or another client ended its claim`));
      }
    }
    const unknown = [...listed].filter(([key]) => !this.#claims.has(key));
    if (unknown.length > 0 && !this.#isReturningStrays) this.#supervise(this.#returnStrays(unknown));
  }

  /** Returns jobs that no worker knows of. A frozen member can serve an old attempt of a poll after its retry was answered. */
  async #returnStrays(unknown: [string, object][]): Promise<void> {
    this.#isReturningStrays = true;
    await Promise.allSettled(this.#polls);
    for (const [key, job] of unknown) {
      if (this.#claims.has(key)) continue;
      // The usual error is that the job was finished meanwhile. After any other, the next keepalive lists the job again.
      await this.#transport.call("/v1/queue/return", job, { signals: [this.ended], isBackground: true }).catch(() => undefined);
    }
    this.#isReturningStrays = false;
  }

  async #sendRelease(id: bigint, options: CallOptions): Promise<{ lost?: LostMessage }> {
    const response = await this.#transport.call("/v1/session/release", { session: this.id, id }, options);
    this.#resigning.get(id)?.confirmed.resolve();
    this.#resigning.delete(id);
    this.#unreleased.delete(id);
    return response;
  }

  async #deliverReleases(): Promise<void> {
    // A Set's iterator also visits what is added meanwhile, including an ID that is moved to the end.
    for (const id of this.#undelivered) {
      if (!this.isAlive()) return;
      try {
        await this.#sendRelease(id, { timeout: Infinity, signals: [this.ended], isBackground: true });
        this.#undelivered.delete(id);
      } catch (error) {
        await this.#pauseAfter("release a hold of", error);
        this.#undelivered.delete(id);
        this.#undelivered.add(id);
      }
    }
  }

  async #repeat(action: string, step: () => Promise<void>): Promise<void> {
    while (this.isAlive()) {
      try {
        await step();
      } catch (error) {
        await this.#pauseAfter(action, error);
      }
    }
  }

  async #pauseAfter(action: string, error: unknown): Promise<void> {
    this.endIfExpired(error);
    if (!this.isAlive()) return;
    this.warn(`cannot ${action} session ${this.id}, retrying: ${messageOf(error)}`);
    await sleep(Math.min(RETRY_PAUSE, this.#ttl / 10), [this.ended]);
  }
}

/** Opens a session on first use, and a new one after it has ended. Reports the state of the current one. */
export class Sessions {
  readonly #transport: Transport;
  readonly #settings: Settings;
  readonly #closed = new AbortController();
  /** A session outlives the call that opens it. In that call's context, every loss listener would count as part of its callback. */
  readonly #context = new AsyncResource("BatonSession");
  /** The current session, and those that have ended but are not closed yet. */
  readonly #unclosed = new Set<Session>();
  readonly #listeners = new Set<(state: SessionState) => unknown>();
  #state: SessionState = "idle";
  #current: Session | undefined;
  #opening: Promise<void> | undefined;

  constructor(transport: Transport, settings: Settings) {
    this.#transport = transport;
    this.#settings = settings;
    for (const hook of settings.hooks) this.subscribe((state) => hook.onState?.(state));
  }

  get isClosed(): boolean {
    return this.#closed.signal.aborted;
  }

  /** Time until the current session is lost unless a renewal succeeds. */
  get timeLeft(): number {
    return this.#current?.isAlive() ? Math.max(this.#current.remaining(), 0) : 0;
  }

  get id(): bigint | undefined {
    return this.#current?.isAlive() ? this.#current.id : undefined;
  }

  subscribe(listener: (state: SessionState) => unknown): Cleanup {
    // The wrapper gives each subscription of the same listener its own identity.
    const entry = (state: SessionState): unknown => listener(state);
    this.#listeners.add(entry);
    return () => void this.#listeners.delete(entry);
  }

  /** Reads the clock, reports any change to the listeners, and returns the state. */
  updateState(): SessionState {
    const state = this.isClosed ? "closed" : (this.#current?.state ?? "idle");
    if (state === this.#state) return state;
    this.#state = state;
    for (const listener of this.#listeners) {
      const notify = (): void =>
        shielded(this.#settings.warn, "a state listener", () => this.#listeners.has(listener) && listener(state));
      this.inBackground(() => queueMicrotask(notify));
    }
    return state;
  }

  /** Calls `work` outside the caller's async context. */
  inBackground<T>(work: () => T): T {
    return this.#context.runInAsyncScope(work);
  }

  /** Returns a live session, or throws `Unavailable`. */
  async current(signals: Signals, timeout: number): Promise<Session> {
    const waited = new Stopwatch();
    for (;;) {
      this.#closed.signal.throwIfAborted();
      if (this.#current?.isAlive()) return this.#current;
      this.#opening ??= this.inBackground(() => this.#open()).finally(() => (this.#opening = undefined));
      const opened = race(this.#opening, [...signals, this.#closed.signal], timeout - waited.elapsed());
      try {
        if ((await foreground(opened)) === TIMED_OUT) throw this.#transport.unavailable(OPEN_PATH);
      } catch (error) {
        if (!(error instanceof Unavailable) || waited.elapsed() >= timeout) throw error;
      }
    }
  }

  /** Marks all holds as lost, and closes the sessions on the server. A session with a tenure that is in use expires instead. */
  async close(isInUse: (tenure: Tenure) => boolean): Promise<void> {
    this.#closed.abort(new Closed("the client is closed"));
    this.updateState();
    this.#current?.end(new Lost("SESSION_EXPIRED", "the client was closed"));
    await Promise.all([...this.#unclosed].map((session) => session.closeExcept(isInUse)));
  }

  async #open(): Promise<void> {
    let sent = new Stopwatch();
    const response = await this.#transport.call<{ session?: string; ttl_ms?: number; safe_ms?: number }>(
      OPEN_PATH,
      { ttl_ms: this.#settings.ttl, label: this.#settings.label },
      { signals: [this.#closed.signal], isBackground: true, isUrgent: true, onSend: () => (sent = new Stopwatch()) },
    );
    this.#closed.signal.throwIfAborted();
    const { session: id, ttl_ms: ttl, safe_ms: safeMs } = response;
    if (!id || !ttl || !safeMs) throw new BatonError(`the response to ${OPEN_PATH} lacks session, ttl_ms or safe_ms`);
    const owner: Owner = { onChange: () => this.updateState(), onClosed: () => this.#unclosed.delete(session) };
    const session = new Session(int64(id), { sent, safeMs, ttl }, this.#transport, this.#settings, owner);
    this.#unclosed.add(session);
    this.#current = session;
    this.updateState();
  }
}
