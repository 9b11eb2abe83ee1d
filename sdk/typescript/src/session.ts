// The state machine of a session: renewal, the deadline, and the news of its holds and claims.

import { AsyncResource } from "node:async_hooks";

import { foreground, onAbort, race, sleep, TIMED_OUT, type Cleanup, type Signals } from "./async.js";
import { backoff, HEDGE_DELAY_MAX, type CallOptions } from "./call.js";
import { Stopwatch } from "./clock.js";
import { BatonError, Closed, hasReason, Lost, messageOf, Unavailable } from "./errors.js";
import { shielded, type SessionState } from "./hooks.js";
import { Releases, type Carried } from "./releases.js";
import type { Settings } from "./settings.js";
import { Standby } from "./standby.js";
import type { Tenure } from "./tenure.js";
import { KEEPALIVE_INTERVAL, REOPEN_JITTER, type Transport } from "./transport.js";
import { Warnings } from "./warnings.js";
import { int64, type HoldStatus, type Renewal, type SessionUpdate } from "./wire.js";

/** Timers stop while the system is suspended, so the deadline is checked at least this often. */
export const DEADLINE_CHECK_INTERVAL = 1000;
/** Pause after an error that the transport does not retry. */
export const RETRY_PAUSE = 500;
/** The least time before another attempt at a stream that does not open. */
const BLOCKED_STREAM_DELAY = 30_000;
/** A broken stream stays closed for this multiple of a renewal's duration. */
const REOPEN_DELAY_FACTOR = 20;
/** A shorter TTL leaves as much time for a renewal's hedges as this one. */
const HEDGE_RESERVE_TTL_MIN = 10_000;
/** Maximum time for which the standby thread renews after the event loop's last sign of life, in TTLs. */
const STANDBY_TTLS_MAX = 6;
/** Options of a call that outlasts any outage. */
export const RECOVERY = { timeout: Infinity, isRecovery: true, isBackground: true };
export const OPEN_PATH = "/v1/session/open";
export const RENEW_PATH = "/v1/session/renew";

export interface TrackedHold extends Tenure<Session> {
  /** Whether the application has the hold outside a callback, and releases it itself. */
  readonly isBare: boolean;
  update(status: HoldStatus): void;
  suspend(error: Lost): void;
  /**
   * Resolves when the release begins, also that after the maximum hold time or the grace period.
   */
  whenReleased(): Promise<void>;
}

export interface TrackedClaim extends Tenure {
  readonly queue: string;
  readonly id: string;
  readonly token: bigint;
}

type SessionRenewal = Renewal & SessionUpdate & { cursor?: string };

function claimKey(queue: string | undefined, id: string | undefined, token: bigint): string {
  return `${queue ?? ""}/${id ?? ""}/${token}`;
}

interface Owner {
  /** Runs whenever the state may have changed. */
  onChange: () => void;
  onClosed: () => void;
  /** Aborts when the client closes its sessions. */
  closing: AbortSignal;
  warnings: Warnings;
}

export class Session {
  readonly warn: Settings["warn"];
  readonly warnings: Warnings;
  /** Time between the deadline and the earliest expiry on the server. */
  readonly stopMargin: number;
  /** The grace period, or 0 if the session is never suspended. */
  readonly grace: number;
  /** Time that suspended work has to resume or stop, before the client releases what it holds. */
  readonly resumeTimeout: number;
  /** Set by a shard worker. The server can have shards for the session that no hold accounts for. */
  mayOwnShards = false;
  readonly releases: Releases;
  readonly #transport: Transport;
  readonly #info: Settings["info"];
  readonly #ttl: number;
  readonly #incarnation: string | undefined;
  readonly #renewalInterval: number;
  readonly #owner: Owner;
  readonly #ended = new AbortController();
  /** Aborts once the server no longer has the session, or the client is closed. */
  readonly #expired = new AbortController();
  readonly #holds = new Map<bigint, TrackedHold>();
  readonly #claims = new Map<string, TrackedClaim>();
  readonly #polls = new Set<Promise<unknown>>();
  #lastHoldId = 0n;
  #lastLocalId = 0n;
  /** The highest revision of the session's fencing tokens and renewals. */
  #seen = 0n;
  #cursor = "";
  #renewals = 0;
  /** Number of holds that are waiting. */
  #waiters = 0;
  /** Reopens the stream if it is broken. */
  #wakeStream: AbortController | undefined;
  /** Tells a broken stream how long a successful renewal took. */
  #onRenewal: ((duration: number) => void) | undefined;
  #period = new AbortController();
  #verdict: PromiseWithResolvers<void> = Promise.withResolvers();
  /** The deadline is `safeMs` after `sent` was started. */
  #lease: { sent: Stopwatch; safeMs: number };
  #renewed: PromiseWithResolvers<void> = Promise.withResolvers();
  /** Number of job handlers in progress. */
  #handlers = 0;
  #standby: Standby | undefined;
  #closing: Promise<void> | undefined;
  #isReturningStrays = false;
  /** The ID as batonctl and the web UI print it. */
  readonly #hexId: string;

  constructor(
    readonly id: bigint,
    lease: { sent: Stopwatch; safeMs: number; ttl: number; incarnation: string | undefined },
    transport: Transport,
    settings: Settings,
    owner: Owner,
  ) {
    this.#hexId = id.toString(16);
    this.#transport = transport;
    this.warn = settings.warn;
    this.warnings = owner.warnings;
    this.#info = settings.info;
    this.#ttl = lease.ttl;
    this.#incarnation = lease.incarnation;
    this.grace = settings.sessionGrace;
    this.stopMargin = Math.max(settings.stopMargin, lease.ttl - lease.safeMs);
    this.resumeTimeout = Math.max(this.grace, this.stopMargin);
    this.#lease = { sent: lease.sent, safeMs: lease.ttl - this.stopMargin };
    this.#renewalInterval = (lease.ttl / 3) * (this.#lease.safeMs / lease.safeMs);
    this.#owner = owner;
    this.releases = new Releases(id, transport, this.#expired.signal, (send) => this.cleanUp(send));
    const unsubscribe = onAbort([transport.closed], () => this.#expired.abort());
    onAbort([this.#expired.signal], unsubscribe);
    for (const task of [this.#watchDeadline(), this.#renew(), this.#watch()]) this.#supervise(task);
  }

  /** Aborts with `Lost` when the session ends. */
  get ended(): AbortSignal {
    return this.#ended.signal;
  }

  /** Aborts with `Lost` when the session ends or is suspended. A confirmation replaces it. */
  get period(): AbortSignal {
    return this.#period.signal;
  }

  /** Resolves when the latest suspension ends. */
  get verdict(): Promise<void> {
    return this.#verdict.promise;
  }

  /** The holds whose release has not begun. */
  get holds(): TrackedHold[] {
    return [...this.#holds.values()];
  }

  /** Reads the clock. */
  get state(): SessionState {
    if (this.isLost()) return "lost";
    if (this.period.aborted) return "suspended";
    return this.#untilAtRisk() > 0 ? "connected" : "at_risk";
  }

  /** Returns the time until the deadline. */
  remaining(): number {
    this.#takeStandbyRenewals();
    return this.#lease.safeMs - this.#lease.sent.elapsed();
  }

  /** Resolves once no renewal is due, or the session is not live. */
  async renewed(): Promise<void> {
    while (this.isLive() && this.#isRenewalDue()) await this.#renewed.promise;
  }

  /** Runs a job handler. Concurrent handlers can starve the renewals together, so they start the standby thread. */
  async runHandler<R>(handler: () => Promise<R>): Promise<R> {
    if (++this.#handlers > 1 && !this.#standby && this.isLive()) this.#startStandby();
    this.#allowStandby();
    try {
      return await handler();
    } finally {
      this.#handlers--;
      this.#allowStandby();
    }
  }

  /** Reads the clock, applies a deadline that has passed, and returns the protocol's state. */
  phase(): "live" | "suspended" | "lost" | "expired" {
    const remaining = this.ended.aborted ? Infinity : this.remaining();
    if (remaining <= 0) {
      const message = `session ${this.#hexId} was not renewed in time: the process was paused or blocked, or the cluster was unreachable`;
      if (remaining + this.grace <= 0) this.end(new Lost("RENEWAL_FAILED", message));
      else if (!this.period.aborted) this.#suspend(new Lost("SUSPENDED", message));
    }
    if (this.ended.aborted) return this.#expired.signal.aborted ? "expired" : "lost";
    return this.period.aborted ? "suspended" : "live";
  }

  isLive(): boolean {
    return this.phase() === "live";
  }

  /** Whether the session is lost or expired. */
  isLost(): boolean {
    return !this.isLive() && this.ended.aborted;
  }

  /** Waits while the session is suspended, and returns its period. Rejects if the session ends. */
  async awaitVerdict(signals: Signals, timeout = Infinity): Promise<AbortSignal> {
    const waited = new Stopwatch();
    while (!this.isLive()) {
      this.ended.throwIfAborted();
      const outcome = await race(this.verdict, signals, timeout - waited.elapsed());
      if (outcome === TIMED_OUT) throw this.#transport.unavailable(RENEW_PATH);
    }
    return this.period;
  }

  /** Stops the regular renewals, and tells all holds and claims. The server's session is closed once their work has returned. */
  end(error: Lost): void {
    if (this.ended.aborted) return;
    // Anything but a claim has to expire once its loss is signalled.
    const hasOnlyClaims = this.#holds.size + this.releases.size === 0 && !this.mayOwnShards;
    this.#ended.abort(error);
    this.#endPeriod(error);
    this.#verdict.resolve();
    if (error.code === "RENEWAL_FAILED" && hasOnlyClaims) void this.#renewForHandlers();
    this.#owner.onChange();
    for (const dependent of [...this.holds, ...this.#claims.values()]) dependent.lose(error);
    this.#closeIfUnused();
  }

  /** Ends the session if `error` says that it has expired on the server. */
  endIfExpired(error: unknown): void {
    if (!(error instanceof Lost && hasReason(error, "SESSION_EXPIRED"))) return;
    this.end(error);
    this.#expired.abort();
  }

  /** Records a revision for the renewals, so that a cluster can notice that it has lost writes. */
  see(revision: bigint): void {
    if (revision > this.#seen) this.#seen = revision;
    this.#standby?.noteSeen(this.#seen);
  }

  /** Registers a hold under a new ID, which is negative if it is never sent: the server allows no gaps. */
  addHold(hold: TrackedHold, isSent: boolean): bigint {
    const id = isSent ? ++this.#lastHoldId : --this.#lastLocalId;
    this.#holds.set(id, hold);
    this.#allowStandby();
    return id;
  }

  /** Forgets a hold that the server does not have. */
  removeHold(id: bigint): void {
    this.#holds.delete(id);
    this.#allowStandby();
    this.#closeIfUnused();
  }

  /**
   * Adds a hold to the pending releases, and returns its loss if the server reports one within `timeout`. Does not wait while the
   * session is suspended or lost. Never rejects.
   */
  async releaseHold(id: bigint, names: readonly string[], timeout: number, lingers: boolean): Promise<Lost | undefined> {
    this.releases.add(id, names, lingers);
    this.removeHold(id);
    try {
      return timeout > 0 && this.isLive() ? await this.releases.wait(id, [this.period], timeout) : undefined;
    } catch (error) {
      // The session may have been revoked during the work.
      return error instanceof Lost && hasReason(error, "SESSION_EXPIRED") ? error : undefined;
    }
  }

  /**
   * Repeats a release until it succeeds or the session expires, also after a refusal or a loss. A new Raft leader extends
   * every lease, so whatever the client leaves behind blocks others for another TTL. Never rejects.
   */
  async cleanUp(release: (options: CallOptions) => Promise<unknown>): Promise<void> {
    const signals = [this.#expired.signal];
    for (let failures = 0; !this.#expired.signal.aborted; failures++) {
      try {
        await release({ timeout: Infinity, signals, isCleanup: () => true, isBackground: true });
        return;
      } catch (error) {
        this.endIfExpired(error);
        if (failures === 0 && !this.ended.aborted)
          this.warn(`cannot release a hold of session ${this.#hexId}, retrying: ${messageOf(error)}`);
        await sleep(backoff(failures), signals);
      }
    }
  }

  /** Notes that a hold is waiting until `wait` has settled. */
  trackWait<T>(wait: Promise<T>): Promise<T> {
    this.#waiters++;
    this.#wakeStream?.abort();
    return wait.finally(() => this.#waiters--);
  }

  /** Notes that claims may be unknown until `poll` has settled. */
  trackPoll<T>(poll: Promise<T>): Promise<T> {
    this.#polls.add(poll);
    return poll.finally(() => this.#polls.delete(poll));
  }

  addClaim(claim: TrackedClaim): void {
    this.see(claim.token);
    this.#claims.set(claimKey(claim.queue, claim.id, claim.token), claim);
    if (!this.isLive()) claim.lose(this.period.reason as Lost);
  }

  removeClaim(claim: TrackedClaim): void {
    this.#claims.delete(claimKey(claim.queue, claim.id, claim.token));
    this.#closeIfUnused();
  }

  /** Closes the session, unless work still uses a hold or claim. In that case, releases only the other holds. Never rejects. */
  async closeExcept(isInUse: (tenure: Tenure) => boolean): Promise<void> {
    const timeout = Math.min(this.#ttl, 3 * HEDGE_DELAY_MAX);
    const names = new Set([...this.holds, ...this.#claims.values()].filter(isInUse).map((tenure) => tenure.description));
    if (names.size === 0) {
      await race(this.#close(), [], timeout);
      return;
    }
    this.warn(`close() leaves the session to expire, because it is still in use: ${[...names].join(", ")}`);
    for (const [id, hold] of this.#holds) if (id > 0 && !isInUse(hold)) this.releases.add(id, []);
    await this.releases.flush(timeout);
  }

  /** Releases everything. Retries until the cluster responds or the client is closed. Never rejects. */
  #close(): Promise<void> {
    const options = { ...RECOVERY, isUrgent: true, isCleanup: () => !this.#owner.closing.aborted };
    return (this.#closing ??= this.#transport
      .call("/v1/session/close", { session: this.id }, options)
      .catch(() => undefined)
      .then(() => {
        this.#expired.abort();
        this.#owner.onClosed();
      }));
  }

  #closeIfUnused(): void {
    if (this.ended.aborted && this.#holds.size + this.#claims.size === 0) void this.#close();
  }

  #endPeriod(error: Lost): void {
    this.#standby?.close();
    this.#standby = undefined;
    this.#renewed.resolve();
    this.#period.abort(error);
  }

  #suspend(error: Lost): void {
    this.#verdict = Promise.withResolvers();
    this.#endPeriod(error);
    this.#owner.onChange();
    for (const hold of this.holds) hold.suspend(error);
    for (const claim of [...this.#claims.values()]) claim.lose(error);
    this.warn(`${error.message}; its holds are suspended`);
  }

  #untilAtRisk(): number {
    return this.#lease.safeMs / 2 - this.#lease.sent.elapsed();
  }

  #isRenewalDue(): boolean {
    return this.#lease.sent.elapsed() >= this.#renewalInterval;
  }

  /** Applies a successful renewal, unless a later one is already known. */
  #extend({ sent, safe_ms: promisedMs = 0, cluster_incarnation: incarnation }: Renewal): void {
    if (this.#isRestored(incarnation)) return this.end(new Lost("SESSION_EXPIRED", "the cluster was reset or restored"));
    const safeMs = Math.min(promisedMs, this.#ttl - this.stopMargin);
    if (safeMs - sent.elapsed() > this.#lease.safeMs - this.#lease.sent.elapsed()) this.#lease = { sent, safeMs };
  }

  /** A backup can contain the session without its later holds. A bogus response must not end it. */
  #isRestored(incarnation: string | undefined): boolean {
    return Boolean(incarnation) && incarnation !== this.#incarnation;
  }

  #startStandby(): void {
    const checkInterval = this.#ttl / 20;
    const timeout = Math.ceil(Math.min(this.#ttl / 5, HEDGE_DELAY_MAX));
    const timing = { overdue: this.#renewalInterval + checkInterval, checkInterval, timeout };
    this.#standby = new Standby(timing, (error) =>
      this.warn(`session ${this.#hexId} cannot be renewed while handlers block the event loop: ${messageOf(error)}`),
    );
    this.#standby.noteSeen(this.#seen);
    this.#informStandby();
  }

  #informStandby(): void {
    this.#standby?.noteRenewal(this.#lease.sent.elapsed(), this.#transport.describe(RENEW_PATH, this.#renewalBody()));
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
    const standby = this.#standby;
    if (!standby || !this.#isRenewalDue()) return;
    for (let renewal; !this.ended.aborted && (renewal = standby.takeRenewal());) {
      this.see(int64(renewal.revision));
      this.#extend(renewal);
    }
  }

  /** Ends the session if a background task fails beyond its own retries, so that renewals never continue without it. */
  #supervise(task: Promise<void>): void {
    task.catch((cause: unknown) => {
      const message = `the background work of session ${this.#hexId} failed: ${messageOf(cause)}`;
      this.warn(message);
      this.end(new Lost("RENEWAL_FAILED", message, { cause }));
    });
  }

  #watchDeadline(): Promise<void> {
    return this.#repeat("check the deadline of", async () => {
      const untilAtRisk = this.#untilAtRisk();
      this.#allowStandby();
      this.#owner.onChange();
      if (this.period.aborted) await race(this.verdict, [], Math.min(this.remaining() + this.grace, DEADLINE_CHECK_INTERVAL));
      else await sleep(Math.min(untilAtRisk > 0 ? untilAtRisk : this.remaining(), DEADLINE_CHECK_INTERVAL), [this.period]);
    });
  }

  async #renew(): Promise<void> {
    let { sent } = this.#lease;
    await this.#repeat("renew", async () => {
      await sleep(this.#renewalInterval - sent.elapsed(), [this.period]);
      if (this.isLost()) return;
      const renewal = await this.#sendRenewal({ signals: [this.ended] });
      sent = renewal.sent;
      if (this.isLost()) return;
      this.#extend(renewal);
      if (this.phase() === "suspended" && this.remaining() > 0) {
        // The holds stay suspended until they are confirmed.
        this.#period = new AbortController();
        this.#verdict.resolve();
        this.#info(`the cluster has confirmed the suspended session ${this.#hexId}`);
      }
      this.#informStandby();
      this.#renewed.resolve();
      this.#renewed = Promise.withResolvers();
      this.#owner.onChange();
      this.#cursor = renewal.cursor ?? "";
      this.#renewals++;
      this.#onRenewal?.(sent.elapsed());
      this.#apply(renewal);
    });
  }

  /** Keeps a session that is presumed lost on the server while handlers run, so that their outcomes count. Never rejects. */
  async #renewForHandlers(): Promise<void> {
    const signals = [this.#expired.signal];
    while (!this.#expired.signal.aborted && [...this.#claims.values()].some((claim) => !claim.isEnded)) {
      const due = sleep(this.#ttl / 3, signals);
      const renewal = await this.#sendRenewal({ timeout: this.#ttl / 3 }).catch((error: unknown) => this.endIfExpired(error));
      if (this.#isRestored(renewal?.cluster_incarnation)) return;
      await due;
    }
  }

  /** Keeps the stream open. It is only a shortcut, because the renewals report the same changes later. */
  async #watch(): Promise<void> {
    const [signals, keepaliveInterval] = [[this.ended], Math.min(this.#ttl / 3, KEEPALIVE_INTERVAL)];
    const options = { signals, keepaliveInterval, isSessionStream: true, endsAtBreak: true, isBackground: true };
    // `lastOpen` is the number of renewals when the stream was last open. Opening the session counts as one.
    for (let failures = 0, lastOpen = -1, hasWarned = false; !this.isLost(); failures++) {
      const before = this.#renewals;
      let wasOpen = false;
      try {
        for await (const update of this.#transport.stream("/v1/session/watch", { session: this.id }, options)) {
          wasOpen = true;
          this.#apply(update);
        }
      } catch (error) {
        this.endIfExpired(error);
        // An attempt that began in an outage says nothing about proxies.
        const isBlocked = !(error instanceof Unavailable) || (before > lastOpen && this.#renewals >= lastOpen + 2);
        if (wasOpen) [failures, lastOpen] = [0, this.#renewals];
        else if (isBlocked && !this.isLost()) {
          const advice = "so grants and losses arrive late, with the renewals; check for a proxy that buffers responses";
          if (!hasWarned) this.warn(`cannot watch session ${this.#hexId}, ${advice}: ${messageOf(error)}`);
          hasWarned = true;
          await sleep(BLOCKED_STREAM_DELAY * (1 + Math.random()), signals);
        }
      }
      // The clients of a failed member reconnect one by one, with their renewals, unless they are waiting.
      if (this.#waiters === 0) await this.#delayReopening();
      await sleep(backoff(failures) + Math.random() * REOPEN_JITTER, signals);
    }
  }

  /** Waits for a renewal and a little longer, or until a hold is waiting or the session ends. */
  async #delayReopening(): Promise<void> {
    const signals = [(this.#wakeStream = new AbortController()).signal, this.ended];
    const renewed = new Promise<number>((resolve) => (this.#onRenewal = resolve));
    const duration = await race(renewed, signals).catch(() => 0);
    // A slow renewal shows that the member is still busy with handshakes.
    await sleep(Math.min(REOPEN_DELAY_FACTOR * Number(duration), this.#ttl), signals);
  }

  #apply({ holds = [], claims }: SessionUpdate): void {
    for (const status of holds) this.#holds.get(int64(status.id))?.update(status);
    if (claims) this.#checkClaims(claims);
  }

  #checkClaims({ revision, jobs = [] }: NonNullable<SessionUpdate["claims"]>): void {
    const listed = new Map(jobs.map((job) => [claimKey(job.queue, job.id, int64(job.fencing_token)), job]));
    for (const [key, claim] of this.#claims) {
      if (claim.token <= int64(revision) && !listed.has(key)) {
        claim.lose(new Lost("JOB_REMOVED", `job ${claim.id} was cancelled, or another client ended its claim`));
      }
    }
    const unknown = [...listed].filter(([key]) => !this.#claims.has(key));
    if (unknown.length > 0 && !this.#isReturningStrays) this.#supervise(this.#returnStrays(unknown));
  }

  /** Returns jobs that no worker knows of. A hung member can serve a poll after its hedge has won. */
  async #returnStrays(unknown: [string, object][]): Promise<void> {
    this.#isReturningStrays = true;
    await Promise.allSettled(this.#polls);
    const options = { signals: [this.ended], isCleanup: () => true, isBackground: true };
    for (const [key, job] of unknown) {
      if (this.#claims.has(key)) continue;
      // The usual error is that the job was finished meanwhile. After any other, the next report lists the job again.
      await this.#transport.call("/v1/queue/return", job, options).catch(() => undefined);
    }
    this.#isReturningStrays = false;
  }

  #renewalBody(): object {
    return { session: this.id, seen_revision: this.#seen, cluster_incarnation: this.#incarnation ?? "0" };
  }

  async #sendRenewal(limits: CallOptions): Promise<SessionRenewal> {
    const body = (): object => ({ ...this.#renewalBody(), cursor: this.#cursor, releases: this.releases.oldest() });
    // The hedges of a whole fleet would be a storm of handshakes, so only a client that waits for something hurries.
    const reserve = (0.1 + 0.05 * Math.random()) * Math.max(this.#ttl, HEDGE_RESERVE_TTL_MIN);
    const firstHedgeDelay = (): number => (this.#waiters + this.#transport.polls > 0 ? 0 : this.remaining() - reserve);
    const hedging = { hedgeDelayMax: this.#ttl / 5, firstHedgeDelay, sessionRemaining: (): number => this.remaining() };
    const options = { ...RECOVERY, isRenewal: true, isTimed: true, ...hedging, ...limits };
    const renewal = await this.#transport.call<SessionRenewal>(RENEW_PATH, body, options);
    this.see(int64(renewal.revision));
    return renewal;
  }

  async #repeat(action: string, step: () => Promise<void>): Promise<void> {
    while (!this.isLost()) {
      try {
        await step();
      } catch (error) {
        this.endIfExpired(error);
        if (this.isLost() || error === this.period.reason) continue;
        this.warn(`cannot ${action} session ${this.#hexId}, retrying: ${messageOf(error)}`);
        await sleep(Math.min(RETRY_PAUSE, this.#ttl / 10), [this.ended]);
      }
    }
  }
}

/** Opens a session on first use, and a new one after it has ended. Reports the state of the current one. */
export class Sessions {
  readonly #transport: Transport;
  readonly #settings: Settings;
  readonly #warnings: Warnings;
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
    this.#warnings = new Warnings(settings.warn);
    for (const hook of settings.hooks) this.subscribe((state) => hook.onState?.(state));
  }

  get isClosed(): boolean {
    return this.#closed.signal.aborted;
  }

  /** Time until the current session is lost unless a renewal succeeds. */
  get timeLeft(): number {
    return this.#current?.isLost() === false ? Math.max(this.#current.remaining(), 0) : 0;
  }

  get id(): bigint | undefined {
    return this.#current?.isLost() === false ? this.#current.id : undefined;
  }

  /** The bare holds whose release has not begun, including lost ones. */
  get bareHolds(): TrackedHold[] {
    return [...this.#unclosed].flatMap((session) => session.holds.filter((hold) => hold.isBare));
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

  /** Returns a session that is neither suspended nor lost, or throws `Unavailable`. */
  async current(signals: Signals, timeout: number): Promise<Session> {
    const waited = new Stopwatch();
    for (;;) {
      this.#closed.signal.throwIfAborted();
      if (this.#current?.isLive()) return this.#current;
      const verdict = this.#current?.phase() === "suspended" ? this.#current.verdict : undefined;
      const pending =
        verdict ?? (this.#opening ??= this.inBackground(() => this.#open()).finally(() => (this.#opening = undefined)));
      const opened = race(pending, [...signals, this.#closed.signal], timeout - waited.elapsed());
      try {
        if ((await foreground(opened)) === TIMED_OUT) throw this.#transport.unavailable(verdict ? RENEW_PATH : OPEN_PATH);
      } catch (error) {
        if (!(error instanceof Unavailable) || waited.elapsed() >= timeout) throw error;
      }
    }
  }

  /** Returns the pending releases that an acquisition of `names` carries, from all of the client's sessions. */
  releasesFor(names: readonly string[], mayWait: boolean): Carried {
    const carried: Carried = { releases: undefined, count: 0, taken: [] };
    for (const { releases } of this.#unclosed) releases.addTo(carried, names, mayWait);
    return carried;
  }

  /** Marks all holds as lost, and closes the sessions on the server. A session with a tenure that is in use expires instead. */
  async close(isInUse: (tenure: Tenure) => boolean): Promise<void> {
    this.#closed.abort(new Closed("the client is closed"));
    this.updateState();
    this.#current?.end(new Lost("SESSION_EXPIRED", "the client was closed"));
    await Promise.all([...this.#unclosed].map((session) => session.closeExcept(isInUse)));
  }

  async #open(): Promise<void> {
    const response = await this.#transport.call<Renewal & { session?: string; ttl_ms?: number }>(
      OPEN_PATH,
      { ttl_ms: this.#settings.ttl, label: this.#settings.label },
      { signals: [this.#closed.signal], isBackground: true, isUrgent: true, isTimed: true },
    );
    this.#closed.signal.throwIfAborted();
    const { session: id, sent, ttl_ms: ttl, safe_ms: safeMs, cluster_incarnation: incarnation } = response;
    if (!id || !ttl || !safeMs) throw new BatonError(`the response to ${OPEN_PATH} lacks session, ttl_ms or safe_ms`);
    const owner: Owner = {
      onChange: () => this.updateState(),
      onClosed: () => this.#unclosed.delete(session),
      closing: this.#closed.signal,
      warnings: this.#warnings,
    };
    const session = new Session(int64(id), { sent, safeMs, ttl, incarnation }, this.#transport, this.#settings, owner);
    this.#unclosed.add(session);
    this.#current = session;
    this.updateState();
  }
}
