// Monotonic clocks. No duration is taken from the wall clock.

import { uptime } from "node:os";
import { performance } from "node:perf_hooks";

/** Monotonic time in milliseconds, for timeouts. */
export function now(): number {
  return performance.now();
}

const HAS_BOOT_CLOCK = process.platform === "linux";

/** Maximum age of a cached uptime. */
const UPTIME_AGE_MAX = 100;

/** The latest reading of the uptime, which opens a file and has a resolution of 10 ms. */
let cached = { sinceBoot: 0, at: -Infinity, wallTime: 0 };

/** On Linux, `now` stops while the system is suspended, and the uptime does not. Elsewhere, the uptime may follow the wall clock. */
function sinceBoot(): number {
  if (!HAS_BOOT_CLOCK) return now();
  const at = now();
  const wallTime = Date.now();
  const age = at - cached.at;
  // A suspend advances the wall clock but not `now`, so it always invalidates the cache. The wall clock counts whole milliseconds.
  if (age >= UPTIME_AGE_MAX || Math.abs(wallTime - cached.wallTime - age) > 1)
    cached = { sinceBoot: uptime() * 1000, at, wallTime };
  return cached.sinceBoot + (at - cached.at);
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
