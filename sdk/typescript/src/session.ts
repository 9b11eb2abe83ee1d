// The state machine of a session: renewal, the deadline, and the news of its holds and claims.

import { AsyncResource } from "node:async_hooks";

import { foreground, race, sleep, TIMED_OUT, type Cleanup, type Signals } from "./async.js";
import { Stopwatch } from "./clock.js";
import { BatonError, Closed, hasReason, Lost, messageOf, Unavailable } from "./errors.js";
import { shielded, type SessionState } from "./hooks.js";
import { JoinOrder } from "./join-order.js";
import type { Settings } from "./settings.js";
import { Standby } from "./standby.js";
import type { Tenure } from "./tenure.js";
import { ATTEMPT_TIMEOUT, backoff, KEEPALIVE_INTERVAL, type CallOptions, type Transport } from "./transport.js";
import { int64, toLost, type HoldStatus, type LostMessage, type Renewal } from "./wire.js";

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
/** Options of a call that must succeed soon after an outage, but also on a slow cluster. */
export const STEADY = { timeout: Infinity, isSteady: (): boolean => true, isBackground: true };
export const OPEN_PATH = "/v1/session/open";
export const RELEASE_PATH = "/v1/session/release";
export const RENEW_PATH = "/v1/session/renew";

export interface TrackedHold extends Tenure {
  update(status: HoldStatus, isStreamed: boolean): void;
  suspend(error: Lost): void;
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
  /** The releases in progress in all of the client's sessions. */
  releases: JoinOrder;
}

export class Session {
  readonly warn: Settings["warn"];
  /** Time between the deadline and the earliest expiry on the server. */
  readonly stopMargin: number;
  /** The grace period, or 0 if the session is never suspended. */
  readonly grace: number;
  /** Time that suspended work has to resume or stop, before the client releases what it holds. */
  readonly resumeTimeout: number;
  /** Set by a shard worker. The server can have shards for the session that no hold accounts for. */
  mayOwnShards = false;
  readonly #transport: Transport;
  readonly #info: Settings["info"];
  readonly #ttl: number;
  readonly #incarnation: string | undefined;
  readonly #renewalInterval: number;
  readonly #renewalTimeout: number;
  readonly #owner: Owner;
  readonly #ended = new AbortController();
  /** Aborts when the close begins, which supersedes the releases. */
  readonly #superseded = new AbortController();
  readonly #holds = new Map<bigint, TrackedHold>();
  readonly #claims = new Map<string, TrackedClaim>();
  readonly #polls = new Set<Promise<unknown>>();
  /** The holds that are releasing, by ID. Each resolves when its hold is released. */
  readonly #releasing = new Map<bigint, PromiseWithResolvers<void>>();
  #lastHoldId = 0n;
  #lastLocalId = 0n;
  /** The highest revision of the session's fencing tokens and renewals. */
  #seen = 0n;
  #period = new AbortController();
  #verdict: PromiseWithResolvers<void> = Promise.withResolvers();
  /** The deadline is `safeMs` after `sent` was started. */
  #lease: { sent: Stopwatch; safeMs: number };
  #renewed: PromiseWithResolvers<void> = Promise.withResolvers();
  /** Number of job handlers in progress. */
  #handlers = 0;
  #standby: Standby | undefined;
  #closing: Promise<void> | undefined;
  /** Whether the last successful renewal took longer than the usual attempt timeout. */
  #isSlow = false;
  #isExpired = false;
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
    this.#info = settings.info;
    this.#ttl = lease.ttl;
    this.#incarnation = lease.incarnation;
    this.grace = settings.sessionGrace;
    this.stopMargin = Math.max(settings.stopMargin, lease.ttl - lease.safeMs);
    this.resumeTimeout = Math.max(this.grace, this.stopMargin);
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

  /** Aborts with `Lost` when the session ends or is suspended. A confirmation replaces it. */
  get period(): AbortSignal {
    return this.#period.signal;
  }

  /** Resolves when the latest suspension ends. */
  get verdict(): Promise<void> {
    return this.#verdict.promise;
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
  async runHandler(handler: () => Promise<unknown>): Promise<void> {
    if (++this.#handlers > 1 && !this.#standby && this.isLive()) this.#startStandby();
    this.#allowStandby();
    try {
      await handler();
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
    if (this.ended.aborted) return this.#isExpired ? "expired" : "lost";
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
    const hasOnlyClaims = this.#holds.size + this.#releasing.size === 0 && !this.mayOwnShards;
    this.#ended.abort(error);
    this.#endPeriod(error);
    this.#verdict.resolve();
    if (error.code === "RENEWAL_FAILED" && hasOnlyClaims) void this.#renewForHandlers();
    this.#owner.onChange();
    for (const dependent of [...this.#holds.values(), ...this.#claims.values()]) dependent.lose(error);
    this.#closeIfUnused();
  }

  /** Ends the session if `error` says that it has expired on the server. */
  endIfExpired(error: unknown): void {
    if (!(error instanceof Lost && hasReason(error, "SESSION_EXPIRED"))) return;
    this.end(error);
    this.#expire();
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
   * Ends a hold, and returns its loss if the server reports one. Never rejects: a release that is not delivered within `timeout` is
   * retried in the background. Does not wait while the session is suspended or lost.
   */
  async releaseHold(id: bigint, names: readonly string[], timeout: number, latest: number): Promise<Lost | undefined> {
    const released: PromiseWithResolvers<void> = Promise.withResolvers();
    this.#releasing.set(id, released);
    for (const name of names) void this.#owner.releases.add(name, true, released.promise);
    this.removeHold(id);
    try {
      if (timeout > 0 && this.isLive()) {
        const { lost } = await this.#sendRelease(id, { timeout, latest, signals: [this.period] });
        return lost && toLost(lost);
      }
    } catch (error) {
      this.endIfExpired(error);
      if (error instanceof Lost && hasReason(error, "SESSION_EXPIRED")) return error;
    }
    if (this.phase() === "expired") this.#expire();
    else this.cleanUp((options) => this.#sendRelease(id, options));
    return undefined;
  }

  isReleasing(id: bigint): boolean {
    return this.#releasing.has(id);
  }

  /**
   * Retries a release in the background, even after the session is lost. A new Raft leader extends
   * every lease, so whatever the client leaves behind blocks others for another TTL.
   */
  cleanUp(release: (options: CallOptions) => Promise<unknown>): void {
    const retry = async (): Promise<void> => {
      for (let failures = 0; ; failures++) {
        try {
          await release({ ...STEADY, signals: [this.#superseded.signal] });
          return;
        } catch (error) {
          // A live session keeps what it has not released, so it also retries after a refusal.
          this.endIfExpired(error);
          if (this.isLost()) return;
          if (failures === 0) this.warn(`cannot release a hold of session ${this.#hexId}, retrying: ${messageOf(error)}`);
          await sleep(backoff(failures), [this.ended]);
        }
      }
    };
    this.#supervise(retry());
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
    const timeout = Math.min(this.#ttl, 3 * ATTEMPT_TIMEOUT);
    if (![...this.#holds.values(), ...this.#claims.values()].some(isInUse)) {
      await race(this.#close(), [], timeout);
      return;
    }
    const unused = [...this.#holds].filter(([id, hold]) => id > 0 && !isInUse(hold)).map(([id]) => id);
    await Promise.allSettled([...unused, ...this.#releasing.keys()].map((id) => this.#sendRelease(id, { ...STEADY, timeout })));
  }

  /** Releases everything. Retries until the cluster responds or the client is closed. Never rejects. */
  #close(): Promise<void> {
    this.#superseded.abort();
    return (this.#closing ??= this.#transport
      .call("/v1/session/close", { session: this.id }, { ...STEADY, isUrgent: true })
      .catch(() => undefined)
      .then(() => {
        this.#expire();
        this.#owner.onClosed();
      }));
  }

  /** Records that the server no longer has the session, and therefore none of its holds. */
  #expire(): void {
    this.#isExpired = true;
    for (const released of this.#releasing.values()) released.resolve();
    this.#releasing.clear();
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
    for (const hold of [...this.#holds.values()]) hold.suspend(error);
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
    const timing = { overdue: this.#renewalInterval + checkInterval, checkInterval, timeout: Math.ceil(this.#renewalTimeout) };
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
      this.#transport.slowdown = sent.elapsed() > ATTEMPT_TIMEOUT ? 2 : 1;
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
    });
    this.#transport.slowdown = 1;
  }

  /** Keeps a session that is presumed lost on the server while handlers run, so that their outcomes count. Never rejects. */
  async #renewForHandlers(): Promise<void> {
    const { closed } = this.#transport;
    while (!closed.aborted && [...this.#claims.values()].some((claim) => !claim.isEnded)) {
      try {
        const { sent, cluster_incarnation: incarnation } = await this.#sendRenewal({ timeout: this.#ttl / 3 });
        if (this.#isRestored(incarnation)) return;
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

  #renewalBody(): object {
    return { session: this.id, seen_revision: this.#seen, cluster_incarnation: this.#incarnation ?? "0" };
  }

  async #sendRenewal(limits: CallOptions): Promise<Renewal> {
    // Otherwise every renewal on a slow cluster would fail over, which keeps the watch closed.
    const renewalTimeout = this.#renewalTimeout * (this.#isSlow ? 2 : 1);
    const options = { ...STEADY, renewalTimeout, isTimed: true, ...limits };
    const renewal = await this.#transport.call<Renewal>(RENEW_PATH, this.#renewalBody(), options);
    this.see(int64(renewal.revision));
    this.#isSlow = renewal.sent.elapsed() > this.#renewalTimeout;
    return renewal;
  }

  async #sendRelease(id: bigint, options: CallOptions): Promise<{ lost?: LostMessage }> {
    const response = await this.#transport.call(RELEASE_PATH, { session: this.id, id }, options);
    this.#releasing.get(id)?.resolve();
    this.#releasing.delete(id);
    return response;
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
  /** The holds that are releasing in any session, by name. */
  readonly releases = new JoinOrder();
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
    return this.#current?.isLost() === false ? Math.max(this.#current.remaining(), 0) : 0;
  }

  get id(): bigint | undefined {
    return this.#current?.isLost() === false ? this.#current.id : undefined;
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
      releases: this.releases,
    };
    const session = new Session(int64(id), { sent, safeMs, ttl, incarnation }, this.#transport, this.#settings, owner);
    this.#unclosed.add(session);
    this.#current = session;
    this.updateState();
  }
}
