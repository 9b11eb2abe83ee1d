// The results, the output and the follow-ups that a handler adds to the acknowledgement of its job.

import { Invalid } from "./errors.js";
import type { EncodedJob } from "./push.js";
import { base64, contentSize, type Content } from "./wire.js";

const OUTPUT_BYTES_MAX = 64 * 1024;
const FOLLOW_UPS_MAX = 1000;
/** Leaves room for the output and the results within the server's default request limit of 1.5 MiB. */
const FOLLOW_UP_BYTES_MAX = 1024 * 1024;
/** Covers the numeric fields and the framing of one follow-up. */
const FOLLOW_UP_OVERHEAD = 128;

/** @internal */
export class Effects {
  readonly results: object[] = [];
  readonly #followUps: { queue: string; job: object }[] = [];
  #followUpBytes = 0;
  #output: Content | undefined;

  get isEmpty(): boolean {
    return this.results.length + this.#followUps.length === 0 && !this.#output;
  }

  setOutput(output: Content): void {
    const size = contentSize(output);
    if (size > OUTPUT_BYTES_MAX) {
      const remedy = "store it elsewhere and output a reference";
      throw new Invalid(`the output has ${size} bytes, but must have at most ${OUTPUT_BYTES_MAX}; ${remedy}`);
    }
    this.#output = output;
  }

  /** Adds all of the jobs or none, because the handler may catch the error and succeed. */
  addFollowUps(queue: string, jobs: readonly EncodedJob[], parentHeaders: Readonly<Record<string, string>>): void {
    let total = this.#followUpBytes;
    const added = jobs.map((job) => {
      const headers = inheritTrace(job.headers, parentHeaders);
      const names = [queue, job.group, job.key, job.tenant, job.part_of, job.after, ...Object.entries(headers).flat()].join("");
      total += FOLLOW_UP_OVERHEAD + contentSize(job) + Buffer.byteLength(names);
      // Base64 bounds the size of the request. JSON escapes can make a text six times as long.
      const { text, data = base64(text ?? ""), ...options } = job;
      return { queue, job: { ...options, data, headers } };
    });
    const remedy = "push one follow-up whose handler pushes the rest";
    if (this.#followUps.length + added.length > FOLLOW_UPS_MAX)
      throw new Invalid(`a job must have at most ${FOLLOW_UPS_MAX} follow-ups; ${remedy}`);
    if (total > FOLLOW_UP_BYTES_MAX) {
      const problem = `the follow-ups would have ${total} bytes, but must have at most ${FOLLOW_UP_BYTES_MAX}`;
      throw new Invalid(`${problem}; use smaller payloads, or ${remedy}`);
    }
    this.#followUps.push(...added);
    this.#followUpBytes = total;
  }

  /** Returns the fields of `AcknowledgeJobRequest`. */
  toFields(): object {
    return { results: this.results, output: this.#output, follow_ups: this.#followUps };
  }
}

/** Returns a follow-up's own headers, and the W3C headers of its parent that it lacks. */
function inheritTrace(own: Record<string, string> = {}, parent: Readonly<Record<string, string>>): Record<string, string> {
  // A `tracestate` is valid only with its `traceparent`.
  const names = "traceparent" in own ? ["baggage"] : ["baggage", "traceparent", "tracestate"];
  return { ...Object.fromEntries(Object.entries(parent).filter(([name]) => names.includes(name))), ...own };
}
