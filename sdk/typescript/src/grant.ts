// The state machine of a hold: its state on the server, its suspension, and its release.

import { after, foreground, keepAlive, type Cleanup } from "./async.js";
import type { CallOptions } from "./call.js";
import type { Core } from "./core.js";
import { Conflict, Lost, mayHaveApplied, messageOf } from "./errors.js";
import { observe, type Completion, type Operation } from "./hooks.js";
import { Run } from "./run.js";
import { RECOVERY, type Session, type TrackedHold } from "./session.js";
import type { Settings } from "./settings.js";
import { Tenure } from "./tenure.js";
import { show } from "./validate.js";
import { int64, toLost, type HoldStatus } from "./wire.js";

const NAMED = new WeakSet<Lost>();

export const ACQUIRE_PATH = "/v1/session/acquire";

export interface Resource {
  kind: "lock" | "election" | "semaphore" | "service" | "group" | "shard_group";
  name: string;
  /** Other fields of `AcquireRequest`. */
  fields: {
    instance?: object | undefined;
    also?: readonly string[] | undefined;
    value?: string | undefined;
    [field: string]: unknown;
  };
}

/** A hold in one session, from its request to its release. */
export class Grant extends Tenure<Session> implements TrackedHold {
  readonly id: bigint;
  /** Aborts with a loss, a suspension or a dismissal. Replaced when the hold resumes. */
  lost = new AbortController();
  /** The latest run of the application's work. Only a leader's callback has several. */
  run = this.#newRun();
  readonly releaseRequested = new AbortController();
  token = 0n;
  /** Base64, as on the wire. */
  key = "";
  /** The value that other clients see. */
  value: string;
  isDraining = false;
  /** Set when the hold goes to the application. Until then, a suspension does not signal it. */
  isGranted = false;
  /** The signal with which the application could cancel the request. */
  cancellation: AbortSignal | undefined;
  /** Whether the application's release returns without waiting for the cluster. */
  releasesInBackground = false;
  /** Resolves when the wait is over, with the error that ended it if any. */
  readonly decided = Promise.withResolvers<Error | undefined>();
  /** Called when an operator drains the registered instance. */
  onDrain: (() => void) | undefined;
  /** Set if the hold's callback has thrown. */
  failure: { error: unknown } | undefined;
  #lost: Lost | undefined;
  /** Set while a call of this client is ending the hold, and once it has. The server reports that as a loss, which is withheld. */
  #surrender: { withheld?: Lost } | undefined;
  #complete: Completion | undefined;
  #cancelEviction: Cleanup | undefined;
  /** Set from a suspension until the hold resumes. `over` aborts once the hold cannot resume. */
  #gracePeriod: { over: AbortController; cancel: Cleanup } | undefined;
  #mayResume = true;
  #released: Promise<Lost | undefined> | undefined;
  #letExit: Cleanup | undefined;
  #isReleasing = false;
  #releasing: PromiseWithResolvers<void> | undefined;

  /** `terms` has the fields of `AcquireRequest` that are not the resource's. A shard has none. */
  constructor(
    session: Session,
    readonly resource: Resource,
    private readonly terms?: object,
  ) {
    super(session);
    this.value = resource.fields.value ?? "";
    this.id = session.addHold(this, terms !== undefined);
  }

  get description(): string {
    return describe(this.resource);
  }

  get wasLost(): boolean {
    return this.#lost !== undefined;
  }

  get isBare(): boolean {
    return this.isGranted && hasWaitQueue(this.resource) && !this.isRunning;
  }

  /** Starts another run under a confirmed hold. The handles of earlier runs stay invalid. */
  beginRun(): void {
    this.run = this.#newRun();
  }

  whenReleased(): Promise<void> {
    return this.#isReleasing ? Promise.resolve() : (this.#releasing ??= Promise.withResolvers()).promise;
  }

  /** Sends the hold's `Acquire`, with pending releases. A retry also commits through Raft, so it sees a forced release. */
  send({ transport, sessions }: Core, options: CallOptions, noWait = false): Promise<HoldStatus> {
    const { kind, name, fields } = this.resource;
    const { releases, taken } = sessions.releasesFor(queuesOf(this.resource), !noWait);
    const body = {
      session: this.session.id,
      id: this.id,
      [kind]: name,
      no_wait: noWait || undefined,
      releases,
      ...this.terms,
      ...fields,
    };
    const response = transport.call<HoldStatus>(ACQUIRE_PATH, body, { mayBlock: fields.priority !== undefined, ...options });
    const endLingers = (status?: HoldStatus): void => taken.forEach((end) => end(status?.releases_ended === true));
    if (taken.length > 0) response.then(endLingers, () => endLingers());
    return response;
  }

  /** Ends a request that the server has refused, and that therefore needs no release. */
  forget(): void {
    this.end();
    this.#letExit?.();
    this.session.removeHold(this.id);
  }

  update(status: HoldStatus): void {
    if (status.warning) this.session.warnings.log(this.description, status.warning);
    if (this.isEnded) return;
    // This code ends only a wait, so it is no `LostCode`.
    const lost: { code?: string; reason?: string } | undefined = status.lost;
    if (lost?.code === "NAME_COLLISION") {
      this.decided.resolve(new Conflict(lost.reason ?? lost.code, { reason: "CONFLICT" }));
      return;
    }
    if (status.state === "LOST") {
      const loss = toLost(status.lost);
      if (loss.code === "SESSION_EXPIRED") this.session.end(loss);
      if (this.#surrender) this.#surrender.withheld = loss;
      else this.lose(loss);
      return;
    }
    if (this.#lost) return;
    if (status.release_requested) this.releaseRequested.abort(status.release_requested.reason ?? "");
    if (status.state === "HELD") {
      this.token = int64(status.fencing_token);
      this.session.see(this.token);
      this.key = status.key ?? "";
      this.isDraining = status.draining ?? false;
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
    const loss = this.#lost ?? this.suspension;
    if (loss) this.#complete?.("lost", loss);
    if (maxHold !== undefined) sessions.inBackground(() => this.limitTo(maxHold, () => this.#exceed(maxHold)));
  }

  override lose(loss: Lost): void {
    const error = this.#named(loss);
    // A listener of the signal may release the hold, which would look like a dismissal.
    const complete = this.isEnded ? undefined : this.#complete;
    if (complete) this.#complete = undefined;
    super.lose(error);
    complete?.("lost", error);
  }

  suspend(error: Lost): void {
    // A registration excludes nothing, so it stays.
    if (!this.isGranted || !hasWaitQueue(this.resource) || this.isEnded || this.#gracePeriod) return;
    this.#gracePeriod = { over: new AbortController(), cancel: after(this.session.resumeTimeout, () => this.#lapse()) };
    if (this.#lost || !this.#mayResume) return this.lose(error);
    const complete = this.#complete;
    this.#complete = undefined;
    this.#letExit?.();
    this.beginSuspension(error, () => this.#signal(error));
    complete?.("lost", error);
  }

  /** Waits for the verdict on a suspended hold. Rejects with `Lost` unless the hold is then valid. */
  async resume(core: Core): Promise<void> {
    while (this.phase() === "suspended") await foreground(this.confirm(core));
    this.check();
  }

  /**
   * Asks the cluster whether a held or suspended hold still exists, and resumes or loses the hold.
   * Does neither if the session is suspended again meanwhile. Never rejects.
   */
  async confirm(core: Core): Promise<void> {
    const [{ session }, gracePeriod] = [this, this.#gracePeriod];
    const signals = [(gracePeriod?.over ?? this.lost).signal, core.closing];
    // A concurrent call may have resumed or released the hold.
    const isMoot = (): boolean => this.phase() !== (gracePeriod ? "suspended" : "held") || gracePeriod !== this.#gracePeriod;
    try {
      const period = await session.awaitVerdict(signals);
      const status = await this.send(core, { ...RECOVERY, signals: [...signals, period] });
      if (isMoot() || period.aborted) return;
      if (status.state !== "HELD" || int64(status.fencing_token) !== this.token) {
        return this.lose(toLost(status.lost ?? { code: "RELEASED" }));
      }
    } catch (cause) {
      session.endIfExpired(cause);
      if ((cause instanceof Lost && cause.code === "SUSPENDED") || isMoot()) return;
      return this.lose(new Lost("RENEWAL_FAILED", `cannot confirm ${this.description}: ${messageOf(cause)}`, { cause }));
    }
    if (!gracePeriod) return;
    gracePeriod.cancel();
    this.#gracePeriod = undefined;
    this.endSuspension();
    this.lost = new AbortController();
    this.run.resume();
    this.#letExit = keepAlive();
    this.begin(core, undefined);
  }

  /** Reads the clock, and returns the protocol's state. */
  phase(): "waiting" | "held" | "suspended" | "lost" | "releasing" {
    this.refresh();
    if (this.#released) return "releasing";
    if (this.#lost) return "lost";
    if (this.suspension) return "suspended";
    return this.isGranted ? "held" : "waiting";
  }

  /** Makes the current or a later suspension a loss. */
  forgoResumption(): void {
    this.#mayResume = false;
    if (this.suspension) this.lose(this.suspension);
  }

  /** Names the hold in its own loss. The loss of an enclosing hold keeps that hold's name. */
  #named(loss: Lost): Lost {
    const isNamed = NAMED.has(loss) || loss.message.includes(this.description);
    const named = isNamed ? loss : new Lost(loss.code, `${loss.message} (${this.description})`, loss);
    NAMED.add(named);
    return named;
  }

  dismiss(error: Lost): void {
    if (this.#lost || this.isEnded) return;
    this.#lost = error;
    this.#letExit?.();
    this.#gracePeriod?.over.abort(error);
    this.decided.resolve(error);
    this.#signal(error);
  }

  loss(): Lost | undefined {
    this.refresh();
    const loss = this.#lost ?? this.suspension;
    return loss ?? ((this.#released ?? this.#surrender) && new Lost("RELEASED", `${this.description} was released`));
  }

  check(): void {
    const loss = this.loss();
    if (loss) throw loss;
  }

  /**
   * Ends the run, releases the hold, and returns its loss if it was lost at any time. Never
   * rejects.
   */
  release(timeout: number): Promise<Lost | undefined> {
    if (this.#released) return this.#released.then(() => undefined);
    this.forgoResumption();
    this.end();
    this.#letExit?.();
    this.#cancelEviction?.();
    this.#gracePeriod?.cancel();
    // A listener of the signal may release the hold too.
    this.#released = Promise.resolve(undefined);
    this.run.end();
    return (this.#released = this.#beginRelease(timeout, this.releasesInBackground).then((lost) => {
      const reported = this.#surrender ? undefined : lost;
      if (this.#lost) this.#complete?.("cancelled", this.#lost);
      else if (reported) this.#complete?.("lost", reported);
      else this.#complete?.(this.failure ? "error" : "ok", this.failure?.error);
      return (this.#lost ??= reported);
    }));
  }

  /**
   * Sends a write that ends the hold on the server, after `stopWork` if given. After a failure, the
   * hold stays valid only if the write certainly had no effect.
   */
  async surrender({ transport }: Core, path: string, body: object, stopWork?: () => Promise<unknown>): Promise<void> {
    this.check();
    const surrender: { withheld?: Lost; isInDoubt?: boolean } = (this.#surrender = {});
    if (stopWork) await stopWork();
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

  #newRun(): Run {
    return new Run(() => new Lost("RELEASED", `${this.description} was released, or its callback has ended`));
  }

  #signal(error: Lost): void {
    this.lost.abort(error);
    this.run.stop(error);
  }

  #beginRelease(timeout: number, lingers = false): Promise<Lost | undefined> {
    this.#isReleasing = true;
    this.#releasing?.resolve();
    return this.session.releaseHold(this.id, queuesOf(this.resource), timeout, lingers);
  }

  /** Releases a hold that has stayed suspended, which a confirmed session would keep forever. */
  #lapse(): void {
    this.lose(new Lost("RENEWAL_FAILED", `${this.description} was not resumed within the grace period`));
    void this.#beginRelease(0);
  }

  /** The work may be hung, so the release does not wait for it. The tenure does not end, so nested work keeps failing. */
  #exceed(maxHold: number): void {
    const message = `${this.description} exceeded its maximum hold time of ${maxHold} ms`;
    this.#cancelEviction = after(this.session.stopMargin, () => void this.#beginRelease(0));
    this.lose(new Lost("TIME_LIMIT", message));
    this.session.warn(`${message}, and is released within ${this.session.stopMargin} ms`);
  }
}

function hasWaitQueue(resource: Resource): resource is Resource & { kind: "lock" | "semaphore" | "election" } {
  return resource.kind === "lock" || resource.kind === "semaphore" || resource.kind === "election";
}

/** Returns the names of the wait queues that a request joins. */
function queuesOf(resource: Resource): string[] {
  return hasWaitQueue(resource) ? [resource.name, ...(resource.fields.also ?? [])] : [];
}

/** Memberships are not reported, because they replace and dismiss their holds routinely. */
export function observeResource(
  settings: Settings,
  kind: Operation["kind"],
  resource: Resource,
  token?: bigint,
): Completion | undefined {
  if (settings.hooks.length === 0 || !hasWaitQueue(resource)) return undefined;
  return observe(settings, { kind, resource: resource.kind, name: resource.name, ...(token !== undefined && { token }) });
}

export function describe({ kind, name }: Pick<Resource, "kind" | "name">): string {
  return `${kind} ${show(name)}`;
}
