// The protocol of one hold: joining the wait queue, waiting, and releasing.

import {
  after,
  Deferred,
  foreground,
  isAborted,
  keepAlive,
  race,
  throwIfAborted,
  TIMED_OUT,
  type Cleanup,
  type Signals,
} from "./async.js";
import { now } from "./clock.js";
import type { Core } from "./core.js";
import { Busy, Closed, Conflict, Deadlock, hasReason, Invalid, Lost, mayHaveApplied, Unavailable, Unsupported } from "./errors.js";
import { observe, type Completion, type Operation, type Outcome } from "./hooks.js";
import type { Session, TrackedHold } from "./session.js";
import type { Settings } from "./settings.js";
import { Tenure } from "./tenure.js";
import { ATTEMPT_TIMEOUT } from "./transport.js";
import { show } from "./validate.js";
import { int64, toLost, type HoldStatus } from "./wire.js";

/** A short timeout limits the wait for the resource, but leaves time to fail over and to leave the wait queue. */
const EXCHANGE_TIMEOUT_MIN = 2 * ATTEMPT_TIMEOUT;

const ACQUIRE_PATH = "/v1/session/acquire";

export interface Resource {
  kind: "lock" | "election" | "semaphore" | "service" | "group" | "shard_group";
  name: string;
  /** Other fields of `AcquireRequest`. */
  fields: { instance?: object | undefined; also?: readonly string[] | undefined; [field: string]: unknown };
}

export interface Request {
  /** 0 tries once. */
  timeout: number;
  signals: Signals;
  /** The enclosing work that waits for this request, innermost first. */
  enclosing?: readonly Tenure[];
  /** Whether to wait for an unreachable cluster until `timeout`, as a request does once it has been queued. */
  outlastsOutage?: boolean;
  maxHold?: number | undefined;
}

/** A hold in one session, from its request to its release. */
export class Grant extends Tenure<Session> implements TrackedHold {
  readonly id: bigint;
  /** Aborts with a loss or a dismissal. */
  readonly lost = new AbortController();
  readonly releaseRequested = new AbortController();
  token = 0n;
  /** Base64, as on the wire. */
  key = "";
  isDraining = false;
  /** Resolves when the wait is over, with the error that ended it if any. */
  readonly decided = new Deferred<Error | undefined>();
  /** Called when an operator drains the registered instance. */
  onDrain: (() => void) | undefined;
  /** Called when the release begins. */
  onRelease: (() => void) | undefined;
  /** Set if the hold's callback has thrown. */
  failure: { error: unknown } | undefined;
  #lost: Lost | undefined;
  /** Set while a call of this client is ending the hold, and once it has. The server reports that as a loss, which is withheld. */
  #surrender: { withheld?: Lost } | undefined;
  #complete: Completion | undefined;
  #cancelEviction: Cleanup | undefined;
  #delivery: Promise<Lost | undefined> | undefined;
  #released: Promise<Lost | undefined> | undefined;
  #letExit: Cleanup | undefined;
  #hasStreamedStatus = false;
  #warning: string | undefined;

  constructor(
    session: Session,
    readonly resource: Resource,
  ) {
    super(session);
    this.id = session.addHold(this);
  }

  get description(): string {
    return describe(this.resource);
  }

  get wasLost(): boolean {
    return this.#lost !== undefined;
  }

  update(status: HoldStatus, isStreamed: boolean): void {
    if (this.isEnded) return;
    if (status.state === "LOST") {
      const loss = toLost(status.lost);
      if (loss.code === "SESSION_EXPIRED") this.session.end(loss);
      if (this.#surrender) this.#surrender.withheld = loss;
      else this.lose(loss);
      return;
    }
    if (this.#lost) return;
    if (isStreamed && status.warning !== this.#warning) {
      this.#warning = status.warning;
      if (status.warning) this.session.warn(`${this.description}: ${status.warning}`);
    }
    if (status.release_requested) this.releaseRequested.abort(status.release_requested.reason ?? "");
    if (status.state === "HELD") {
      this.token = int64(status.fencing_token);
      this.key = status.key ?? "";
      // The response to `Acquire` may be older than an event that has overtaken it.
      if (isStreamed || !this.#hasStreamedStatus) this.isDraining = status.draining ?? false;
      this.#hasStreamedStatus ||= isStreamed;
      if (this.isDraining) this.onDrain?.();
      this.#letExit ??= keepAlive();
      this.decided.resolve(undefined);
    } else if (status.exceeds_limit) {
      this.decided.resolve(new Conflict(`${describe(this.resource)} now has a lower limit than the requested permits`));
    }
  }

  /** Starts the maximum hold time, and tells the hooks of the grant. */
  begin({ settings, sessions }: Core, maxHold: number | undefined): void {
    const complete = observeResource(settings, "hold", this.resource, this.token);
    if (complete)
      this.#complete = (outcome, error) => complete(outcome === "lost" && sessions.isClosed ? "cancelled" : outcome, error);
    if (this.#lost) this.#complete?.("lost", this.#lost);
    if (maxHold !== undefined) sessions.inBackground(() => this.limitTo(maxHold, () => this.#exceed(maxHold)));
  }

  override lose(error: Lost): void {
    // A listener of the signal may release the hold, which would look like a dismissal.
    const complete = this.isEnded ? undefined : this.#complete;
    if (complete) this.#complete = undefined;
    super.lose(error);
    complete?.("lost", error);
  }

  dismiss(error: Lost): void {
    if (this.#lost || this.isEnded) return;
    this.#lost = error;
    this.#letExit?.();
    this.decided.resolve(error);
    this.lost.abort(error);
  }

  loss(): Lost | undefined {
    this.refresh();
    return this.#lost ?? ((this.#released ?? this.#surrender) && new Lost("RELEASED", `${this.description} was released`));
  }

  check(): void {
    const loss = this.loss();
    if (loss) throw loss;
  }

  /** Releases the hold, and returns its loss if it was lost at any time. Never rejects. See `CallOptions` for `latest`. */
  release(timeout: number, latest = -Infinity): Promise<Lost | undefined> {
    if (this.#released) return this.#released.then(() => undefined);
    this.end();
    this.#letExit?.();
    this.#cancelEviction?.();
    this.onRelease?.();
    return (this.#released = this.#deliver(timeout, latest).then((lost) => {
      const reported = this.#surrender ? undefined : lost;
      if (this.#lost) this.#complete?.("cancelled", this.#lost);
      else if (reported) this.#complete?.("lost", reported);
      else this.#complete?.(this.failure ? "error" : "ok", this.failure?.error);
      return (this.#lost ??= reported);
    }));
  }

  /** Sends a write that ends the hold on the server. After a failure, the hold stays valid only if the write certainly had no effect. */
  async surrender({ transport }: Core, path: string, body: object): Promise<void> {
    this.check();
    const surrender: { withheld?: Lost; isInDoubt?: boolean } = (this.#surrender = {});
    try {
      await transport.write(path, { ...body, fencing_token: this.token }, { onDoubt: () => (surrender.isInDoubt = true) });
    } catch (cause) {
      this.#surrender = undefined;
      if (cause instanceof Lost) this.lose(cause);
      else if (surrender.isInDoubt || mayHaveApplied(cause))
        this.lose(new Lost("RELEASED", `${path} may have released ${this.description}`, { cause }));
      else if (surrender.withheld) this.lose(surrender.withheld);
      throw cause;
    }
  }

  #deliver(timeout: number, latest: number): Promise<Lost | undefined> {
    const { kind, name } = this.resource;
    return (this.#delivery ??= this.session.releaseHold(this.id, timeout, latest, kind === "election" ? name : undefined));
  }

  /** The work may be hung, so the release does not wait for it. The tenure does not end, so nested work keeps failing. */
  #exceed(maxHold: number): void {
    const message = `${this.description} exceeded its maximum hold time of ${maxHold} ms`;
    this.#cancelEviction = after(this.session.stopMargin, () => void this.#deliver(EXCHANGE_TIMEOUT_MIN, -Infinity));
    this.lose(new Lost("TIME_LIMIT", message));
    this.session.warn(`${message}, and is released within ${this.session.stopMargin} ms`);
  }
}

/** Memberships are not reported, because they replace and dismiss their holds routinely. */
function observeResource(
  settings: Settings,
  kind: Operation["kind"],
  { kind: resource, name }: Resource,
  token?: bigint,
): Completion | undefined {
  if (settings.hooks.length === 0 || (resource !== "lock" && resource !== "semaphore" && resource !== "election")) return undefined;
  return observe(settings, { kind, resource, name, ...(token !== undefined && { token }) });
}

function outcomeOf(error: unknown, signals: Signals): Outcome {
  if (error instanceof Busy) return "busy";
  if (error instanceof Lost) return "lost";
  return error instanceof Closed || isAborted(signals) ? "cancelled" : "error";
}

export function describe({ kind, name }: Pick<Resource, "kind" | "name">): string {
  return `${kind} ${show(name)}`;
}

/** Acquires a resource. Whatever it throws, it leaves nothing in the wait queue. */
export async function acquire(core: Core, resource: Resource, request: Request): Promise<Grant> {
  const complete = observeResource(core.settings, "acquire", resource);
  try {
    const grant = await waitForGrant(core, resource, request);
    complete?.("ok");
    grant.begin(core, request.maxHold);
    return grant;
  } catch (error) {
    complete?.(outcomeOf(error, request.signals), error);
    throw error;
  }
}

async function waitForGrant(core: Core, resource: Resource, request: Request): Promise<Grant> {
  const deadline = now() + request.timeout;
  let outlastsOutage = request.outlastsOutage ?? false;
  for (;;) {
    const grant = await joinInOrder(core, resource, { ...request, outlastsOutage }, deadline);
    try {
      const outcome = await foreground(race(grant.decided.promise, request.signals, deadline - now()));
      throwIfAborted(request.signals);
      if (outcome === TIMED_OUT) throw busy(resource, request);
      if (outcome) throw outcome;
      grant.check();
      return grant;
    } catch (error) {
      await grant.release(EXCHANGE_TIMEOUT_MIN);
      if (error !== grant.session.ended.reason) throw error;
    }
    if (request.timeout > 0 && now() >= deadline) throw busy(resource, request);
    outlastsOutage = true;
  }
}

/** Returns the ID of the innermost enclosing hold, for deadlock detection. */
function parentIn(session: Session, enclosing: readonly Tenure[] = []): bigint | undefined {
  const outer = enclosing.find((tenure) => tenure.isHandler || (tenure.session === session && !tenure.isEnded));
  return outer instanceof Grant && !outer.isHandler ? outer.id : undefined;
}

function busy(resource: Resource, { timeout }: Request): Busy {
  return new Busy(`${describe(resource)} is busy${timeout > 0 ? ` after ${timeout} ms` : ""}`);
}

/**
 * Sends this client's requests for one resource one after the other, so that they enter the wait queue in the order of the calls,
 * as Web Locks requires. Mutual exclusion is still up to the server.
 */
async function joinInOrder(core: Core, resource: Resource, request: Request, deadline: number): Promise<Grant> {
  const key = describe(resource);
  const previous = core.joining.get(key);
  const turn = new Deferred();
  const done = Promise.all([previous, turn.promise]).then(() => {
    if (core.joining.get(key) === done) core.joining.delete(key);
  });
  core.joining.set(key, done);
  const { commandTimeout } = core.settings;
  const budget = (): number => {
    if (request.timeout === 0) return commandTimeout;
    return Math.min(Math.max(deadline - now(), EXCHANGE_TIMEOUT_MIN), request.outlastsOutage ? Infinity : commandTimeout);
  };
  try {
    let joinBy = now() + budget();
    if (previous) {
      // Waiting behind requests that succeed is no outage, so it does not count against the call timeout.
      while ((await race(previous, request.signals, budget())) === TIMED_OUT) {
        if (core.transport.isFailing()) throw core.transport.unavailable(ACQUIRE_PATH);
        if (request.timeout > 0 && now() >= deadline) throw busy(resource, request);
        joinBy = now() + budget();
      }
      if (!core.transport.isFailing()) joinBy = now() + budget();
    }
    const latest = request.timeout === 0 ? Infinity : Math.max(deadline, joinBy);
    return await join(core, resource, request, joinBy, latest);
  } finally {
    turn.resolve();
  }
}

/** Joins the wait queue, or acquires the resource if it is free. */
async function join(core: Core, resource: Resource, request: Request, deadline: number, latest: number): Promise<Grant> {
  for (;;) {
    throwIfAborted(request.signals);
    const session = await core.sessions.current(request.signals, deadline - now());
    const grant = new Grant(session, resource);
    const body = {
      session: session.id,
      id: grant.id,
      [resource.kind]: resource.name,
      no_wait: request.timeout === 0 || undefined,
      parent: parentIn(session, request.enclosing),
      ...resource.fields,
    };
    const attempts = { count: 0 };
    try {
      const onSend = (): number => attempts.count++;
      const signals = [...request.signals, session.ended];
      if (resource.fields.priority !== undefined) {
        // The server refuses a candidate with a priority until the session's previous candidacy has been released.
        const outcome = await foreground(race(session.resignations(resource.name), signals, deadline - now()));
        if (outcome === TIMED_OUT) throw core.transport.unavailable(ACQUIRE_PATH);
      }
      const options = { timeout: deadline - now(), latest, signals, onSend, mayBlock: resource.fields.priority !== undefined };
      grant.update(await core.transport.call<HoldStatus>(ACQUIRE_PATH, body, options), false);
      return grant;
    } catch (error) {
      if (hasReason(error, "BUSY") || hasReason(error, "STALE_HOLD_ID")) {
        session.removeHold(grant.id);
        if (error instanceof Busy) throw error;
        // The cluster has responded, so the call timeout starts again.
        deadline = Math.max(deadline, Math.min(now() + core.settings.commandTimeout, latest));
        continue;
      }
      // The reason of a signal may be the expiry of another session.
      if (!isAborted(request.signals)) session.endIfExpired(error);
      if (attempts.count === 0) session.removeHold(grant.id);
      else await grant.release(error instanceof Unavailable ? 0 : EXCHANGE_TIMEOUT_MIN);
      // The timeout can elapse while the request waits behind other calls of this client.
      if (error instanceof Unavailable && now() >= latest && core.transport.isServing()) throw busy(resource, request);
      if (error instanceof Invalid && error.message.includes('unknown field "priority"')) {
        throw new Unsupported("the server does not support priorities; upgrade batond", { reason: "UNSUPPORTED" });
      }
      if (error instanceof Deadlock && request.timeout === 0) throw busy(resource, request);
      if (!(error instanceof Lost) || session.isAlive()) throw error;
    }
  }
}
