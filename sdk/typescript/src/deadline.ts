// The time limits of one acquisition.

import { now } from "./clock.js";
import type { Core } from "./core.js";
import type { CallOptions } from "./transport.js";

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

  constructor(
    private readonly core: Core,
    readonly timeout: number,
    readonly began = now(),
  ) {
    this.due = began + timeout;
    this.latest = timeout === 0 ? Infinity : this.due + ALLOWANCE;
  }

  /** Returns the time left for responses. Waiting behind calls that are served is not an outage. */
  remaining(): number {
    const { transport, settings } = this.core;
    const outage = this.outlastsOutage ? Infinity : Math.max(this.began, transport.responded) + settings.commandTimeout;
    return Math.min(this.latest, outage) - now();
  }

  /** Returns the limits of a call that starts now. */
  limits(): CallOptions {
    return { timeout: this.remaining(), latest: this.latest };
  }
}
