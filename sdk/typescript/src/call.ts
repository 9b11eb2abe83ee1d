// One call across its attempts, and what the outcome of an attempt means for it.

import type { Signals } from "./async.js";
import { now, type Stopwatch } from "./clock.js";
import { Failure, Refusal, type Exchange } from "./exchange.js";
import type { Endpoint, Route } from "./route.js";
import { encode } from "./wire.js";

/** A hedge delay is random, so that the clients of a slow member do not all connect at once. */
const HEDGE_DELAY_MIN = 1000;
export const HEDGE_DELAY_MAX = 1500;
/** A call that has little time left hedges sooner, but not before this time. */
export const SHORTEST_HEDGE_DELAY = 200;
/** A body adds a second per this many bytes, because overlapping uploads starve each other. */
const UPLOAD_RATE = 64 * 1024;
const BACKOFF_MIN = 25;
const BACKOFF_MAX = 500;

/** The reasons with which a member says that it cannot serve. */
const FAILOVER_REASONS = ["UNAVAILABLE", "OUTCOME_UNKNOWN", "UNSUPPORTED"];
/** The reasons with which a working member asks for a retry. */
const STAY_REASONS = ["OVERLOADED", "SUPERSEDED"];

export interface CallOptions {
  /** Time for all attempts. Default: the client's `commandTimeout`, plus `wait`. */
  timeout?: number;
  /** How far a backlog of other calls may postpone the deadline, on the clock of `now`. Default: without limit, unless `timeout` is set. */
  latest?: number;
  signals?: Signals;
  /** Makes the call a write, which the cluster deduplicates by this ID. */
  requestId?: string;
  fencingToken?: bigint;
  /** Time for which the member may hold the call. */
  wait?: number;
  /** Makes the call a long poll, which starts again when the client fails over. */
  isPoll?: boolean;
  /** Body of a long poll's later attempts, which then do not wait. */
  retryBody?: object;
  /** Set if the call extends a deadline. It then has its own connection, and announces its hedge delay. */
  isRenewal?: boolean;
  hedgeDelayMax?: number;
  /** Returns a delay that postpones the first hedge. */
  firstHedgeDelay?: () => number;
  /** Returns the time until the session's deadline, in which a renewal's later hedges must reach all endpoints. */
  sessionRemaining?: () => number;
  /** Returns whether nobody waits for the call, which then never moves the client. */
  isCleanup?: () => boolean;
  /** Also retries after `INTERNAL`, because recovery must outlast a transient fault of a member. */
  isRecovery?: boolean;
  /** Skips the wait for a slot in the pool. */
  isUrgent?: boolean;
  /** Keeps the call out of batches, which it could delay, and at the client's endpoint. */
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
  /** Asks whether a member has a leader, and leaves the connection to the renewals. */
  isProbe?: boolean;
  /** Makes the call a stream, which is broken after this long without a message. */
  silenceTimeout?: number;
  /** Limits a stream to one attempt without hedges, which a failback also ends. */
  isSessionStream?: boolean;
  /** Runs when a stream fails to open, or breaks. */
  onBreak?: (error: unknown) => void;
}

/** A function returns the body of each attempt. */
export type Body = object | (() => object);

export interface Attempt {
  route: Route;
  token: string | undefined;
  exchange: Exchange;
  began: number;
  sent: Stopwatch | undefined;
}

/** The end of an attempt, or the first message of a stream. An error without an attempt is final. Without either, the call tries again. */
export interface Outcome {
  attempt?: Attempt | undefined;
  response?: object;
  error?: unknown;
}

/** Returns an exponential backoff with jitter. */
export function backoff(round: number): number {
  return Math.min(BACKOFF_MIN * 2 ** round, BACKOFF_MAX) * (0.5 + Math.random() / 2);
}

/** Whether a retry would not change an outcome. */
export function isFinal({ error }: Outcome): boolean {
  if (error instanceof Refusal) return !FAILOVER_REASONS.includes(error.reason) && !STAY_REASONS.includes(error.reason);
  return !(error instanceof Failure);
}

/** Whether the connection has failed, or the member or a proxy cannot serve. */
export function blamesEndpoint({ error }: Outcome): boolean {
  return error instanceof Refusal ? FAILOVER_REASONS.includes(error.reason) : error instanceof Failure && error.kind === "broken";
}

export class Call {
  readonly unsupported = new Set<Endpoint>();
  /** Whether the call takes turns with other short calls. */
  readonly isPooled: boolean;
  /** The JSON of the latest attempt, or of the first. */
  body: string;
  wait: number;
  /** Start of the wait for its turn that has not postponed the deadline yet. */
  queued = Infinity;
  failures = 0;
  mayHaveEffect = false;
  lastReason: string | undefined;
  readonly #refresh: (() => object) | undefined;
  #attempts = 0;

  constructor(
    readonly path: string,
    body: Body | string,
    readonly options: CallOptions,
    readonly signals: Signals,
    public deadline: number,
  ) {
    this.#refresh = typeof body === "function" ? (body as () => object) : undefined;
    this.body = typeof body === "string" ? body : this.#refresh ? "" : encode(body);
    this.wait = options.wait ?? 0;
    this.isPooled = !this.wait && !options.isRenewal && !options.isUrgent && options.silenceTimeout === undefined;
  }

  get isCleanup(): boolean {
    return this.options.isCleanup?.() === true;
  }

  remaining(): number {
    return this.deadline - now();
  }

  /** Returns how long an attempt may run beyond its wait, before the next one is sent too. */
  drawHedgeDelay(): number {
    if (this.options.isSessionStream) return Infinity;
    const random = HEDGE_DELAY_MIN + Math.random() * (HEDGE_DELAY_MAX - HEDGE_DELAY_MIN);
    const limit = Math.max((this.remaining() - this.wait) / 2, SHORTEST_HEDGE_DELAY);
    const upload = Math.floor(Buffer.byteLength(this.body) / UPLOAD_RATE) * 1000;
    return Math.min(random + upload, limit, this.options.hedgeDelayMax ?? Infinity);
  }

  /** Updates the request for the next attempt. */
  beginAttempt(): void {
    const { retryBody } = this.options;
    if (this.#refresh) this.body = encode(this.#refresh());
    if (this.#attempts++ === 1 && retryBody) [this.body, this.wait] = [encode(retryBody), 0];
  }

  /** Whether a failed attempt may move the client. A proxy can refuse or cut a stream, and still serve all other calls. */
  mayMove({ attempt, error }: Outcome): boolean {
    const isProxyError = error instanceof Failure && attempt?.exchange.status !== 0;
    return !this.isCleanup && !(isProxyError && this.options.silenceTimeout !== undefined);
  }

  /** Records what the error of an attempt shows. */
  noteError({ route }: Attempt, error: unknown): void {
    if (error instanceof Failure && error.mayBeSent) this.noteDoubt();
    if (error instanceof Refusal && (error.reason === "OUTCOME_UNKNOWN" || error.reason === "SUPERSEDED")) this.noteDoubt();
    if (route.isShortcut || (error instanceof Failure && error.kind !== "broken")) return;
    route.endpoint.lastFailure = isFinal({ error }) ? undefined : (error as Error).message;
  }

  noteDoubt(): void {
    this.mayHaveEffect = true;
    this.options.onDoubt?.();
  }
}
