// The state that holds, claims and shard ownerships share, and the nesting of the work under them.

import { AsyncLocalStorage } from "node:async_hooks";

import { after, onAbort, type Cleanup } from "./async.js";
import { Stopwatch } from "./clock.js";
import type { Lost } from "./errors.js";

const scope = new AsyncLocalStorage<{ tenures: readonly Tenure[]; isDetached: boolean; skipped?: Tenure }>();

/** @internal The part of a session that a tenure depends on. */
export interface Lifetime {
  remaining(): number;
  phase(): string;
}

/** @internal A hold, a claim or a shard ownership. It is lost when a tenure that encloses it is lost. */
export abstract class Tenure<S extends Lifetime = Lifetime> {
  /** Whether a worker runs the work. Deadlock detection does not look beyond a handler. */
  readonly isHandler: boolean = false;
  /** Whether the tenure's callback or handler is in progress. */
  isRunning = false;
  #forfeited = new AbortController();
  #enclosing: readonly Tenure[] = [];
  #unsubscribe: Cleanup | undefined;
  #loss: Lost | undefined;
  #suspension: Lost | undefined;
  #isEnded = false;
  #limit: { age: Stopwatch; ms: number; exceed: () => void; cancel: Cleanup } | undefined;

  constructor(readonly session: S) {}

  /** Reads the clock, and returns the first loss or suspension, but no dismissal or normal release. */
  static lossOf(tenures: readonly Tenure[]): Lost | undefined {
    for (const tenure of tenures) {
      if (!tenure.#isEnded) tenure.checkDeadline();
      const loss = tenure.#loss ?? tenure.#suspension;
      if (loss) return loss;
    }
    return undefined;
  }

  /** Returns `lossOf` for work that starts now, which stays lost when a suspended tenure resumes. */
  static trackLoss(tenures: readonly Tenure[]): () => Lost | undefined {
    const signals = Tenure.lossSignals(tenures);
    return () => Tenure.lossOf(tenures) ?? (signals.find((signal) => signal.aborted)?.reason as Lost | undefined);
  }

  /** Returns signals that abort when one of `tenures` is lost or suspended. */
  static lossSignals(tenures: readonly Tenure[]): AbortSignal[] {
    return tenures.map((tenure) => tenure.#forfeited.signal);
  }

  /** All tenures that this one depends on, innermost first. */
  get enclosing(): readonly Tenure[] {
    return this.#enclosing;
  }

  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** Reads the clock, and returns the time until the loss unless a renewal succeeds. */
  get timeLeft(): number {
    if (this.loss()) return 0;
    const tenures = [this, ...this.#enclosing].filter((tenure) => !tenure.#isEnded);
    return Math.max(Math.min(...tenures.map((tenure) => tenure.remaining())), 0);
  }

  /** Reads the clock, and returns the reason why the tenure is unsafe, if it is. */
  abstract loss(): Lost | undefined;

  /** Name for log messages. */
  abstract get description(): string;

  /** Tells the work to stop. The tenure is still held, so nested work is unaffected. */
  abstract dismiss(error: Lost): void;

  lose(error: Lost): void {
    if (this.#loss || this.#isEnded) return;
    this.#loss = error;
    this.dismiss(error);
    this.#forfeited.abort(error);
  }

  dependOn(enclosing: readonly Tenure[]): void {
    if (enclosing.length === 0) return;
    this.#enclosing = enclosing;
    this.#unsubscribe = onAbort(Tenure.lossSignals(enclosing), (loss) => this.lose(loss as Lost));
    this.refresh();
  }

  /** Calls `work` so that it sees this tenure among `enclosing()`. */
  enclose<T>(work: () => T): T {
    return scope.run({ tenures: [this, ...this.#enclosing], isDetached: false }, work);
  }

  protected get suspension(): Lost | undefined {
    return this.#suspension;
  }

  /** Invalidates the tenure until `endSuspension`, calls `signal`, and loses the nested work. */
  protected beginSuspension(error: Lost, signal: () => void): void {
    this.#suspension = error;
    signal();
    this.#forfeited.abort(error);
  }

  protected endSuspension(): void {
    this.#suspension = undefined;
    this.#forfeited = new AbortController();
  }

  /** Calls `exceed` once after `ms`, even after a loss, unless the tenure has ended. */
  protected limitTo(ms: number, exceed: () => void): void {
    this.#limit = { age: new Stopwatch(), ms, exceed, cancel: after(ms, () => this.checkDeadline()) };
  }

  /** Returns the time until the earliest deadline that `checkDeadline` checks. */
  protected remaining(): number {
    return Math.min(this.session.remaining(), this.#untilLimit());
  }

  /** Loses the tenure if its own deadline has passed. */
  protected checkDeadline(): void {
    this.session.phase();
    const limit = this.#limit;
    if (!limit || this.#untilLimit() > 0) return;
    this.#limit = undefined;
    limit.cancel();
    limit.exceed();
  }

  /** Reads the clock, and returns the loss of this tenure or of one that it depends on. */
  protected refresh(): Lost | undefined {
    if (!this.#isEnded) this.checkDeadline();
    const loss = this.#loss ?? Tenure.lossOf(this.#enclosing);
    if (loss) this.lose(loss);
    return loss;
  }

  /** Records that the work is over, so that a later loss does not count. */
  protected end(): void {
    this.refresh();
    this.#isEnded = true;
    this.#unsubscribe?.();
    this.#limit?.cancel();
    this.#enclosing = [];
  }

  #untilLimit(): number {
    return this.#limit ? this.#limit.ms - this.#limit.age.elapsed() : Infinity;
  }
}

/** @internal Returns the tenures whose running callbacks and handlers enclose the caller, innermost first. */
export function enclosing(): readonly Tenure[] {
  const store = scope.getStore();
  return store?.isDetached ? [] : startedBy().filter((tenure) => tenure !== store?.skipped);
}

/** @internal Like `detached`, but leaves only the innermost tenure. */
export function outsideInnermost<T>(callback: () => T): T {
  const store = scope.getStore();
  return store?.tenures[0] ? scope.run({ ...store, skipped: store.tenures[0] }, callback) : callback();
}

/** @internal Like `enclosing`, but sees through `detached`, whose result that work may still await. */
export function startedBy(): readonly Tenure[] {
  return scope.getStore()?.tenures.filter((tenure) => tenure.isRunning) ?? [];
}

/**
 * Runs `callback` outside the enclosing callbacks and handlers. A lock request inside one of them counts as something that it waits
 * for: the request shares its loss, and rejects with `Deadlock` for the same lock. Wrap work that is started but not awaited.
 */
export function detached<T>(callback: () => T): T {
  const store = scope.getStore();
  return store ? scope.run({ ...store, isDetached: true }, callback) : callback();
}
