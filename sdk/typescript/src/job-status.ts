// Looking up a job, and waiting for its result.

import { HEDGE_DELAY_MAX, type CallOptions } from "./call.js";
import { now } from "./clock.js";
import type { Core, WaitOptions } from "./core.js";
import { BatonError, Busy, NotFound, Unavailable } from "./errors.js";
import { JobInfo } from "./job.js";
import { decodePayload, type Encoding } from "./payload.js";
import type { JobProgress } from "./progress.js";
import { POLL_WAIT } from "./transport.js";
import { show } from "./validate.js";
import type { JobState } from "./values.js";
import * as wire from "./wire.js";

export interface JobFilter {
  /** Default: `AVAILABLE`. */
  state?: JobState | undefined;
  /** Text that the job's last error must contain, ignoring case. */
  error?: string | undefined;
  /** Selects the jobs of one tenant. Must not be empty. */
  tenant?: string | undefined;
  /** Selects the parts and the waiting jobs of one batch. Must not be empty. */
  set?: string | undefined;
}

/** A failed or abandoned attempt. */
export interface JobFailure {
  attempt: number;
  error: string;
  /** Empty unless the worker sent one. */
  stackTrace: string;
  failedAt: Date | undefined;
  /** Label of the worker's client. */
  worker: string;
}

/** A job and its status. `attempt` is the number of attempts that have started. A completed job keeps a payload of up to 64 KiB. */
export class JobStatus<T> extends JobInfo<T> {
  readonly state: JobState;
  readonly priority: number;
  /** When a delayed job becomes available. Undefined for a waiting suspect or successor. */
  readonly dueAt: Date | undefined;
  /** When the job was completed or dead-lettered. */
  readonly finishedAt: Date | undefined;
  /** Label of the client that has claimed the job, or empty. */
  readonly worker: string;
  /** The last progress of a claimed job. */
  readonly progress: JobProgress | undefined;
  /** The last five failed attempts, oldest first. */
  readonly failures: JobFailure[];
  /** The jobs that were pushed with the acknowledgement of a completed job. */
  readonly followUps: { queue: string; id: string }[];
  /** The output of a completed job, as it is stored. */
  readonly outputBytes: Uint8Array | undefined;
  readonly #encoding: Encoding;

  /** @internal */
  constructor(info: wire.JobInfo, encoding: Encoding) {
    super(info.job ?? {}, encoding);
    this.state = info.state ?? "AVAILABLE";
    this.priority = info.priority ?? 0;
    this.dueAt = wire.toDate(info.due_ms);
    this.finishedAt = wire.toDate(info.completed_ms ?? info.died_ms);
    this.worker = info.worker ?? "";
    this.progress = info.progress && { percent: 0, message: "", ...info.progress };
    this.failures = (info.failures ?? []).map(({ attempt = 0, error = "", stack_trace = "", failed_ms, worker = "" }) => ({
      attempt,
      error,
      stackTrace: stack_trace,
      failedAt: wire.toDate(failed_ms),
      worker,
    }));
    this.followUps = info.follow_ups ?? [];
    this.outputBytes = info.output && wire.fromContent(info.output);
    this.#encoding = encoding;
  }

  /** The decoded output, if there is one. Throws `Invalid` if it does not match the queue's encoding. */
  get output(): unknown {
    return this.outputBytes && decodePayload(this.outputBytes, this.#encoding, `job ${this.id}`, "output");
  }
}

/** The awaited job was dead-lettered. */
export class JobDead extends BatonError {
  override readonly name = "JobDead";
  readonly job: JobStatus<unknown>;

  /** @internal */
  constructor(queue: string, job: JobStatus<unknown>) {
    super(`job ${job.id} of queue ${show(queue)} failed in attempt ${job.attempt}: ${job.lastError}`);
    this.job = job;
  }
}

/** @internal */
export async function lookUp(
  core: Core,
  action: "job" | "wait",
  body: { queue: string; id: string; wait_ms?: number },
  options?: CallOptions,
): Promise<wire.JobInfo> {
  try {
    return await core.transport.call(`/v1/queue/${action}`, body, options);
  } catch (error) {
    if (!(error instanceof NotFound)) throw error;
    const hint = "an acknowledged job is kept only for the policy's completedRetention";
    throw new NotFound(`queue ${show(body.queue)} has no job ${show(body.id)}; ${hint}`, { reason: error.reason });
  }
}

/** @internal Waits through any outage until a job is completed or dead. */
export async function waitForEnd(core: Core, job: { queue: string; id: string }, options: WaitOptions): Promise<wire.JobInfo> {
  const deadline = now() + (options.timeout ?? Infinity);
  const remaining = (): number => Math.max(Math.ceil(deadline - now()), 0);
  const late = `job ${job.id} of queue ${show(job.queue)} has not finished within ${options.timeout ?? Infinity} ms`;
  try {
    do {
      const wait = Math.min(remaining(), POLL_WAIT);
      // A short timeout limits the wait for the job, but leaves time to fail over.
      const limits = { timeout: remaining() + 2 * HEDGE_DELAY_MAX, signals: [options.signal] };
      const info = await lookUp(core, "wait", { ...job, wait_ms: wait }, { ...limits, wait, isPoll: true, retryBody: job });
      if (info.state === "COMPLETED" || info.state === "DEAD") return info;
    } while (remaining() > 0);
  } catch (cause) {
    throw cause instanceof Unavailable ? new Busy(`${late}: ${cause.message}`, { cause }) : cause;
  }
  throw new Busy(late);
}
