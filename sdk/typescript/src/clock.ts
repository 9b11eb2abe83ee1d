// Monotonic clocks. The wall clock is never used.

import { uptime } from "node:os";
import { performance } from "node:perf_hooks";

/** Monotonic time in milliseconds, for timeouts. */
export function now(): number {
  return performance.now();
}

/** On Linux, `now` stops while the system is suspended, and the uptime does not. Elsewhere, the uptime may follow the wall clock. */
function sinceBoot(): number {
  return process.platform === "linux" ? uptime() * 1000 : now();
}

/** Measures elapsed time including system suspend, for deadlines on which safety depends. */
export class Stopwatch {
  readonly #started = now();
  readonly #startedSinceBoot = sinceBoot();

  elapsed(): number {
    return Math.max(now() - this.#started, sinceBoot() - this.#startedSinceBoot);
  }
}
