// One execution of a callback or handler, or one bare hold: the signal of its handle, and its end.

import { now } from "./clock.js";
import type { Lost } from "./errors.js";

/** @internal */
export class Run {
  /** When the signal aborted, on the clock of `now`. */
  signalledAt = Infinity;
  /** Set in a background candidate's run, whose release or handover has to wait for the listener. */
  awaitListeners: (() => Promise<unknown>) | undefined;
  /** Whether the application has ended the run with a release or a handover. */
  isGivenUp = false;
  /** Set once a background candidate's handover has begun. `settled` never rejects. */
  handover: { settled: Promise<void>; isPending: boolean; hasDeferredRelease: boolean } | undefined;
  #isEnded = false;
  #loss: Lost | undefined;
  #stop: AbortController | undefined;

  /** `ended` creates the error of a run that has ended. */
  constructor(private readonly ended: () => Lost) {}

  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** Why the work must stop, if it must. */
  get reason(): Lost | undefined {
    return this.#isEnded ? (this.#loss ??= this.ended()) : this.#loss;
  }

  /**
   * Created on first use, because a signal and its reason are expensive, and much work ignores
   * them.
   */
  get signal(): AbortSignal {
    if (!this.#stop) {
      this.#stop = new AbortController();
      if (this.reason) this.#stop.abort(this.reason);
    }
    return this.#stop.signal;
  }

  /** Signals a loss, a suspension or a dismissal. */
  stop(error: Lost): void {
    if (this.#loss || this.#isEnded) return;
    this.#loss = error;
    this.#abort();
  }

  /** Replaces the signal after a suspension, unless the run has ended. */
  resume(): void {
    if (!this.#isEnded) this.#stop = this.#loss = undefined;
  }

  /**
   * Invalidates the handle for good, and stops the work that the run has started. This is not a
   * loss.
   */
  end(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    if (!this.#loss) this.#abort();
  }

  /** Throws once the run has ended. */
  check(): void {
    if (this.#isEnded) throw this.ended();
  }

  #abort(): void {
    this.signalledAt = now();
    this.#stop?.abort(this.reason);
  }
}
