// The options of a new job, and its encoding for a push or a follow-up.

import { randomBytes } from "node:crypto";

import { Invalid } from "./errors.js";
import { isOrdinary } from "./json.js";
import { encodePayload, type Encoding } from "./payload.js";
import * as validate from "./validate.js";
import type * as wire from "./wire.js";

/**
 * The effect of a push whose key is in use. `SKIP` pushes nothing. `RUN_AFTER` pushes only if the existing job is running, and the new
 * job starts after it. `REPLACE` does the same, and gives a job that is still waiting the new payload, headers, limits and start time.
 * It also resets that job's attempts. A running job is superseded: it is deleted however its
 * attempt ends. A dead job is deleted at once.
 */
export type OnDuplicate = "SKIP" | "RUN_AFTER" | "REPLACE";

export interface PushOptions {
  /** From 0 (first) to 65535 (last). Default: 1000. */
  priority?: number | undefined;
  /** Time in milliseconds before the job becomes available. Cannot be combined with `group`. */
  delay?: number | undefined;
  /** When the job becomes available, by the server's clock. A past time means now. Cannot be combined with `delay` or `group`. */
  startAt?: Date | undefined;
  /** Ordering group. The jobs of one group run one at a time, in push order. */
  group?: string | undefined;
  /** Deduplication key. `onDuplicate` decides the push while the queue has a job with this key. */
  key?: string | undefined;
  /** Default: `SKIP`. */
  onDuplicate?: OnDuplicate | undefined;
  /** Attempts after which the job is dead-lettered. Unless 0, overrides the worker's option and the queue's policy. */
  attempts?: number | undefined;
  /** Maximum duration of each attempt in milliseconds. Unless 0, overrides the worker's option and the queue's policy. */
  timeLimit?: number | undefined;
  /** Metadata, such as a W3C `traceparent`. At most 64 headers and 8 KiB. */
  headers?: Readonly<Record<string, string>> | undefined;
  /** Within a priority, tenants take turns. A follow-up inherits the tenant by default. */
  tenant?: string | undefined;
  /** Adds the job to the set with this name, in the job's queue. `pushBatch` creates a set. */
  partOf?: string | undefined;
  /** Blocks the job until this set has no unfinished part. Prefer `pushBatch`. */
  after?: string | undefined;
  /** Lets a job that waits for a set start once every part has finished or is dead. See `Job.batch`. */
  allowDeadParts?: boolean | undefined;
}

export interface NewJob<T> extends PushOptions {
  payload: T;
}

export interface Pushed {
  /** ID of the new job, or of the existing one. */
  id: string;
  /** Whether no job was added, because one with the same key exists. */
  existed: boolean;
}

/** The result of `Queue.pushBatch`, with one item for each part and each waiting job. */
export interface PushedBatch {
  /** Name of the batch's set, for `Queue.jobs` and `Queue.purge`. */
  set: string;
  parts: Pushed[];
  /** An array is not callable, so `await` does not take the result for a thenable. */
  then: Pushed[];
}

/** Edits the headers of a job that is being pushed, synchronously and in the caller's context. An error aborts the push. */
export type PushMiddleware = (queue: string, headers: Record<string, string>) => unknown;

/** @internal The message `NewJob`. */
export interface EncodedJob extends wire.Content {
  priority: number | undefined;
  delay_ms: number | undefined;
  start_ms: number | undefined;
  group: string | undefined;
  key: string | undefined;
  on_duplicate: OnDuplicate | undefined;
  attempts: number | undefined;
  time_limit_ms: number | undefined;
  headers: Record<string, string> | undefined;
  tenant: string | undefined;
  part_of: string | undefined;
  after: string | undefined;
  allow_dead_parts: true | undefined;
  allow_empty_set?: true;
}

/** @internal */
export const PUSH_RULES = {
  priority: validate.priority,
  delay: validate.duration,
  startAt: validate.rule("a valid Date", (value) => value instanceof Date && !Number.isNaN(value.getTime())),
  group: validate.text,
  key: validate.text,
  onDuplicate: validate.oneOf("SKIP", "RUN_AFTER", "REPLACE"),
  attempts: validate.integer(0),
  timeLimit: validate.millis(0),
  headers: validate.attributes,
  tenant: validate.text,
  partOf: validate.text,
  after: validate.text,
  allowDeadParts: validate.flag,
};

/** @internal */
export const NEW_JOBS = validate.listOf((job, field) => {
  validate.rule("an object with a payload", isOrdinary)(job, field);
  validate.options(job as NewJob<unknown>, { ...PUSH_RULES, payload: () => undefined });
});

/** @internal Applies the middleware, and omits default values, which mean "not set". */
export function encodeJob(
  queue: { name: string; encoding: Encoding },
  job: NewJob<unknown>,
  middleware: readonly PushMiddleware[],
  field = "payload",
): EncodedJob {
  const headers = { ...job.headers };
  for (const edit of middleware) {
    if (edit(queue.name, headers) instanceof Promise) throw new Invalid("invalid pushMiddleware: must be synchronous");
  }
  if (middleware.length > 0) validate.attributes(headers, "headers from pushMiddleware");
  return {
    priority: job.priority,
    delay_ms: job.delay,
    start_ms: job.startAt && Math.max(job.startAt.getTime(), 1),
    group: job.group,
    key: job.key,
    on_duplicate: job.onDuplicate === "SKIP" ? undefined : job.onDuplicate,
    attempts: job.attempts || undefined,
    time_limit_ms: job.timeLimit || undefined,
    headers: Object.keys(headers).length > 0 ? headers : undefined,
    tenant: job.tenant || undefined,
    part_of: job.partOf || undefined,
    after: job.after || undefined,
    allow_dead_parts: job.allowDeadParts || undefined,
    // V8 builds an object many times slower if fields follow a leading spread.
    ...encodePayload(job.payload, queue.encoding, field),
  };
}

/** @internal Puts the waiting jobs last, so that none starts before the last part is pushed. */
export function encodeBatch(
  queue: { name: string; encoding: Encoding },
  parts: readonly NewJob<unknown>[],
  then: readonly NewJob<unknown>[],
  middleware: readonly PushMiddleware[],
): { set: string; jobs: EncodedJob[] } {
  NEW_JOBS(parts, "parts");
  NEW_JOBS(then, "then");
  if (then.length === 0) throw new Invalid("then must not be empty: a batch needs a job that waits for its parts");
  if ([...then, ...parts].some((job) => job.partOf || job.after)) {
    throw new Invalid("a job of a batch must not have partOf or after: the batch names its own set");
  }
  // A repeated batch must name the same set, or its keys would belong to another one.
  const set = then.find((job) => job.key)?.key ?? randomBytes(16).toString("hex");
  const encode = (job: NewJob<unknown>, field: string, relation: Partial<EncodedJob>): EncodedJob =>
    Object.assign(encodeJob(queue, job, middleware, field), relation);
  const jobs = [
    ...parts.map((job, index) => encode(job, `parts[${index}].payload`, { part_of: set })),
    ...then.map((job, index) => encode(job, `then[${index}].payload`, { after: set, allow_empty_set: true })),
  ];
  return { set, jobs };
}

/** @internal Returns the names under which a push is ordered among others. A queue's name contains no slash. */
export function orderNames(queue: string, jobs: readonly EncodedJob[]): Set<string> {
  const names = new Set<string>();
  for (const { group, key } of jobs) {
    if (group) names.add(groupOrderName(queue, group));
    if (key) names.add(`${queue}/key/${key}`);
  }
  return names;
}

/** @internal */
export function groupOrderName(queue: string, group: string): string {
  return `${queue}/group/${group}`;
}
