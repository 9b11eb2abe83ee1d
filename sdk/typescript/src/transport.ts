// Calls and streams with failover, retries and login.

import { randomUUID } from "node:crypto";
import { debuglog } from "node:util";

import { foreground, isAborted, race, sleep, throwIfAborted, TIMED_OUT } from "./async.js";
import {
  BATCHED_LENGTH_MAX,
  BATCHED_PATHS,
  Batcher,
  CALLS_MAX,
  encodeBatch,
  isRefusedBatch,
  REQUESTS_MAX,
  resultAt,
} from "./batch.js";
import {
  backoff,
  blamesEndpoint,
  Call,
  HEDGE_DELAY_MAX,
  isFinal,
  type Attempt,
  type Body,
  type CallOptions,
  type Outcome,
} from "./call.js";
import { now, Stopwatch } from "./clock.js";
import { Closed, hasReason, OutcomeUnknown, precedesDeduplication, serverError, Unavailable, Unsupported } from "./errors.js";
import { Failure, Refusal } from "./exchange.js";
import type { Start } from "./hedge.js";
import { POOL_SIZE, Routes, type Route } from "./route.js";
import type { Settings } from "./settings.js";
import { Shortcuts } from "./shortcut.js";
import type { StandbyRequest } from "./standby.js";
import { base64, encode } from "./wire.js";

const debug = debuglog("baton");

/** The oldest cluster that this client supports. */
const FLOOR = { level: 22, version: "0.2.0" };
export const CAPABILITIES_PATH = "/v1/capabilities";

/** Upper bound of the random delay before a broken stream reopens. */
export const REOPEN_JITTER = 200;
/** Time for which calls are sent alone after a proxy has refused a batch. */
const UNBATCHED_PERIOD = 60_000;
/** Interval between the keepalives of a stream, except for a session with a short TTL. */
export const KEEPALIVE_INTERVAL = 10_000;
/** Time for which a member holds a long poll. By default, Envoy ends a response after 15 s. */
export const POLL_WAIT = 10_000;

export interface StreamOptions extends Pick<CallOptions, "timeout" | "signals" | "isBackground" | "isSessionStream" | "onBreak"> {
  keepaliveInterval?: number;
  /** Throws `Unavailable` when the stream breaks, instead of reopening it. */
  endsAtBreak?: boolean;
}

/** Returns the time without a message after which a stream counts as broken. */
export function silenceLimit(keepaliveInterval = KEEPALIVE_INTERVAL): number {
  return 2 * keepaliveInterval + 1000;
}

function authorization(token: string | undefined): Record<string, string> {
  return token ? { Authorization: token } : {};
}

/** A linearizable read, which only a member with quorum serves. */
const PROBE = { path: "/v3/kv/range", body: { key: base64("health"), count_only: true } };
const LOGIN_PATH = "/v3/auth/authenticate";
/** The server accepts the expired token of a live session on these paths, so they do not wait for a login. */
const RENEWAL_PATHS = ["/v1/session/renew", "/v1/shards/sync"];

export class Transport {
  /** Number of long polls in progress. */
  polls = 0;
  /** When a member last responded to a pooled call, on the clock of `now`. */
  responded = -Infinity;
  readonly #settings: Settings;
  readonly #routes: Routes;
  readonly #shortcuts: Shortcuts;
  readonly #pool = new Batcher((...request) => this.#sendAll(...request), POOL_SIZE, 1);
  readonly #batchers = new Map(
    BATCHED_PATHS.map((path) => [path, new Batcher((...request) => this.#sendAll(...request), REQUESTS_MAX, CALLS_MAX)]),
  );
  readonly #closed = new AbortController();
  /** Undefined until the next login. Empty if none is needed. */
  #token: string | undefined;
  /** The most recent token, until the server rejects it for a renewal. */
  #renewalToken: string | undefined;
  /** The floor check and the login in progress, which concurrent calls share. */
  readonly #preparations = new Map<string, Promise<void>>();
  /** Set for good, so that renewals and failovers never wait for a check. */
  #meetsFloor = false;
  #unbatchedUntil = -Infinity;

  constructor(settings: Settings) {
    this.#settings = settings;
    this.#routes = new Routes(settings, (route) => this.#probe(route));
    this.#shortcuts = new Shortcuts(this.#routes, this.#attempt);
    this.#token = settings.credentials ? undefined : (settings.token ?? "");
  }

  /** Aborts when the transport is closed. */
  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  /** Makes a unary call that is safe to repeat, or a write if `requestId` is set. */
  call<T extends object>(path: string, body: Body, options: CallOptions = {}): Promise<T> {
    let response = this.#retry(
      this.#start(path, body, options),
      (message, { sent }) => (sent ? { ...message, sent } : message) as T,
    );
    if (options.isPoll) {
      this.polls++;
      response = response.finally(() => this.polls--);
    }
    return options.isBackground ? response : foreground(response);
  }

  /** Makes a unary call that takes effect once, however often it is retried. */
  async write<T extends object>(path: string, body: object, options: CallOptions = {}): Promise<T> {
    const call = this.#start(path, body, { requestId: randomUUID(), ...options });
    try {
      return await foreground(this.#retry(call, (response) => response as T));
    } catch (cause) {
      if (!call.mayHaveEffect || !precedesDeduplication(cause)) throw cause;
      throw new OutcomeUnknown(`${path} may or may not have taken effect: ${cause.message}`, { reason: cause.reason, cause });
    }
  }

  /** Yields a stream's responses, and reopens it whenever it ends. `timeout` applies only until the first response. */
  async *stream<T extends object>(path: string, body: object, options: StreamOptions = {}): AsyncGenerator<T, never> {
    const pending = <R>(promise: Promise<R>): Promise<R> => (options.isBackground ? promise : foreground(promise));
    const silenceTimeout = silenceLimit(options.keepaliveInterval);
    for (let limits = {}; ; limits = { timeout: Infinity }) {
      const call = this.#start(path, body, { ...options, ...limits, silenceTimeout });
      const { first, attempt } = await pending(this.#retry(call, (response, winner) => ({ first: response, attempt: winner })));
      try {
        for (let response = first; ; response = await pending(attempt.exchange.message())) {
          throwIfAborted(call.signals);
          yield response as T;
        }
      } catch (error) {
        attempt.exchange.close();
        options.onBreak?.(error);
        throwIfAborted(call.signals);
        // Only Baton's own word moves the client, because a proxy may end or stall any response.
        if (error instanceof Refusal) this.#handle(call, attempt, error);
        if (options.endsAtBreak) throw this.unavailable(path);
        // Bounds the rate of reconnects if streams end right after their first response, and spreads those of many clients.
        await pending(sleep(backoff(0) + Math.random() * REOPEN_JITTER, call.signals));
      } finally {
        attempt.exchange.close();
      }
    }
  }

  /** Describes a call for another thread to make. */
  describe(path: string, body: object): StandbyRequest {
    const { current, endpoints } = this.#routes;
    const routes = endpoints.map((_, steps) => this.#routes.after(current, steps));
    const targets = routes.map(({ endpoint, address }) => ({
      url: endpoint.url.origin + path,
      addresses: endpoint.addresses.from(address),
    }));
    const headers = { "Content-Type": "application/json", ...authorization(this.#tokenFor(path)) };
    return { targets, headers, body: encode(body), tls: this.#settings.tls };
  }

  /** Describes why no endpoint has served a call. */
  unavailable(path: string, reason?: string): Unavailable {
    return new Unavailable(`no endpoint served ${path}: ${this.#routes.describeFailures()}`, { reason });
  }

  close(): void {
    this.#closed.abort(new Closed("the client is closed"));
    this.#routes.current.retire();
    this.#shortcuts.close();
  }

  #start(path: string, body: Body, options: CallOptions): Call {
    const timeout = options.timeout ?? this.#settings.commandTimeout + (options.wait ?? 0);
    return new Call(path, body, options, [...(options.signals ?? []), this.closed], now() + timeout);
  }

  /** Repeats a call until it has a final response, or the first message of a stream, and passes that to `finish`. */
  async #retry<T>(call: Call, finish: (response: object, attempt: Attempt) => T): Promise<T> {
    for (;;) {
      await this.#prepare(call);
      const { attempt, response, error } = await (call.isPooled ? this.#sendInTurn(call) : this.#shortcuts.send(call));
      if (attempt && response) {
        if (call.isPooled) this.responded = now();
        return finish(response, attempt);
      }
      if (attempt) await this.#recover(call, attempt, error);
      else if (error !== undefined) throw error as Error;
    }
  }

  /** Sends a short call, which may have to wait for others. It keeps its slot while it hedges, and its hedges need none. */
  async #sendInTurn(call: Call): Promise<Outcome> {
    const { mayBlock, fencingToken } = call.options;
    call.queued = now();
    const fits = !mayBlock && fencingToken === undefined && call.body.length <= BATCHED_LENGTH_MAX && !call.isCleanup;
    const batcher = (fits && call.queued >= this.#unbatchedUntil && this.#batchers.get(call.path)) || this.#pool;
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
    }
    batcher.withdraw(entry);
    // The request may go on without its caller.
    if (entry.state !== "queued") call.noteDoubt();
    throwIfAborted(call.signals);
    throw this.#giveUp(call);
  }

  /** Sends calls in one request, which is hedged as a whole. Never rejects. */
  async #sendAll(calls: Call[], abandoned: AbortSignal | undefined): Promise<Outcome[]> {
    for (const call of calls) this.#postpone(call);
    const [oldest] = calls as [Call];
    if (calls.length === 1) return [await this.#shortcuts.send(oldest)];
    const options = { onDoubt: () => calls.forEach((call) => call.noteDoubt()), hedgeDelayMax: oldest.drawHedgeDelay() };
    const batch = new Call(`${oldest.path}/batch`, encodeBatch(calls), options, [this.closed, abandoned], Infinity);
    const outcome = await this.#shortcuts.send(batch);
    const { attempt, response } = outcome;
    if (response) return calls.map((_, index) => ({ attempt, ...resultAt(response, index) }));
    if (!isRefusedBatch(batch, outcome)) return calls.map(() => outcome);
    this.#unbatchedUntil = now() + UNBATCHED_PERIOD;
    return calls.map(() => ({}));
  }

  /** Returns a queued call's remaining time. A backlog that is being served is not an outage, so the wait for it does not count. */
  #postpone(call: Call): number {
    const { timeout, latest = timeout === undefined ? Infinity : -Infinity } = call.options;
    if (this.responded > call.queued) {
      call.deadline = Math.max(call.deadline, Math.min(call.deadline + this.responded - call.queued, latest));
      call.queued = this.responded;
    }
    return call.remaining();
  }

  /** Checks the floor and logs in if necessary. Throws if the call must not make an attempt. */
  async #prepare(call: Call): Promise<void> {
    for (;;) {
      throwIfAborted(call.signals);
      if (call.remaining() <= 0) throw this.#giveUp(call);
      const needsCheck = !this.#meetsFloor && call.path.startsWith("/v1/") && call.path !== CAPABILITIES_PATH;
      if (!needsCheck && (this.#tokenFor(call.path) !== undefined || call.path === LOGIN_PATH || call.options.isFloorCheck)) return;
      const step = this.#preparations.getOrInsertComputed(needsCheck ? CAPABILITIES_PATH : LOGIN_PATH, (path) =>
        (needsCheck ? this.#checkFloor() : this.#logIn()).finally(() => this.#preparations.delete(path)),
      );
      await race(step, call.signals, call.remaining()).catch((error: unknown) => {
        // Each waiting call decides by its own deadline whether to try again.
        if (!(error instanceof Unavailable)) throw error;
      });
    }
  }

  /** Throws unless the cluster is new enough, because an older member can ignore a field such as the filter of a purge. */
  async #checkFloor(): Promise<void> {
    type Response = { version: string; cluster_version?: string; feature_level?: number };
    const options = { isFloorCheck: true, isUrgent: true, isBackground: true };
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
      if (!hasReason(error, "AUTH_NOT_ENABLED")) throw error;
      this.#token = "";
    }
  }

  readonly #attempt: Start = (call, route, hedgeDelay) => {
    throwIfAborted(call.signals);
    call.beginAttempt();
    const { requestId, fencingToken, isRenewal, isPoll, isTimed, isFloorCheck, isProbe, silenceTimeout, isSessionStream } =
      call.options;
    const isStream = silenceTimeout !== undefined;
    const token = isFloorCheck ? undefined : this.#tokenFor(call.path);
    const headers = authorization(token);
    if (isStream || isProbe) headers["Grpc-Metadata-Hasleader"] = "true";
    if (requestId !== undefined) headers["Grpc-Metadata-Baton-Request-Id"] = requestId;
    if (fencingToken !== undefined) headers["Grpc-Metadata-Baton-Fencing-Token"] = fencingToken.toString();
    if (isRenewal) headers["Grpc-Metadata-Baton-Attempt-Timeout"] = `${String(Math.round(hedgeDelay))}m`;
    // A stream or long poll would otherwise keep waiting at a hung member.
    const moved = isSessionStream ? route.retired : isStream || (isPoll && call.wait > 0) ? route.left : undefined;
    const sent = isTimed ? new Stopwatch() : undefined;
    const exchange = route.send({
      path: call.path,
      body: call.body,
      headers,
      lane: isRenewal || isProbe ? "renewal" : isSessionStream ? "sessionStream" : "shared",
      wasServed: this.#meetsFloor,
      dialTimeout: this.#settings.dialTimeout,
      silenceTimeout,
      signals: moved ? [...call.signals, moved.signal] : call.signals,
    });
    const attempt = { route, token, exchange, began: now(), sent };
    return { attempt, outcome: this.#receive(call, attempt) };
  };

  async #receive(call: Call, attempt: Attempt): Promise<Outcome> {
    const { route, exchange } = attempt;
    try {
      const response = await exchange.message();
      if (call.options.isFloorCheck && !("version" in response && response.version)) {
        throw new Failure("broken", true, `the response to ${call.path} has no version`);
      }
      if (call.options.silenceTimeout === undefined) exchange.close();
      route.heard = now();
      route.endpoint.lastFailure = undefined;
      this.#shortcuts.noteHint(attempt);
      return { attempt, response };
    } catch (error) {
      exchange.close();
      if (error instanceof Refusal) route.heard = now();
      if (blamesEndpoint({ error })) call.options.onBreak?.(error);
      call.noteError(attempt, error);
      return { attempt, error };
    }
  }

  /** Handles a failed attempt: throws if the error is final, and otherwise fails over and backs off as needed. */
  async #recover(call: Call, attempt: Attempt, error: unknown): Promise<void> {
    // The error may be one call's part of a batch.
    call.noteError(attempt, error);
    if (isAborted(call.signals) && isFinal({ error })) call.noteDoubt();
    throwIfAborted(call.signals);
    if (!(error instanceof Refusal || error instanceof Failure)) throw error;
    if (this.#shortcuts.recover(call, attempt, error)) return;
    this.#handle(call, attempt, error);
    if (call.options.isSessionStream || (call.options.isOptional && !call.mayHaveEffect)) throw this.#giveUp(call);
    debug("%s at %s: %s", call.path, attempt.route.endpoint.url.origin, error.message);
    if (error instanceof Failure && error.kind === "stale") return;
    const count = this.#routes.endpoints.length;
    const round = Math.floor(call.failures++ / count);
    if (attempt.route !== this.#routes.current && call.failures % count !== 0) return;
    await sleep(Math.min(backoff(round), call.drawHedgeDelay() / 2, call.remaining()), call.signals);
  }

  /** Throws a final refusal. Otherwise drops a rejected token, or moves the client if the error calls for that. */
  #handle(call: Call, attempt: Attempt, error: Refusal | Failure): void {
    const { route, token } = attempt;
    if (error instanceof Refusal) {
      const { reason, message } = error;
      const isUnsupported = reason === "UNSUPPORTED" && call.unsupported.add(route.endpoint).size === this.#routes.endpoints.length;
      if (reason === "UNAUTHENTICATED" && this.#settings.credentials && call.path !== LOGIN_PATH) {
        if (this.#token === token) this.#token = undefined;
        if (this.#renewalToken === token && RENEWAL_PATHS.includes(call.path)) this.#renewalToken = undefined;
      } else if (isUnsupported || (isFinal({ error }) && !(reason === "INTERNAL" && call.options.isRecovery))) {
        // A final refusal, such as `Busy`, is a response too.
        if (call.isPooled) this.responded = now();
        throw serverError(reason, message, call.options.requestId !== undefined);
      }
      call.lastReason = reason;
    }
    if (blamesEndpoint({ error }) && call.mayMove({ attempt, error })) this.#routes.failOver(route);
  }

  /** Returns whether a route serves calls. Its connection remains for the renewals. Never rejects. */
  #probe(route: Route): Promise<boolean> {
    const call = new Call(PROBE.path, PROBE.body, { isProbe: true }, [this.closed, AbortSignal.timeout(HEDGE_DELAY_MAX)], Infinity);
    // A refusal such as a missing permission comes from a working member.
    return Promise.try(() => this.#attempt(call, route, Infinity).outcome).then(isFinal, () => false);
  }

  #giveUp({ path, options, mayHaveEffect, unsupported, lastReason: reason }: Call): Error {
    const failures = this.#routes.describeFailures();
    if (options.requestId !== undefined && mayHaveEffect) {
      return new OutcomeUnknown(`${path} may or may not have taken effect: ${failures}`, { reason });
    }
    if (unsupported.size > 0) return serverError("UNSUPPORTED", `no endpoint served ${path}: ${failures}`, false);
    return this.unavailable(path, reason);
  }
}
