// Monotonic clocks. The wall clock is never used.

import { uptime } from "node:os";
import { performance } from "node:perf_hooks";

/** Monotonic time in milliseconds, for timeouts. */
export function now(): number {
  return performance.now();
}

const HAS_BOOT_CLOCK = process.platform === "linux";

/** On Linux, `now` stops while the system is suspended, and the uptime does not. Elsewhere, the uptime may follow the wall clock. */
function sinceBoot(): number {
  return HAS_BOOT_CLOCK ? uptime() * 1000 : now();
}

/** Measures elapsed time including system suspend, for deadlines on which safety depends. */
export class Stopwatch {
  #started = now();
  #startedSinceBoot = sinceBoot();

  /** Returns a stopwatch that started when another thread read `process.hrtime` and `os.uptime`. */
  static since(hrtime: bigint, uptimeSeconds: number): Stopwatch {
    const stopwatch = new Stopwatch();
    stopwatch.#started -= Number(process.hrtime.bigint() - hrtime) / 1e6;
    stopwatch.#startedSinceBoot = HAS_BOOT_CLOCK ? uptimeSeconds * 1000 : stopwatch.#started;
    return stopwatch;
  }

  elapsed(): number {
    return Math.max(now() - this.#started, sinceBoot() - this.#startedSinceBoot);
  }
}
