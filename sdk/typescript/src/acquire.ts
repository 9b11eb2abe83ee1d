// An acquisition: joining the wait queue and waiting, with as many hold IDs and sessions as it takes.

import { foreground, isAborted, race, throwIfAborted, TIMED_OUT, type Signals } from "./async.js";
import { now } from "./clock.js";
import type { Core } from "./core.js";
import { Deadline } from "./deadline.js";
import { Busy, Closed, Denied, hasReason, Lost, Unavailable } from "./errors.js";
import { ACQUIRE_PATH, describe, Grant, observeResource, type Resource } from "./grant.js";
import type { Outcome } from "./hooks.js";
import { RECOVERY, type Session } from "./session.js";
import type { Tenure } from "./tenure.js";
import type { HoldStatus } from "./wire.js";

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
  backgroundRelease?: boolean | undefined;
  /** Called whenever the cluster has accepted the request. */
  onQueued?: () => void;
}

/** Acquires a resource. Whatever it throws, its waiter is released in the background. */
export async function acquire(core: Core, resource: Resource, request: Request): Promise<Grant> {
  const complete = observeResource(core.settings, "acquire", resource);
  try {
    const grant = await foreground(new Acquisition(core, resource, request).run());
    complete?.("ok");
    grant.releasesInBackground = request.backgroundRelease ?? false;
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

  constructor(
    private readonly core: Core,
    private readonly resource: Resource,
    private readonly request: Request,
  ) {
    this.#deadline = new Deadline(core, request.timeout, request.began);
    this.#deadline.outlastsOutage = request.outlastsOutage ?? false;
  }

  async run(): Promise<Grant> {
    const { signals } = this.request;
    try {
      for (;;) {
        throwIfAborted(signals);
        if (!this.#joined) await this.#awaitTurn();
        const grant = await this.#attempt(await this.core.sessions.current(signals, this.#deadline.remaining()));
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
      if (!earlier || wait <= 0) return;
      if ((await race(earlier, this.request.signals, wait)) !== TIMED_OUT) earlier = undefined;
    }
  }

  #endTurn(): void {
    this.#joined?.resolve();
    this.#joined = undefined;
  }

  /** Acquires with one hold ID. Returns nothing if the request needs another ID or session. */
  async #attempt(session: Session): Promise<Grant | undefined> {
    const { timeout, signals } = this.request;
    const grant = new Grant(session, this.resource, { parent: this.#parentIn(session) });
    try {
      await this.#awaitGrant(grant);
      return grant;
    } catch (error) {
      if (hasReason(error, "BUSY") || hasReason(error, "STALE_HOLD_ID")) {
        grant.forget();
        if (error instanceof Busy) throw timeout > 0 ? new Busy(`${grant.description} is busy after ${timeout} ms`, error) : error;
        this.#deadline.postpone();
        return undefined;
      }
      // The reason of a signal may be the expiry of another session.
      if (!isAborted(signals)) session.endIfExpired(error);
      await grant.release(0);
      if (!(error instanceof Lost) || (error.code !== "SUSPENDED" && !session.isLost())) throw error;
      return undefined;
    }
  }

  /** Joins the wait queue, and waits there until the timeout. The server then decides, because the client may have missed the grant. */
  async #awaitGrant(grant: Grant): Promise<void> {
    const [{ session }, { signals }, deadline] = [grant, this.request, this.#deadline];
    let { period } = session;
    const status = await this.#ask(grant, period);
    this.#endTurn();
    this.request.onQueued?.();
    let decided = race(grant.decided.promise, signals, deadline.due - now());
    if (status.state === "WAITING") {
      deadline.outlastsOutage = true;
      decided = session.trackWait(decided);
    }
    if ((await decided) === TIMED_OUT) await this.#ask(grant, session.ended);
    const error = await grant.decided.promise;
    throwIfAborted(signals);
    if (error) throw error;
    for (grant.check(); period.aborted; grant.check()) {
      // The client may have missed a forced release during the suspension.
      period = await session.awaitVerdict(signals, deadline.remaining());
      grant.update(await grant.send(this.core, { ...RECOVERY, ...deadline.limits(), signals: [...signals, session.ended] }));
    }
    grant.isGranted = true;
  }

  /** Sends the request. After the timeout, the server grants it or ends it. */
  async #ask(grant: Grant, until: AbortSignal): Promise<HoldStatus> {
    const noWait = now() >= this.#deadline.due;
    const status = await grant.send(this.core, { ...this.#deadline.limits(), signals: [...this.request.signals, until] }, noWait);
    if (noWait && status.state !== "HELD" && status.state !== "LOST") {
      throw new Unavailable(`unexpected response to ${ACQUIRE_PATH} with no_wait: the hold is ${status.state ?? "missing"}`);
    }
    grant.update(status);
    return status;
  }

  /** Returns the ID of the innermost enclosing hold, for deadlock detection. */
  #parentIn(session: Session): bigint | undefined {
    const outer = this.request.enclosing?.find((tenure) => tenure.isHandler || (tenure.session === session && !tenure.isEnded));
    return outer instanceof Grant && !outer.isHandler ? outer.id : undefined;
  }
}
