// Schedules, which push a job to their queue at each tick.

import { decodePayload, type Encoding } from "./payload.js";
import { fromContent, toDate, type Content } from "./wire.js";

/** Which ticks push a job after an outage: the latest if it is at most 30 s late, the latest, or all. */
export type Missed = "SKIP" | "LAST" | "ALL";

/** The effect of a tick whose previous job is still queued: a concurrent job, none, or one that runs afterwards. */
export type Overlap = "ALLOW" | "FORBID" | "SERIALIZE";

export interface ScheduleOptions {
  /** IANA name, such as `Europe/Berlin`. Default: UTC. */
  timeZone?: string | undefined;
  /** Priority of each job, as in `push`. */
  priority?: number | undefined;
  /** Default: `LAST`. */
  missed?: Missed | undefined;
  /** Default: `ALLOW`. */
  overlap?: Overlap | undefined;
  /** Tenant of each job. */
  tenant?: string | undefined;
  /** Deduplication key of each job. A tick is skipped while an unfinished job has it. */
  key?: string | undefined;
  /** Limit on the attempts of each job, as in `push`. */
  attempts?: number | undefined;
}

/** The outcome of a tick so far. */
export interface ScheduleRun {
  scheduledAt: Date;
  /** Empty if the tick pushed no job. */
  jobId: string;
  /** A newer server may send other results. */
  result: "UNKNOWN" | "QUEUED" | "RUNNING" | "SUCCEEDED" | "FAILED" | "SKIPPED" | "CANCELLED";
  detail: string;
}

/** @internal */
export interface ScheduleMessage {
  schedule?: Content & {
    name?: string;
    cron?: string;
    time_zone?: string;
    priority?: number;
    missed?: Missed;
    overlap?: Overlap;
    paused?: boolean;
    tenant?: string;
    key?: string;
    attempts?: number;
  };
  next_run_ms?: string;
  last_run?: { scheduled_ms?: string; job?: string; result?: ScheduleRun["result"]; detail?: string };
  last_success_ms?: string;
  failures?: number;
  skips?: number;
  problem?: string;
}

/** A schedule and its status. */
// eslint-disable-next-line @typescript-eslint/no-unnecessary-type-parameters -- `Queue<T>` sets it.
export class Schedule<T> {
  readonly name: string;
  readonly cron: string;
  /** Empty for UTC. */
  readonly timeZone: string;
  readonly priority: number | undefined;
  readonly missed: Missed;
  readonly overlap: Overlap;
  readonly tenant: string;
  readonly key: string;
  readonly attempts: number | undefined;
  readonly paused: boolean;
  readonly nextRun: Date | undefined;
  readonly lastRun: ScheduleRun | undefined;
  readonly lastSuccess: Date | undefined;
  /** Number of failures since the last success. */
  readonly failures: number;
  /** Number of consecutive ticks that were skipped, up to the latest one. */
  readonly skips: number;
  /** Why the schedule cannot run, or empty. */
  readonly problem: string;
  /** The payload as it is stored. */
  readonly bytes: Uint8Array;
  readonly #encoding: Encoding;

  /** @internal */
  constructor({ schedule = {}, last_run: run = {}, ...status }: ScheduleMessage, encoding: Encoding) {
    const scheduledAt = toDate(run.scheduled_ms);
    this.name = schedule.name ?? "";
    this.cron = schedule.cron ?? "";
    this.timeZone = schedule.time_zone ?? "";
    this.priority = schedule.priority;
    this.missed = schedule.missed ?? "LAST";
    this.overlap = schedule.overlap ?? "ALLOW";
    this.tenant = schedule.tenant ?? "";
    this.key = schedule.key ?? "";
    this.attempts = schedule.attempts;
    this.paused = schedule.paused ?? false;
    this.nextRun = toDate(status.next_run_ms);
    this.lastRun = scheduledAt && { scheduledAt, jobId: run.job ?? "", result: run.result ?? "UNKNOWN", detail: run.detail ?? "" };
    this.lastSuccess = toDate(status.last_success_ms);
    this.failures = status.failures ?? 0;
    this.skips = status.skips ?? 0;
    this.problem = status.problem ?? "";
    this.bytes = fromContent(schedule);
    this.#encoding = encoding;
  }

  /** The decoded payload. Throws `Invalid` if it does not match the queue's encoding. */
  get payload(): T {
    return decodePayload(this.bytes, this.#encoding, `schedule ${this.name}`) as T;
  }
}
