// An acquisition: joining the wait queue and waiting, with as many hold IDs and sessions as it takes.

import { foreground, isAborted, race, throwIfAborted, TIMED_OUT, type Signals } from "./async.js";
import { now } from "./clock.js";
import type { Core } from "./core.js";
import { ALLOWANCE, Deadline } from "./deadline.js";
import { Busy, Closed, Deadlock, Denied, hasReason, Lost, Unavailable } from "./errors.js";
import { ACQUIRE_PATH, describe, Grant, observeResource, queuesOf, type Resource } from "./grant.js";
import type { Outcome } from "./hooks.js";
import { RELEASE_PATH, STEADY, type Session } from "./session.js";
import type { Tenure } from "./tenure.js";

export interface Request {
  /** 0 tries once. */
  timeout: number;
  /** Start of the timeout, on the clock of `now`. Default: the call of `acquire`. */
  began?: number | undefined;
  signals: Signals;
  /** The enclosing work that waits for this request, innermost first. */
  enclosing?: readonly Tenure[];
  /** Whether to wait for an unreachable cluster until `timeout`, as a request does once it has been queued. */
  outlastsOutage?: boolean;
  maxHold?: number | undefined;
}

/** Acquires a resource. Whatever it throws, its waiter is released, if need be in the background. */
export async function acquire(core: Core, resource: Resource, request: Request): Promise<Grant> {
  const complete = observeResource(core.settings, "acquire", resource);
  try {
    const grant = await foreground(new Acquisition(core, resource, request).run());
    complete?.("ok");
    grant.begin(core, request.maxHold);
    return grant;
  } catch (error) {
    complete?.(outcomeOf(error, request.signals), error);
    throw error;
  }
}

function outcomeOf(error: unknown, signals: Signals): Outcome {
  if (error instanceof Busy) return "busy";
  if (error instanceof Lost) return "lost";
  return error instanceof Closed || isAborted(signals) ? "cancelled" : "error";
}

class Acquisition {
  readonly #deadline: Deadline;
  /** Resolves when the request no longer holds up the client's later requests. */
  #joined: PromiseWithResolvers<void> | undefined;
  /** Whether the request does not join the wait queue, and so needs no withdrawal. */
  #isTry: boolean;

  constructor(
    private readonly core: Core,
    private readonly resource: Resource,
    private readonly request: Request,
  ) {
    this.#deadline = new Deadline(core, request.timeout, request.began);
    this.#deadline.outlastsOutage = request.outlastsOutage ?? false;
    this.#isTry = request.timeout === 0;
  }

  async run(): Promise<Grant> {
    const { signals } = this.request;
    try {
      for (;;) {
        throwIfAborted(signals);
        if (!this.#joined) await this.#awaitTurn();
        const grant = await this.#attempt(await this.#awaitSession());
        if (grant) return grant;
      }
    } catch (error) {
      throw isAborted(signals) ? error : this.#named(error);
    } finally {
      this.#endTurn();
    }
  }

  /** Names the resource in a copy of the error, because callers share a failure to open the session. */
  #named(error: unknown): unknown {
    const resource = describe(this.resource);
    for (const kind of [Busy, Denied, Unavailable]) {
      if (error instanceof kind && !error.message.includes(resource)) return new kind(`${error.message} (${resource})`, error);
    }
    return error;
  }

  /** Lets earlier conflicting requests join first, until the timeout. The request then tries once. */
  async #awaitTurn(): Promise<void> {
    const { kind, fields } = this.resource;
    this.#joined = Promise.withResolvers();
    let earlier = this.core.joinOrder.add(describe(this.resource), kind === "lock" && !fields.read, this.#joined.promise);
    for (;;) {
      this.#deadline.postpone();
      const wait = Math.min(this.#deadline.due - now(), this.#deadline.remaining());
      if (earlier && now() >= this.#deadline.due) this.#isTry = true;
      if (!earlier || wait <= 0) return;
      if ((await race(earlier, this.request.signals, wait)) !== TIMED_OUT) earlier = undefined;
    }
  }

  /** Returns a live session, once none of the client's releases can make the request fail. */
  async #awaitSession(): Promise<Session> {
    const [{ sessions, transport }, { signals, timeout }, deadline] = [this.core, this.request, this.#deadline];
    const session = await sessions.current(signals, deadline.remaining());
    // Any other request just queues behind a hold that is releasing.
    const isRefusable = timeout < Infinity || this.resource.fields.priority !== undefined;
    const pending = isRefusable ? queuesOf(this.resource).flatMap((name) => sessions.releases.pending(name) ?? []) : [];
    if (pending.length === 0) return session;
    const outcome = await race(Promise.all(pending), [...signals, transport.closed], deadline.remaining());
    if (outcome === TIMED_OUT) throw transport.unavailable(RELEASE_PATH);
    deadline.postpone();
    return sessions.current(signals, deadline.remaining());
  }

  #endTurn(): void {
    this.#joined?.resolve();
    this.#joined = undefined;
  }

  /** Acquires with one hold ID. Returns nothing if the request needs another ID or session. */
  async #attempt(session: Session): Promise<Grant | undefined> {
    const { core, resource, request } = this;
    const grant = new Grant(session, resource, { no_wait: this.#isTry || undefined, parent: this.#parentIn(session) });
    try {
      if (await this.#awaitGrant(grant)) return grant;
    } catch (error) {
      if (hasReason(error, "BUSY") || hasReason(error, "STALE_HOLD_ID")) {
        session.removeHold(grant.id);
        if (error instanceof Busy) throw error;
        this.#deadline.postpone();
        return undefined;
      }
      const isCancelled = isAborted(request.signals);
      // The reason of a signal may be the expiry of another session.
      if (!isCancelled) session.endIfExpired(error);
      await grant.release(isCancelled || error instanceof Unavailable ? 0 : this.#withdrawalTime());
      if (error instanceof Deadlock && request.timeout === 0) throw this.#busy();
      if (!(error instanceof Lost) || (error.code !== "SUSPENDED" && !session.isLost())) throw error;
      return undefined;
    }
    await race(grant.release(this.#withdrawalTime()), request.signals);
    // In an outage, the resource may have become free without the client hearing of it.
    throw core.transport.responded >= this.#deadline.due ? this.#busy() : core.transport.unavailable(ACQUIRE_PATH);
  }

  /** Joins the wait queue. Returns false if the timeout passes there. */
  async #awaitGrant(grant: Grant): Promise<boolean> {
    const [{ session }, { signals }, { transport }, deadline] = [grant, this.request, this.core, this.#deadline];
    let { period } = session;
    const status = await grant.send(transport, { ...deadline.limits(), signals: [...signals, period] });
    grant.update(status, false);
    this.#endTurn();
    if (status.state === "WAITING" && deadline.timeout > 0) deadline.outlastsOutage = true;

    const outcome = await race(grant.decided.promise, signals, deadline.due - now());
    throwIfAborted(signals);
    if (outcome === TIMED_OUT) return false;
    if (outcome) throw outcome;
    for (grant.check(); period.aborted; grant.check()) {
      // The stream may have missed a forced release during the suspension.
      period = await session.awaitVerdict(signals, deadline.remaining());
      grant.update(await grant.send(transport, { ...STEADY, ...deadline.limits(), signals: [...signals, session.ended] }), false);
    }
    grant.isGranted = true;
    return true;
  }

  /** Returns the ID of the innermost enclosing hold, for deadlock detection. */
  #parentIn(session: Session): bigint | undefined {
    const outer = this.request.enclosing?.find((tenure) => tenure.isHandler || (tenure.session === session && !tenure.isEnded));
    return outer instanceof Grant && !outer.isHandler ? outer.id : undefined;
  }

  #withdrawalTime(): number {
    return Math.min(ALLOWANCE, this.#deadline.latest - now());
  }

  #busy(): Busy {
    const { timeout } = this.request;
    return new Busy(`${describe(this.resource)} is busy${timeout > 0 ? ` after ${timeout} ms` : ""}`);
  }
}
