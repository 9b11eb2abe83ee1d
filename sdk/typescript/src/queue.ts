// The producer's and operator's side of a job queue.

import { pushInParts } from "./bulk.js";
import type { Core } from "./core.js";
import { encodePayload, JobInfo, type Encoding } from "./job.js";
import { Schedule, type ScheduleMessage, type ScheduleOptions } from "./schedule.js";
import * as validate from "./validate.js";
import type * as wire from "./wire.js";
import { Worker, type Handler, type WorkerOptions } from "./worker.js";

export interface QueueOptions {
  /** Default: `json`. */
  encoding?: Encoding | undefined;
}

export interface PushOptions {
  /** From 0 (first) to 65535 (last). Default: 1000. */
  priority?: number | undefined;
  /** Time in milliseconds before the job becomes available. Cannot be combined with `group`. */
  delay?: number | undefined;
  /** Ordering group. The jobs of one group run one at a time, in push order. */
  group?: string | undefined;
  /** Deduplication key. Nothing is pushed while the queue has a job with this key. */
  key?: string | undefined;
}

export interface NewJob<T> extends PushOptions {
  payload: T;
}

export interface Pushed {
  /** ID of the new job, or of the existing one. */
  id: string;
  /** Whether a job with the same key already existed. */
  existed: boolean;
}

/** Numbers of jobs by state, and of idle workers. */
export interface QueueStats {
  available: number;
  claimed: number;
  delayed: number;
  /** Jobs behind an earlier job of their group. */
  blocked: number;
  dead: number;
  idleWorkers: number;
}

/** Settings that are stored with a queue. Durations are in milliseconds. */
export interface QueuePolicy {
  /** Attempts after which a job is dead-lettered. */
  attempts?: number;
  /** Backoff after the first attempt. It doubles with each further attempt. */
  backoff?: number;
  backoffMax?: number;
  jitterPercent?: number;
  /** Maximum duration of an attempt. */
  timeLimit?: number;
  /** Maximum number of jobs, not counting dead ones. */
  capacity?: number;
  deadRetention?: number;
  /** Maximum number of claimed jobs, over all workers. */
  concurrency?: number;
}

/** Changes to a policy. Null restores a setting's default. */
export type QueuePolicyChanges = { [Setting in keyof QueuePolicy]?: number | null | undefined };

const DURATION = validate.millis(0, Number.MAX_SAFE_INTEGER);
const PUSH_RULES = { priority: validate.priority, delay: DURATION, group: validate.text, key: validate.text };
const POLICY: Record<keyof QueuePolicy, { field: string; rule: validate.Rule }> = {
  attempts: { field: "attempts", rule: validate.integer(1) },
  backoff: { field: "backoff_ms", rule: DURATION },
  backoffMax: { field: "backoff_max_ms", rule: DURATION },
  jitterPercent: { field: "jitter_percent", rule: validate.integer(0, 100) },
  timeLimit: { field: "time_limit_ms", rule: validate.millis(1) },
  capacity: { field: "capacity", rule: validate.integer(0, Number.MAX_SAFE_INTEGER) },
  deadRetention: { field: "dead_retention_ms", rule: DURATION },
  concurrency: { field: "concurrency", rule: validate.integer(1) },
};
const SETTINGS = Object.keys(POLICY) as (keyof QueuePolicy)[];

type Numbers = Partial<Record<string, string | number>>;

/** A job queue whose payloads have the type `T`. A queue needs no prior creation. */
export class Queue<T> {
  readonly name: string;
  readonly #core: Core;
  readonly #encoding: Encoding;

  /** @internal */
  constructor(core: Core, name: string, options: QueueOptions) {
    validate.nonEmpty(name, "queue name");
    validate.options(options, { encoding: validate.oneOf("json", "text", "bytes") });
    this.name = name;
    this.#core = core;
    this.#encoding = options.encoding ?? "json";
  }

  /** Enqueues a job, once even if the request is retried. */
  async push(payload: T, options: PushOptions = {}): Promise<Pushed> {
    validate.options(options, PUSH_RULES);
    return toPushed(await this.#write("push", this.#encode({ ...options, payload })));
  }

  /**
   * Enqueues any number of jobs in order. Up to 10,000 jobs and 1 MB go into one request, which enqueues none if a job is invalid or
   * the queue is full. More are sent in parts, and the failure of a later part rejects with `PartlyPushed`.
   */
  async pushMany(jobs: readonly NewJob<T>[]): Promise<Pushed[]> {
    validate.listOf((job) => validate.options(job as NewJob<T>, { ...PUSH_RULES, payload: () => undefined }))(jobs, "jobs");
    const encoded = jobs.map((job) => this.#encode(job));
    return pushInParts(encoded, async (part) => {
      const response = await this.#write<{ jobs?: Partial<Pushed>[] }>("push-all", { jobs: part });
      return response.jobs?.map(toPushed) ?? [];
    });
  }

  /** Starts a worker that calls `handler` for each job. */
  work(handler: Handler<T>, options: WorkerOptions<T> = {}): Worker<T> {
    return new Worker(this.#core, this.name, this.#encoding, handler, options);
  }

  async stats(): Promise<QueueStats> {
    const stats = await this.#core.transport.call<Numbers>("/v1/queue/stats", { queue: this.name });
    const count = (field: string): number => Number(stats[field] ?? 0);
    return {
      available: count("free"),
      claimed: count("taken"),
      delayed: count("delayed"),
      blocked: count("behind"),
      dead: count("dead"),
      idleWorkers: count("waiting"),
    };
  }

  /** Changes the given settings, and returns the stored policy. */
  async setPolicy(changes: QueuePolicyChanges): Promise<QueuePolicy> {
    const rules = Object.fromEntries(SETTINGS.map((name) => [name, validate.nullable(POLICY[name].rule)]));
    validate.options(changes, rules as Record<keyof QueuePolicy, validate.Rule>);
    const { policy = {} } = await this.#write<{ policy?: Numbers }>("policy", {
      policy: Object.fromEntries(SETTINGS.map((name) => [POLICY[name].field, changes[name] ?? undefined])),
      unset: SETTINGS.filter((name) => changes[name] === null).map((name) => POLICY[name].field),
    });
    const stored = SETTINGS.filter((name) => POLICY[name].field in policy);
    return Object.fromEntries(stored.map((name) => [name, Number(policy[POLICY[name].field])]));
  }

  /** Yields the jobs in the dead-letter queue. */
  async *dead(): AsyncGenerator<JobInfo<T>, void> {
    for (let after = ""; ;) {
      const { jobs = [] } = await this.#core.transport.call<{ jobs?: { job?: wire.Job }[] }>("/v1/queue/dead", {
        queue: this.name,
        after,
      });
      if (jobs.length === 0) return;
      for (const { job = {} } of jobs) {
        after = job.id ?? "";
        yield new JobInfo(job, this.#encoding);
      }
    }
  }

  /** Requeues dead jobs with their attempts reset, and returns how many it requeued. */
  async revive(ids: readonly string[] | "all"): Promise<number> {
    if (ids !== "all") validate.listOf(validate.nonEmpty)(ids, "ids");
    if (ids.length === 0) return 0;
    return (await this.#write<{ revived?: number }>("revive", ids === "all" ? { all: true } : { ids })).revived ?? 0;
  }

  /** Deletes jobs in any state, and returns how many it deleted. The worker of a claimed job loses its claim. */
  async cancel(ids: readonly string[]): Promise<number> {
    validate.listOf(validate.nonEmpty)(ids, "ids");
    if (ids.length === 0) return 0;
    return (await this.#write<{ cancelled?: number }>("cancel", { ids })).cancelled ?? 0;
  }

  /**
   * Creates or replaces a schedule, which pushes a job with `payload` at each tick. `cron` may start with a field for the seconds.
   * A paused schedule stays paused.
   */
  async setSchedule(name: string, cron: string, payload: T, options: ScheduleOptions = {}): Promise<Schedule<T>> {
    validate.nonEmpty(cron, "cron");
    validate.options(options, {
      timeZone: validate.text,
      priority: validate.priority,
      missed: validate.oneOf("SKIP", "LAST", "ALL"),
      overlap: validate.oneOf("ALLOW", "FORBID", "SERIALIZE"),
    });
    const { timeZone, ...fields } = options;
    return this.#setSchedule(name, { cron, time_zone: timeZone, ...fields, ...encodePayload(payload, this.#encoding) });
  }

  /** Suspends a schedule. Ticks that pass meanwhile push no job. */
  pauseSchedule(name: string): Promise<Schedule<T>> {
    return this.#setSchedule(name, { paused: true });
  }

  resumeSchedule(name: string): Promise<Schedule<T>> {
    return this.#setSchedule(name, { paused: false });
  }

  /** Deletes a schedule, and returns whether it existed. Its jobs stay in the queue. */
  async deleteSchedule(name: string): Promise<boolean> {
    validate.nonEmpty(name, "schedule name");
    return (
      (await this.#core.transport.write<{ deleted?: boolean }>("/v1/schedule/delete", { queue: this.name, name })).deleted ?? false
    );
  }

  /** Yields the queue's schedules with their status. */
  async *schedules(): AsyncGenerator<Schedule<T>, void> {
    type Page = { schedules?: ScheduleMessage[]; next?: string };
    let page: Page = {};
    do {
      page = await this.#core.transport.call<Page>("/v1/schedule/list", { queue: this.name, after: page.next });
      for (const message of page.schedules ?? []) yield new Schedule(message, this.#encoding);
    } while (page.next);
  }

  async #setSchedule(name: string, fields: object): Promise<Schedule<T>> {
    validate.nonEmpty(name, "schedule name");
    const schedule = { queue: this.name, name, ...fields };
    return new Schedule(await this.#core.transport.write<ScheduleMessage>("/v1/schedule/set", { schedule }), this.#encoding);
  }

  #encode({ payload, priority, delay, group, key }: NewJob<T>): object {
    return { ...encodePayload(payload, this.#encoding), priority, delay_ms: delay, group, key };
  }

  #write<Response extends object>(action: string, fields: object): Promise<Response> {
    return this.#core.transport.write(`/v1/queue/${action}`, { queue: this.name, ...fields });
  }
}

function toPushed({ id = "", existed = false }: Partial<Pushed>): Pushed {
  return { id, existed };
}
