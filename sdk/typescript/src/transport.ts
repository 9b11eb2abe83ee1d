// Calls and streams with failover, retries and login.

import { randomUUID } from "node:crypto";
import { setImmediate } from "node:timers/promises";
import { debuglog } from "node:util";

import { inOrder } from "./addresses.js";
import {
  after,
  foreground,
  isAborted,
  race,
  sleep,
  Slots,
  throwIfAborted,
  TIMED_OUT,
  type Cleanup,
  type Signals,
} from "./async.js";
import { BATCH_REFUSALS, BATCHED_LENGTH_MAX, BATCHED_PATHS, Batcher, encodeBatch, resultAt } from "./batch.js";
import { now, Stopwatch } from "./clock.js";
import { Endpoint, Failure, POOL_SIZE, Refusal, type Exchange, type Lane } from "./endpoint.js";
import { Closed, hasReason, OutcomeUnknown, precedesDeduplication, serverError, Unavailable, Unsupported } from "./errors.js";
import type { Settings } from "./settings.js";
import type { StandbyRequest } from "./standby.js";
import { base64, encode } from "./wire.js";

const debug = debuglog("baton");

/** The oldest cluster that this client supports. */
const FLOOR = { level: 22, version: "0.2.0" };
export const CAPABILITIES_PATH = "/v1/capabilities";

/** Timeout of the first attempt at an endpoint. It doubles with each timeout there, so that a slow cluster still succeeds. */
export const ATTEMPT_TIMEOUT = 1500;
const ATTEMPT_GROWTH_MAX = 8;
/** An attempt of a steady call stays open for this many timeouts, so at most as many overlap. */
const OVERLAP_MAX = 8;
const BACKOFF_MIN = 25;
const BACKOFF_MAX = 500;
/** A slow handshake after a failover means that many clients are reconnecting. Deferred streams then wait this many times as long. */
const CONGESTION_FACTOR = 20;
const CONGESTION_DELAY_MAX = 5000;
/** Upper bound of the random delay before a broken stream reopens. */
const REOPEN_JITTER = 200;
/** A client returns to its preferred endpoint after one to three times this long without a failover. */
const FAILBACK_DELAY = 15_000;
/** Time for which calls are sent alone after a proxy has refused a batch. */
const UNBATCHED_PERIOD = 60_000;
/** Interval between the keepalives of a stream, except for a session with a short TTL. */
export const KEEPALIVE_INTERVAL = 10_000;
/** Time for which a member holds a long poll. By default, Envoy ends a response after 15 s. */
export const POLL_WAIT = 10_000;

export interface CallOptions {
  /** Time for all attempts. Default: the client's `commandTimeout`, plus `wait`. */
  timeout?: number;
  /** How far a backlog of other calls may postpone the deadline, on the clock of `now`. Default: without limit, unless `timeout` is set. */
  latest?: number;
  signals?: Signals;
  /** Makes the call a write, which the cluster deduplicates by this ID. */
  requestId?: string;
  fencingToken?: bigint;
  /** Makes the call a long poll, which the member may hold for this long. */
  wait?: number;
  /** Body of a long poll's retries, which then do not wait. */
  retryBody?: object;
  /** Makes the call a renewal, which has its own connection and this timeout for its first attempt. */
  renewalTimeout?: number;
  /** Skips the wait for a slot in the pool. */
  isUrgent?: boolean;
  /** While true, attempts do not grow but stay open after their timeout, and any of them counts. */
  isSteady?: () => boolean;
  /** Keeps the call out of batches, which it could delay. */
  mayBlock?: boolean;
  /** Throws `Unavailable` instead of retrying, unless an attempt may have taken effect. */
  isOptional?: boolean;
  /** Lets the process exit during the call. */
  isBackground?: boolean;
  /** Adds the field `sent` of a `Renewal` to the response. */
  isTimed?: boolean;
  /** Runs after a failed attempt that may have taken effect. */
  onDoubt?: () => void;
  /** Sends no token, and fails over after a response without a version, which is not Baton's. */
  isFloorCheck?: boolean;
}

export interface StreamOptions extends Pick<CallOptions, "timeout" | "signals" | "isBackground"> {
  keepaliveInterval?: number;
  /** Maximum time for which each attempt first waits until the current endpoint has served another call. */
  deferral?: number;
  /** Throws `Unavailable` after failing over, instead of reopening the stream. */
  isSingleAttempt?: boolean;
  /** Runs after each failed attempt, before the stream is reopened. */
  onBreak?: (error: unknown) => void;
}

/** Returns an exponential backoff with jitter. */
export function backoff(round: number): number {
  return Math.min(BACKOFF_MIN * 2 ** round, BACKOFF_MAX) * (0.5 + Math.random() / 2);
}

function authorization(token: string | undefined): Record<string, string> {
  return token ? { Authorization: token } : {};
}

function laneOf({ renewalTimeout, deferral }: CallOptions & StreamOptions): Lane {
  if (renewalTimeout !== undefined) return "renewal";
  return deferral ? "sessionStream" : "shared";
}

/** Whether an attempt that has failed with `error` may have taken effect. */
function mayBeApplied(error: unknown): boolean {
  return error instanceof Refusal
    ? !["UNAVAILABLE", "OVERLOADED"].includes(error.reason)
    : error instanceof Failure && error.mayBeSent;
}

/** The state of one call across its attempts. */
class Call {
  readonly timeouts = new Map<Endpoint, number>();
  readonly unsupported = new Set<Endpoint>();
  /** Start of the wait for its turn that has not postponed the deadline yet. */
  queued = Infinity;
  failures = 0;
  /** Whether the current attempt is steady. */
  isSteady = false;
  /** The transport's `slowdown` when the current attempt began. */
  slowdown = 1;
  mayHaveEffect = false;
  lastReason: string | undefined;
  /** Receives the outcome of a steady attempt that has stayed open after its timeout. */
  onLate: ((outcome: Outcome) => void) | undefined;
  /** Whether the call takes turns with other short calls. */
  readonly isPooled: boolean;

  constructor(
    readonly path: string,
    public body: string,
    public options: CallOptions,
    public signals: Signals,
    public deadline: number,
  ) {
    this.isPooled = !options.wait && options.renewalTimeout === undefined && !options.isUrgent;
  }

  /** Timeout of an attempt before any growth. */
  get attemptTimeout(): number {
    return this.options.renewalTimeout ?? ATTEMPT_TIMEOUT * this.slowdown;
  }

  remaining(): number {
    return this.deadline - now();
  }

  noteDoubt(): void {
    this.mayHaveEffect = true;
    this.options.onDoubt?.();
  }
}

/** Resolves at the timeout of a steady attempt, or when its call ends. */
async function timeOut({ attemptTimeout, signals }: Call, exchange: Exchange): Promise<void> {
  await sleep(attemptTimeout, signals);
  // The timeout restarts once the connection is established.
  await sleep(exchange.connecting, signals);
  // After the event loop was blocked, timers fire before it reads what has arrived meanwhile.
  await setImmediate();
}

/** A period during which the client uses one endpoint. Its end breaks off the streams and waiting renewals there. */
interface Route {
  endpoint: Endpoint;
  left: AbortController;
  /** Aborts at a failback, which moves only the session's stream. Other streams stay, so that their views remain current. */
  movedBack: AbortController;
}

interface Attempt {
  route: Route;
  token: string | undefined;
  exchange: Exchange;
  began: number;
  sent: Stopwatch | undefined;
}

/** The end of one attempt of a unary call. An error without an attempt is final. Without either, the call just tries again. */
interface Outcome {
  attempt?: Attempt | undefined;
  response?: object;
  error?: unknown;
}

const REQUIRE_LEADER = { "Grpc-Metadata-Hasleader": "true" };
/** A linearizable read, which only a member with quorum serves. */
const PROBE = { path: "/v3/kv/range", body: encode({ key: base64("health"), count_only: true }) };
const LOGIN_PATH = "/v3/auth/authenticate";
/** The server accepts the expired token of a live session on these paths, so they do not wait for a login. */
const RENEWAL_PATHS = ["/v1/session/renew", "/v1/shards/sync"];

export class Transport {
  /** Factor for attempt timeouts, so that calls on a slow cluster do not close the watch. */
  slowdown = 1;
  readonly #settings: Settings;
  readonly #endpoints: Endpoint[];
  readonly #slots = new Slots(POOL_SIZE);
  readonly #batchers = this.#newBatchers();
  /** A batch has one timeout, which must grow for ordinary calls but not for steady ones. */
  readonly #steadyBatchers = this.#newBatchers();
  readonly #closed = new AbortController();
  /** The long polls in progress, except renewals. They outlast their route unless their endpoint fails a probe. */
  readonly #polls = new Set<Attempt>();
  readonly #probed = new Set<Endpoint>();
  #route: Route;
  /** Aborts once the current endpoint has served a call since the last failover. */
  #proven = new AbortController();
  #hasFailedOver = false;
  /** When deferred streams may open on the current endpoint. */
  #settled = -Infinity;
  /** Number of renewals in progress. */
  #renewals = 0;
  /** Undefined until the next login. Empty if none is needed. */
  #token: string | undefined;
  /** The most recent token, until the server rejects it for a renewal. */
  #renewalToken: string | undefined;
  #login: Promise<void> | undefined;
  #floorCheck: Promise<void> | undefined;
  /** Set for good, so that renewals and failovers never wait for a check. */
  #meetsFloor = false;
  #responded = -Infinity;
  #wasServed = false;
  #unbatchedUntil = -Infinity;
  #cancelFailback: Cleanup | undefined;

  constructor(settings: Settings) {
    this.#settings = settings;
    const { endpoints, endpointOrder, tls } = settings;
    this.#endpoints = inOrder(endpoints, endpointOrder).map((url) => new Endpoint(url, tls, endpointOrder));
    this.#route = this.#routeTo(0);
    this.#token = settings.credentials ? undefined : (settings.token ?? "");
  }

  /** Aborts when the transport is closed. */
  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  /** When a member last responded to a pooled call, on the clock of `now`. */
  get responded(): number {
    return this.#responded;
  }

  /** Makes a unary call that is safe to repeat, or a write if `requestId` is set. */
  call<T extends object>(path: string, body: object, options: CallOptions = {}): Promise<T> {
    const call = this.#start(path, body, options);
    let response = (options.isSteady ? this.#overlapping(call) : this.#unary(call)) as Promise<T>;
    if (options.renewalTimeout !== undefined) {
      this.#renewals++;
      response = response.finally(() => this.#renewals--);
    }
    return options.isBackground ? response : foreground(response);
  }

  /** Makes a unary call that takes effect once, however often it is retried. */
  async write<T extends object>(path: string, body: object, options: CallOptions = {}): Promise<T> {
    let doubts = 0;
    const onDoubt = (): void => {
      doubts++;
      options.onDoubt?.();
    };
    try {
      return await this.call<T>(path, body, { requestId: randomUUID(), ...options, onDoubt });
    } catch (cause) {
      if (doubts === 0 || !precedesDeduplication(cause)) throw cause;
      throw new OutcomeUnknown(`${path} may or may not have taken effect: ${cause.message}`, { reason: cause.reason, cause });
    }
  }

  /** Yields a stream's responses, and reopens it whenever it ends. `timeout` applies only until the first response. */
  async *stream<T extends object>(path: string, body: object, options: StreamOptions = {}): AsyncGenerator<T, never> {
    const responses = this.#stream(path, body, options);
    try {
      for (;;) yield (await (options.isBackground ? responses.next() : foreground(responses.next()))).value as T;
    } finally {
      await responses.return(undefined as never);
    }
  }

  /** Describes a call for another thread to make. */
  describe(path: string, body: object): StandbyRequest {
    const current = this.#endpoints.indexOf(this.#route.endpoint);
    const endpoints = [...this.#endpoints.slice(current), ...this.#endpoints.slice(0, current)];
    const headers = { "Content-Type": "application/json", ...authorization(this.#tokenFor(path)) };
    return { urls: endpoints.map(({ url }) => url.origin + path), headers, body: encode(body), tls: this.#settings.tls };
  }

  /** Describes why no endpoint has served a call. */
  unavailable(path: string, reason?: string): Unavailable {
    return new Unavailable(`no endpoint served ${path}: ${this.#failures()}`, { reason });
  }

  close(): void {
    this.#closed.abort(new Closed("the client is closed"));
    this.#cancelFailback?.();
    for (const endpoint of this.#endpoints) endpoint.close();
  }

  #start(path: string, body: object, options: CallOptions): Call {
    const timeout = options.timeout ?? this.#settings.commandTimeout + (options.wait ?? 0);
    return new Call(path, encode(body), options, [...(options.signals ?? []), this.closed], now() + timeout);
  }

  /** Like `unary`, but a late success or final refusal of an earlier attempt also ends the call. */
  #overlapping(call: Call): Promise<object> {
    const [ended, late] = [new AbortController(), Promise.withResolvers<object>()];
    call.signals = [...call.signals, ended.signal];
    call.onLate = ({ attempt, response, error }) => {
      try {
        if (attempt && response) late.resolve(this.#onResponse(call, attempt, response));
        else if (attempt && error instanceof Refusal) this.#onRefusal(call, attempt, error);
      } catch (final) {
        ended.abort(final);
      }
    };
    return Promise.race([this.#unary(call), late.promise]).finally(() => ended.abort("the call has ended"));
  }

  async #unary(call: Call): Promise<object> {
    const { wait, retryBody, renewalTimeout, isSteady } = call.options;
    const isPoll = Boolean(wait) && renewalTimeout === undefined;
    for (;;) {
      await this.#prepare(call);
      // Overlapping uploads of a large request would starve each other on a slow link.
      call.isSteady = call.body.length <= BATCHED_LENGTH_MAX && isSteady?.() === true;
      const breakOff = wait && !isPoll ? [this.#route.left.signal] : [];
      const { attempt, response, error } = await (call.isPooled
        ? this.#attemptInTurn(call)
        : this.#attempt(call, breakOff, isPoll));
      if (!attempt) {
        if (error === undefined) continue;
        throw error as Error;
      }
      if (response) return this.#onResponse(call, attempt, response);
      if (retryBody) [call.body, call.options] = [encode(retryBody), { ...call.options, wait: 0 }];
      await this.#recover(call, attempt, error);
    }
  }

  /** Never rejects. */
  async #attempt(call: Call, breakOff: Signals = [], isPoll = false): Promise<Outcome> {
    let attempt: Attempt;
    try {
      attempt = this.#send(call, breakOff, {});
    } catch (error) {
      return { error };
    }
    if (isPoll) this.#polls.add(attempt);
    const outcome = this.#receive(call, attempt);
    if (!call.isSteady) return await outcome;
    const timely = await Promise.race([outcome, timeOut(call, attempt.exchange)]);
    if (!timely) void outcome.then(call.onLate);
    return timely ?? { attempt, error: new Failure("timeout", true, `no response within ${call.attemptTimeout} ms`) };
  }

  async #receive(call: Call, attempt: Attempt): Promise<Outcome> {
    try {
      const response = await attempt.exchange.message();
      if (call.options.isFloorCheck && !("version" in response && response.version)) {
        throw new Failure("broken", true, `the response to ${call.path} has no version`);
      }
      return { attempt, response };
    } catch (error) {
      return { attempt, error };
    } finally {
      attempt.exchange.close();
      this.#polls.delete(attempt);
    }
  }

  /** Makes an attempt of a short call, which may have to wait for others. */
  #attemptInTurn(call: Call): Promise<Outcome> {
    const { mayBlock, fencingToken } = call.options;
    const batcher = (call.isSteady ? this.#steadyBatchers : this.#batchers).get(call.path);
    const fits = !mayBlock && fencingToken === undefined && call.body.length <= BATCHED_LENGTH_MAX;
    call.queued = now();
    return batcher && fits && call.queued >= this.#unbatchedUntil ? this.#attemptInBatch(batcher, call) : this.#attemptInPool(call);
  }

  async #attemptInPool(call: Call): Promise<Outcome> {
    if (!(await this.#slots.take(call.signals, () => this.#postpone(call)))) throw this.#giveUp(call);
    this.#postpone(call);
    const outcome = await this.#attempt(call);
    this.#slots.release();
    return outcome;
  }

  async #attemptInBatch(batcher: Batcher<Call, Outcome>, call: Call): Promise<Outcome> {
    const entry = batcher.add(call);
    try {
      while (entry.state !== "alone") {
        const remaining = entry.state === "queued" ? this.#postpone(call) : call.remaining();
        if (remaining <= 0) break;
        const outcome = await race(entry.outcome.promise, call.signals, remaining);
        if (outcome !== TIMED_OUT) return outcome;
      }
      if (entry.state === "alone") return await entry.outcome.promise;
    } catch {
      // One of the call's signals has aborted.
    } finally {
      batcher.withdraw(entry);
    }
    // The request goes on without its caller.
    if (entry.state !== "queued") call.noteDoubt();
    throwIfAborted(call.signals);
    throw this.#giveUp(call);
  }

  #newBatchers(): Map<string, Batcher<Call, Outcome>> {
    return new Map(BATCHED_PATHS.map((path) => [path, new Batcher((calls: Call[]) => this.#attemptAll(path, calls))]));
  }

  /** Makes one attempt of each call, in one request. Never rejects. */
  async #attemptAll(path: string, calls: Call[]): Promise<Outcome[]> {
    for (const call of calls) this.#postpone(call);
    if (calls.length === 1) return Promise.all(calls.map((call) => this.#attempt(call)));
    const { endpoint } = this.#route;
    const deadline = Math.max(...calls.map((call) => call.deadline));
    const batch = new Call(`${path}/batch`, encodeBatch(calls), {}, [this.closed], deadline);
    batch.isSteady = calls.every((call) => call.isSteady);
    batch.onLate = ({ attempt, response }) => {
      if (response) calls.forEach((call, index) => call.onLate?.({ attempt, ...resultAt(response, index) }));
    };
    batch.timeouts.set(endpoint, Math.max(...calls.map((call) => call.timeouts.get(endpoint) ?? 0)));
    const outcome = await this.#attempt(batch);
    const { attempt, response } = outcome;
    if (response) return calls.map((_, index) => ({ attempt, ...resultAt(response, index) }));
    if (!BATCH_REFUSALS.includes(attempt?.exchange.status ?? 0)) {
      // Fails over before the next batch, and even if all callers have left.
      if (attempt && outcome.error instanceof Failure && !this.closed.aborted) this.#onFailure(batch, attempt, outcome.error);
      return calls.map(() => outcome);
    }
    this.#unbatchedUntil = now() + UNBATCHED_PERIOD;
    // A proxy may have tried a member first.
    if (outcome.error instanceof Failure) for (const call of calls) call.noteDoubt();
    return calls.map(() => ({}));
  }

  /** Returns a queued call's remaining time. A backlog that is being served is not an outage, so the wait for it does not count. */
  #postpone(call: Call): number {
    const { timeout, latest = timeout === undefined ? Infinity : -Infinity } = call.options;
    if (this.#responded > call.queued) {
      call.deadline = Math.max(call.deadline, Math.min(call.deadline + this.#responded - call.queued, latest));
      call.queued = this.#responded;
    }
    return call.remaining();
  }

  async *#stream(path: string, body: object, options: StreamOptions): AsyncGenerator<object, never> {
    const silenceTimeout = 2 * (options.keepaliveInterval ?? KEEPALIVE_INTERVAL) + ATTEMPT_TIMEOUT;
    let call = this.#start(path, body, options);
    for (;;) {
      if (options.deferral) await this.#defer(call, options.deferral);
      await this.#prepare(call);
      const movedBack = options.deferral ? this.#route.movedBack.signal : undefined;
      const attempt = this.#send(call, [this.#route.left.signal, movedBack], { ...REQUIRE_LEADER });
      let isOpen = false;
      try {
        for await (const response of attempt.exchange.messages(silenceTimeout)) {
          throwIfAborted(call.signals);
          this.#onSuccess(call, attempt);
          isOpen = true;
          yield response;
        }
      } catch (error) {
        attempt.exchange.close();
        if (movedBack?.aborted) continue;
        options.onBreak?.(error);
        if (isOpen) call = this.#start(path, body, { ...options, timeout: Infinity });
        // A proxy may end every response after some time. If the member is down, the next attempt fails over.
        if (isOpen && error instanceof Failure && error.kind === "broken") throwIfAborted(call.signals);
        else await this.#recover(call, attempt, error);
        if (options.isSingleAttempt) throw this.unavailable(path);
        // Bounds the rate of reconnects if streams end right after their first response, and spreads those of many clients.
        if (isOpen) await sleep(BACKOFF_MIN + Math.random() * REOPEN_JITTER, call.signals);
      } finally {
        attempt.exchange.close();
      }
    }
  }

  /** Lets renewals reconnect before a stream does. */
  async #defer(call: Call, deferral: number): Promise<void> {
    while (call.remaining() > 0) {
      await sleep(Math.min(deferral, call.remaining()), [...call.signals, this.#proven.signal]);
      throwIfAborted(call.signals);
      if (this.#proven.signal.aborted) {
        const left = this.#route.left.signal;
        if (this.#settled > now()) await sleep(this.#settled - now(), [...call.signals, left]);
        if (!left.aborted) return;
      } else if (this.#renewals === 0) return;
    }
  }

  /** Checks the floor and logs in if necessary. Throws if the call must not make an attempt. */
  async #prepare(call: Call): Promise<void> {
    for (;;) {
      throwIfAborted(call.signals);
      if (call.remaining() <= 0) throw this.#giveUp(call);
      if (!this.#meetsFloor && call.path.startsWith("/v1/") && call.path !== CAPABILITIES_PATH) {
        await this.#awaitFloorCheck(call);
        continue;
      }
      if (this.#tokenFor(call.path) !== undefined || call.path === LOGIN_PATH || call.options.isFloorCheck) return;
      this.#login ??= this.#logIn().finally(() => (this.#login = undefined));
      if ((await race(this.#login, call.signals, call.remaining())) === TIMED_OUT) throw this.#giveUp(call);
    }
  }

  /** Starts a check, or waits for that of a concurrent call. */
  async #awaitFloorCheck(call: Call): Promise<void> {
    if (!this.#floorCheck) {
      return (this.#floorCheck = this.#checkFloor(call).finally(() => (this.#floorCheck = undefined)));
    }
    // Only the floor's error, which has no reason, is shared. After any other, such as the first
    // call's cancellation, this call starts its own check.
    const verdict = this.#floorCheck.catch((error: unknown) => {
      if (error instanceof Unsupported && !error.reason) throw error;
    });
    await race(verdict, call.signals, call.remaining());
  }

  /**
   * Throws unless the cluster is new enough, because an older member can ignore a field such as the
   * filter of a purge. The check has the call's limits, but cannot put its outcome in doubt.
   */
  async #checkFloor(call: Call): Promise<void> {
    type Response = { version: string; cluster_version?: string; feature_level?: number };
    const limits = { timeout: call.remaining(), signals: call.signals };
    const options = { ...limits, isFloorCheck: true, isUrgent: true, isBackground: true };
    const response = await this.call<Response>(CAPABILITIES_PATH, {}, options);
    this.#meetsFloor = (response.feature_level ?? 0) >= FLOOR.level;
    if (this.#meetsFloor) return;
    const found = response.cluster_version || response.version;
    throw new Unsupported(
      `this client needs Baton ${FLOOR.version} or later, but the cluster runs ${found}: upgrade all members first`,
    );
  }

  #tokenFor(path: string): string | undefined {
    return this.#token ?? (RENEWAL_PATHS.includes(path) ? this.#renewalToken : undefined);
  }

  async #logIn(): Promise<void> {
    try {
      const options = { isUrgent: true, isBackground: true };
      const response = await this.call<{ token?: string }>(LOGIN_PATH, this.#settings.credentials ?? {}, options);
      this.#token = this.#renewalToken = response.token ?? "";
    } catch (error) {
      if (hasReason(error, "AUTH_NOT_ENABLED")) this.#token = "";
      // Each waiting call decides by its own deadline whether to try again.
      else if (!(error instanceof Unavailable)) throw error;
    }
  }

  #send(call: Call, breakOff: Signals, headers: Record<string, string>): Attempt {
    throwIfAborted(call.signals);
    const { requestId, fencingToken, renewalTimeout, wait = 0, isTimed, isFloorCheck } = call.options;
    const route = this.#route;
    const token = isFloorCheck ? undefined : this.#tokenFor(call.path);
    call.slowdown = this.slowdown;
    if (requestId !== undefined) headers["Grpc-Metadata-Baton-Request-Id"] = requestId;
    if (fencingToken !== undefined) headers["Grpc-Metadata-Baton-Fencing-Token"] = fencingToken.toString();
    if (renewalTimeout !== undefined) headers["Grpc-Metadata-Baton-Attempt-Timeout"] = `${String(Math.round(renewalTimeout))}m`;
    const growthMax = renewalTimeout === undefined ? ATTEMPT_GROWTH_MAX : 2;
    const growth = call.isSteady ? OVERLAP_MAX : Math.min(2 ** (call.timeouts.get(route.endpoint) ?? 0), growthMax);
    const sent = isTimed ? new Stopwatch() : undefined;
    const exchange = route.endpoint.send({
      path: call.path,
      body: call.body,
      headers: Object.assign(headers, authorization(token)),
      lane: laneOf(call.options),
      wasServed: this.#wasServed,
      dialTimeout: Math.min(this.#settings.dialTimeout, renewalTimeout ?? Infinity) * growth,
      responseTimeout: call.attemptTimeout * growth + wait,
      deadline: Math.min(call.deadline, call.isSteady ? now() + call.attemptTimeout * OVERLAP_MAX : Infinity),
      signals: [...call.signals, ...breakOff],
    });
    return { route, token, exchange, began: now(), sent };
  }

  #onResponse(call: Call, attempt: Attempt, response: object): object {
    this.#onSuccess(call, attempt);
    if (call.isPooled) this.#responded = now();
    return attempt.sent ? { ...response, sent: attempt.sent } : response;
  }

  #onSuccess(call: Call, attempt: Attempt): void {
    this.#onServed(attempt);
    this.#wasServed ||= call.path.startsWith("/v1/");
  }

  #onServed({ route, exchange }: Attempt): void {
    route.endpoint.lastFailure = undefined;
    if (route !== this.#route || this.#proven.signal.aborted) return;
    if (this.#hasFailedOver) this.#settled = now() + Math.min(CONGESTION_FACTOR * exchange.connecting, CONGESTION_DELAY_MAX);
    this.#proven.abort();
  }

  /** Handles a failed attempt: throws if the error is final, and otherwise fails over and backs off as needed. */
  async #recover(call: Call, attempt: Attempt, error: unknown): Promise<void> {
    if (isAborted(call.signals) && mayBeApplied(error)) call.noteDoubt();
    throwIfAborted(call.signals);
    if (error instanceof Refusal) this.#onRefusal(call, attempt, error);
    else if (error instanceof Failure) this.#onFailure(call, attempt, error);
    else throw error;
    if (call.mayHaveEffect) call.options.onDoubt?.();
    else if (call.options.isOptional) throw this.#giveUp(call);
    debug("%s at %s: %s", call.path, attempt.route.endpoint.url.origin, error.message);
    if (error instanceof Failure && error.kind === "stale") return;
    const count = this.#endpoints.length;
    const round = Math.floor(call.failures++ / count);
    if (attempt.route !== this.#route && call.failures % count !== 0) return;
    await sleep(Math.min(backoff(round), call.remaining()), call.signals);
  }

  #onFailure(call: Call, attempt: Attempt, failure: Failure): void {
    const { route, began } = attempt;
    const { endpoint } = route;
    call.mayHaveEffect ||= failure.mayBeSent;
    if (failure.kind === "stale") return endpoint.reset();
    // An attempt that had only the last moments of its call says nothing about the endpoint.
    const wasBrief = now() - began < Math.min(ATTEMPT_TIMEOUT, this.#settings.commandTimeout / 2);
    if (failure.kind === "timeout" && wasBrief && call.remaining() <= 0) return;
    if (failure.kind === "timeout") call.timeouts.set(endpoint, (call.timeouts.get(endpoint) ?? 0) + 1);
    // Keep the more informative failure if this attempt was merely cut short.
    if (route.left.signal.aborted || call.remaining() <= 0) endpoint.lastFailure ??= failure.message;
    else endpoint.lastFailure = failure.message;
    this.#leave(attempt);
  }

  #onRefusal(call: Call, attempt: Attempt, { reason, message }: Refusal): void {
    const { route, token } = attempt;
    const final = (): Error => serverError(reason, message, call.options.requestId !== undefined);
    switch (reason) {
      case "UNAUTHENTICATED":
        if (!this.#settings.credentials || call.path === LOGIN_PATH) throw final();
        if (this.#token === token) this.#token = undefined;
        if (this.#renewalToken === token && RENEWAL_PATHS.includes(call.path)) this.#renewalToken = undefined;
        break;
      case "UNSUPPORTED":
        if (call.unsupported.add(route.endpoint).size === this.#endpoints.length) throw final();
        this.#leave(attempt);
        break;
      case "OUTCOME_UNKNOWN":
        call.mayHaveEffect = true;
        this.#leave(attempt);
        break;
      case "UNAVAILABLE":
        this.#leave(attempt);
        break;
      case "SUPERSEDED":
        call.mayHaveEffect = true;
        break;
      case "OVERLOADED":
        break;
      default:
        // Recovery must outlast a transient fault of a member.
        if (reason === "INTERNAL" && call.isSteady) break;
        this.#onServed(attempt);
        // A final refusal, such as `Busy`, is a response too.
        if (call.isPooled) this.#responded = now();
        throw final();
    }
    call.lastReason = reason;
    route.endpoint.lastFailure = message;
  }

  /** Moves on to the next endpoint, unless a concurrent call already has. */
  #leave({ route, exchange }: Attempt): void {
    if (route !== this.#route) return;
    this.#route = this.#routeTo(this.#endpoints.indexOf(route.endpoint) + 1);
    this.#hasFailedOver = true;
    if (this.#proven.signal.aborted) this.#proven = new AbortController();
    route.endpoint.avoid(exchange);
    route.endpoint.reset();
    route.left.abort();
    void this.#checkPolls(route.endpoint, [...exchange.addresses].at(-1));
    this.#scheduleFailback();
  }

  #scheduleFailback(): void {
    this.#cancelFailback?.();
    if (!this.closed.aborted) this.#cancelFailback = after(FAILBACK_DELAY * (1 + 2 * Math.random()), () => void this.#failBack());
  }

  /** Reconnects to the preferred endpoint once it serves again. Otherwise a rolling restart would leave its last member idle. */
  async #failBack(): Promise<void> {
    const [route, preferred] = [this.#route, this.#routeTo(0)];
    preferred.endpoint.forgetFailures();
    const isServing = await this.#probe(preferred.endpoint, undefined);
    if (!isServing || route !== this.#route) return this.#scheduleFailback();
    preferred.endpoint.lastFailure = undefined;
    this.#route = { ...preferred, left: route.left };
    route.endpoint.retire();
    route.endpoint.reset();
    route.movedBack.abort();
  }

  /** Breaks off the long polls that were left at an endpoint if it is down. One failed call does not show that. */
  async #checkPolls(endpoint: Endpoint, address: string | undefined): Promise<void> {
    const left = (): Attempt[] => [...this.#polls].filter(({ route }) => route.endpoint === endpoint && route !== this.#route);
    if (this.#probed.has(endpoint) || left().length === 0) return;
    this.#probed.add(endpoint);
    const isServing = await this.#probe(endpoint, address);
    this.#probed.delete(endpoint);
    if (!isServing) for (const { exchange } of left()) exchange.cancel();
  }

  /** Returns whether the member at `address`, or else at the preferred address, serves calls. Never rejects. */
  async #probe(endpoint: Endpoint, address: string | undefined): Promise<boolean> {
    let exchange: Exchange | undefined;
    let isServing = true;
    try {
      exchange = endpoint.send({
        ...PROBE,
        headers: { ...REQUIRE_LEADER, ...authorization(this.#token) },
        lane: "shared",
        isProbe: true,
        address,
        wasServed: this.#wasServed,
        dialTimeout: Math.min(this.#settings.dialTimeout, ATTEMPT_TIMEOUT),
        responseTimeout: ATTEMPT_TIMEOUT * this.slowdown,
        deadline: Infinity,
        signals: [this.closed],
      });
      await exchange.message();
    } catch (error) {
      // A refusal such as a missing permission comes from a working member.
      isServing = error instanceof Refusal && !["UNAVAILABLE", "OUTCOME_UNKNOWN"].includes(error.reason);
    }
    if (!exchange) return false;
    exchange.close();
    if (!isServing) endpoint.avoid(exchange);
    return isServing && !exchange.hasFallenBack;
  }

  #routeTo(index: number): Route {
    const endpoint = this.#endpoints[index % this.#endpoints.length];
    if (!endpoint) throw new RangeError("a client has at least one endpoint");
    return { endpoint, left: new AbortController(), movedBack: new AbortController() };
  }

  #giveUp({ path, options, mayHaveEffect, unsupported, lastReason: reason }: Call): Error {
    if (options.requestId !== undefined && mayHaveEffect) {
      return new OutcomeUnknown(`${path} may or may not have taken effect: ${this.#failures()}`, { reason });
    }
    if (unsupported.size > 0) return serverError("UNSUPPORTED", `no endpoint served ${path}: ${this.#failures()}`, false);
    return this.unavailable(path, reason);
  }

  #failures(): string {
    return this.#endpoints.map(({ url, lastFailure }) => `${url.origin}: ${lastFailure ?? "no response yet"}`).join("; ");
  }
}
