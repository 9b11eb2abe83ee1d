// The time limits of one acquisition.

import type { CallOptions } from "./call.js";
import { now } from "./clock.js";
import type { Core } from "./core.js";

/** Time beyond its timeout that an acquisition has for the cluster's responses. */
export const ALLOWANCE = 1000;

/** @internal */
export class Deadline {
  /** End of the wait in the queue, on the clock of `now`. */
  readonly due: number;
  /** End of the allowance. A try-lock has only the call timeout. */
  readonly latest: number;
  /** Lifts the call timeout. Set once the cluster has queued the request. */
  outlastsOutage = false;
  /** Start of the call timeout. */
  #restarted: number;

  constructor(
    private readonly core: Core,
    readonly timeout: number,
    readonly began = now(),
  ) {
    this.#restarted = began;
    this.due = began + timeout;
    this.latest = timeout === 0 ? Infinity : this.due + ALLOWANCE;
  }

  /** Restarts the call timeout at the latest response: a wait behind served calls is no outage. */
  postpone(): void {
    this.#restarted = Math.max(this.#restarted, this.core.transport.responded);
  }

  /** Returns the time left for responses. */
  remaining(): number {
    const outage = this.outlastsOutage ? Infinity : this.#restarted + this.core.settings.commandTimeout;
    return Math.min(this.latest, outage) - now();
  }

  /** Returns the limits of a call that starts now. */
  limits(): CallOptions {
    return { timeout: this.remaining(), latest: this.latest };
  }
}
