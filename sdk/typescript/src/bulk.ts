// A bulk push of any size, in parts that each fit into one request.

import { BatonError, Invalid, mayHaveApplied, messageOf } from "./errors.js";
import type { Pushed } from "./push.js";
import { encode } from "./wire.js";

/** Below the default request limits of the server (1.5 MiB) and of nginx (1 MiB). */
const PART_BYTES_MAX = 1_000_000;
const PART_JOBS_MAX = 10_000;
/** The largest request that a server reads by default. Splitting a smaller batch would cost it its atomicity. */
const WHOLE_BYTES_MAX = 2 << 20;
/** The size refusals of a proxy and of the server have no reason of their own. */
const TOO_LARGE = /HTTP status 413|request body exceeds the limit|request is too large/;

/**
 * `pushMany` or `pushBatch` failed after it had pushed some of its jobs. `cause` is the error of
 * the request that failed.
 */
export class PartlyPushed extends BatonError {
  override readonly name = "PartlyPushed";
  /** The results of the first jobs, which were pushed. */
  readonly pushed: readonly Pushed[];
  /** Number of jobs after those that may or may not have been pushed. The remaining ones were not. */
  readonly uncertain: number;

  /** @internal */
  constructor(pushed: readonly Pushed[], uncertain: number, total: number, cause: unknown) {
    const rest = uncertain > 0 ? `the next ${uncertain} may have been` : "the rest were not";
    const reason = cause instanceof BatonError ? cause.reason : undefined;
    super(`the first ${pushed.length} of ${total} jobs were pushed, and ${rest}: ${messageOf(cause)}`, { reason, cause });
    this.pushed = pushed;
    this.uncertain = uncertain;
  }
}

/** @internal Passes the encoded jobs to `push` in order, one part at a time. */
export async function pushInParts(
  jobs: readonly object[],
  push: (part: object[], admission: object) => Promise<Pushed[]>,
  wholeBytesMax = WHOLE_BYTES_MAX,
): Promise<Pushed[]> {
  const pushed: Pushed[] = [];
  let remaining = jobs.length;
  for (const part of split(jobs, wholeBytesMax)) {
    // The first request reserves nothing, but is refused unless the whole list fits.
    const admitted = remaining < jobs.length || undefined;
    remaining -= part.length;
    try {
      pushed.push(...(await push(part, { admitted, remaining: remaining || undefined })));
    } catch (cause) {
      const isTooLarge = cause instanceof Invalid && TOO_LARGE.test(cause.message);
      if (isTooLarge && part.length === jobs.length && split(jobs, 0).length > 1) return pushInParts(jobs, push, 0);
      if (pushed.length === 0) throw cause;
      throw new PartlyPushed(pushed, mayHaveApplied(cause) ? part.length : 0, jobs.length, cause);
    }
  }
  return pushed;
}

/** A job above the size of a part gets a part of its own, and the server decides whether it is too large. */
function split(jobs: readonly object[], wholeBytesMax: number): object[][] {
  const parts: object[][] = [];
  let part: object[] = [];
  let [bytes, total] = [0, 0];
  for (const job of jobs) {
    const size = Buffer.byteLength(encode(job)) + ",".length;
    if (parts.length === 0 || part.length === PART_JOBS_MAX || bytes + size > PART_BYTES_MAX) {
      [part, bytes] = [[], 0];
      parts.push(part);
    }
    part.push(job);
    bytes += size;
    total += size;
  }
  return parts.length > 1 && total <= wholeBytesMax ? [[...jobs]] : parts;
}
