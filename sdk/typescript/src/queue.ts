// The producer's and operator's side of a job queue.

import { BATCHED_LENGTH_MAX } from "./batch.js";
import { pushInParts } from "./bulk.js";
import type { Batchable } from "./call-order.js";
import type { CallOptions } from "./call.js";
import { WAIT_RULES, type Core, type WaitOptions } from "./core.js";
import { Invalid, OutcomeUnknown, precedesDeduplication, QueueFull } from "./errors.js";
import { JobInfo } from "./job.js";
import { JobDead, JobStatus, lookUp, waitForEnd, type JobFilter } from "./job-status.js";
import { encodePayload, type Encoding } from "./payload.js";
import {
  encodeBatch,
  encodeJob,
  groupOrderName,
  NEW_JOBS,
  orderNames,
  PUSH_RULES,
  type EncodedJob,
  type NewJob,
  type Pushed,
  type PushedBatch,
  type PushOptions,
} from "./push.js";
import { Schedule, type ScheduleMessage, type ScheduleOptions } from "./schedule.js";
import * as validate from "./validate.js";
import type { JobState } from "./values.js";
import * as wire from "./wire.js";
import { Route, Worker, type Handler, type RouteOptions, type WorkerOptions } from "./worker.js";

export interface QueueOptions {
  /** Default: `json`. */
  encoding?: Encoding | undefined;
}

/** Numbers of jobs by state, and of idle workers. */
export interface QueueStats {
  available: number;
  claimed: number;
  delayed: number;
  /** Jobs that wait for their group or for a set. */
  blocked: number;
  dead: number;
  /** Acknowledged jobs that the policy's `completedRetention` keeps. */
  completed: number;
  idleWorkers: number;
}

/** Settings that are stored with a queue. Durations are in milliseconds. */
export interface QueuePolicy {
  /** Attempts after which a job is dead-lettered. 0 means unlimited. Default: 25. */
  attempts?: number;
  /** Backoff after the first attempt. It doubles with each further attempt. */
  backoff?: number;
  backoffMax?: number;
  jitterPercent?: number;
  /** Maximum duration of an attempt. */
  timeLimit?: number;
  /** Maximum number of directly pushed jobs that are not dead. Follow-ups are counted apart. */
  capacity?: number;
  deadRetention?: number;
  /** Maximum number of claimed jobs, over all workers. */
  concurrency?: number;
  /** How long an acknowledged job and its output are kept. Default: not at all. */
  completedRetention?: number;
  /** Maximum number of claims per `ratePeriod`, over all workers. */
  rateLimit?: number;
  /** Default: 1 s. */
  ratePeriod?: number;
  /** Maximum number of one tenant's jobs that run at once. Jobs without a tenant have no limit. */
  tenantConcurrency?: number;
  /** How long the key of an acknowledged job stays in use, so that a repeated push adds nothing. */
  uniqueFor?: number;
}

/** A queue's settings and job counts. */
export interface QueueInfo {
  stats: QueueStats;
  policy: QueuePolicy;
  paused: boolean;
  /** How long the oldest available job has waited, in milliseconds. */
  oldestAge: number | undefined;
  /** A queue that this queue's follow-ups have overfilled, or empty. The tenants that feed it are slowed. */
  heldBackBy: string;
}

/** Selects the jobs of `Queue.purge`. It must have a `tenant` or a `set`, as in `JobFilter`. */
export interface PurgeFilter extends Pick<JobFilter, "tenant" | "set"> {
  /** Default: all except `CLAIMED`. */
  states?: readonly JobState[] | undefined;
}

export interface ReviveOptions {
  /** Also requeues superseded jobs, whose older payloads then run after newer ones. Needs IDs. */
  force?: boolean | undefined;
}

/** A tenant's job counts. */
export interface TenantInfo {
  tenant: string;
  /** Includes the jobs that `tenantConcurrency` holds back. */
  available: number;
  claimed: number;
}

/** A set that a job waits for. */
export interface JobSetInfo {
  name: string;
  /** Number of unfinished parts, including the dead ones. */
  parts: number;
  dead: number;
  /** ID of a job that waits for the set. */
  waitingJob: string;
  /** As in `BatchOutcome`. */
  total: number;
  finished: number;
}

/** Changes to a policy. Null restores a setting's default. */
export type QueuePolicyChanges = { [Setting in keyof QueuePolicy]?: number | null | undefined };

/** The server responds to a bulk call after the last job. A retry counts only its own changes. */
const BULK_CALL = { wait: 20_000 };
const NAME_FILTERS = { tenant: validate.text, set: validate.text };
const STATE = validate.oneOf("AVAILABLE", "CLAIMED", "DELAYED", "BLOCKED", "DEAD", "COMPLETED");
const POLICY: Record<keyof QueuePolicy, { field: string; rule: validate.Rule }> = {
  attempts: { field: "attempts", rule: validate.integer(0) },
  backoff: { field: "backoff_ms", rule: validate.duration },
  backoffMax: { field: "backoff_max_ms", rule: validate.duration },
  jitterPercent: { field: "jitter_percent", rule: validate.integer(0, 100) },
  timeLimit: { field: "time_limit_ms", rule: validate.millis(1) },
  capacity: { field: "capacity", rule: validate.integer(0, Number.MAX_SAFE_INTEGER) },
  deadRetention: { field: "dead_retention_ms", rule: validate.duration },
  concurrency: { field: "concurrency", rule: validate.integer(1) },
  completedRetention: { field: "completed_retention_ms", rule: validate.duration },
  rateLimit: { field: "rate_limit", rule: validate.integer(1) },
  ratePeriod: { field: "rate_period_ms", rule: validate.duration },
  tenantConcurrency: { field: "tenant_concurrency", rule: validate.integer(1) },
  uniqueFor: { field: "unique_for_ms", rule: validate.duration },
};
const SETTINGS = Object.keys(POLICY) as (keyof QueuePolicy)[];

type Numbers = Partial<Record<string, string | number>>;

/** A job queue whose payloads have the type `T`. A queue needs no prior creation. */
export class Queue<T> {
  readonly name: string;
  readonly encoding: Encoding;
  readonly #core: Core;

  /** @internal */
  constructor(core: Core, name: string, options: QueueOptions) {
    validate.nonEmpty(name, "queue name");
    validate.options(options, { encoding: validate.oneOf("json", "text", "bytes") });
    this.name = name;
    this.#core = core;
    this.encoding = options.encoding ?? "json";
  }

  /**
   * Enqueues a job, once even if the request is retried. Pushes that share a group or a key take
   * effect in the order of the calls.
   *
   * As JSON, an object is the result of its `toJSON`, or else its own enumerable properties that
   * are not `undefined`. A part that JSON would lose is `Invalid`: `NaN`, an infinity, a function,
   * a symbol, an invalid `Date`, or an object such as a `Map`, an `Error` or a typed array.
   */
  async push(payload: T, options: PushOptions = {}): Promise<Pushed> {
    validate.options(options, PUSH_RULES);
    const job = this.#encode({ payload, ...options });
    return this.#pushInOrder([job], async () => toPushed(await this.#write("push", job)), this.#batchable(job));
  }

  /**
   * Enqueues any number of jobs in order. The queue's capacity admits or refuses the whole list. Up
   * to 2 MiB of JSON go into one request, which enqueues none if a job is invalid. A larger list, or
   * one that is refused for its size, is sent in parts, and the failure of a later part rejects
   * with `PartlyPushed`.
   */
  async pushMany(jobs: readonly NewJob<T>[]): Promise<Pushed[]> {
    NEW_JOBS(jobs, "jobs");
    const encoded = jobs.map((job, index) => this.#encode(job, `jobs[${index}].payload`));
    return this.#pushInOrder(encoded, () => pushInParts(encoded, this.#pushAll.bind(this)));
  }

  /**
   * Enqueues `parts`, and the jobs in `then`, which start once no part is unfinished. There may be
   * no parts. A dead part blocks a waiting job that lacks `allowDeadParts`, until it is revived or
   * deleted by ID.
   *
   * The batch is admitted and sent as in `pushMany`, and the waiting jobs go last. Give the jobs keys
   * to make the call safe to repeat: it then adds no job that is unfinished, or within the policy's
   * `uniqueFor`.
   */
  async pushBatch(parts: readonly NewJob<T>[], then: readonly NewJob<T>[]): Promise<PushedBatch> {
    const { set, jobs } = encodeBatch(this, parts, then, this.#core.settings.pushMiddleware);
    // The caller may reuse its array while the push is pending.
    const count = parts.length;
    const pushed = await this.#pushInOrder(jobs, () => pushInParts(jobs, this.#pushAll.bind(this)));
    return { set, parts: pushed.slice(0, count), then: pushed.slice(count) };
  }

  /** Starts a worker that calls `handler` for each job. */
  work(handler: Handler<T>, options: WorkerOptions<T> = {}): Worker<T> {
    return new Worker(this.#core, [this.route(handler)], options);
  }

  /** Pairs the queue with a handler, for `Client.workQueues`. */
  route(handler: Handler<T>, options: RouteOptions = {}): Route {
    return new Route({ queue: this.name, encoding: this.encoding, handler: handler as Handler<unknown> }, options);
  }

  /** Returns a job in any state. Rejects with `NotFound` if it was cancelled, or acknowledged and not kept by `completedRetention`. */
  async job(id: string): Promise<JobStatus<T>> {
    validate.nonEmpty(id, "id");
    return new JobStatus(await lookUp(this.#core, "job", { queue: this.name, id }), this.encoding);
  }

  /** Yields the jobs that match `filter`. Reads them in pages, which are not one snapshot. */
  async *jobs(filter: JobFilter = {}): AsyncGenerator<JobStatus<T>, void> {
    validate.options(filter, { state: STATE, error: validate.text, ...NAME_FILTERS });
    const { state = "AVAILABLE", error, tenant, set } = filter;
    type Page = { jobs?: wire.JobInfo[]; next?: string };
    let page: Page = {};
    do {
      const body = { queue: this.name, state, error, tenant, set, after: page.next };
      page = await this.#core.transport.call<Page>("/v1/queue/jobs", body);
      for (const info of page.jobs ?? []) yield new JobStatus(info, this.encoding);
    } while (page.next);
  }

  /**
   * Waits through retries and outages until a job is completed, and returns its output, or undefined if it has none. The queue's policy
   * must have a `completedRetention`. Rejects with `JobDead`, with `NotFound` like `job`, or with `Busy` after `timeout`. `Output` is not
   * checked at run time.
   */
  async wait<Output = unknown>(id: string, options: WaitOptions = {}): Promise<Output> {
    validate.nonEmpty(id, "id");
    validate.options(options, WAIT_RULES);
    const job = new JobStatus(await waitForEnd(this.#core, { queue: this.name, id }, options), this.encoding);
    if (job.state === "DEAD") throw new JobDead(this.name, job);
    return job.output as Output;
  }

  async stats(): Promise<QueueStats> {
    return toStats(await this.#core.transport.call<Numbers>("/v1/queue/stats", { queue: this.name }));
  }

  /** Returns the stored policy, the pause state and the job counts. */
  async info(): Promise<QueueInfo> {
    type Response = { stats?: Numbers; policy?: Numbers; paused?: boolean; oldest_age_ms?: string; held_back_by?: string };
    const response = await this.#core.transport.call<Response>("/v1/queue/get", { queue: this.name });
    const { stats, policy, paused = false, oldest_age_ms: age, held_back_by: heldBackBy = "" } = response;
    const oldestAge = age === undefined ? undefined : Number(age);
    return { stats: toStats(stats), policy: toPolicy(policy), paused, oldestAge, heldBackBy };
  }

  /** Returns the ten tenants with the most available and claimed jobs, largest first. */
  async tenants(): Promise<TenantInfo[]> {
    type Response = { tenants?: Partial<Record<string, string>>[] };
    const { tenants = [] } = await this.#core.transport.call<Response>("/v1/queue/get", { queue: this.name });
    return tenants.map(({ tenant = "", available = 0, claimed = 0 }) => ({
      tenant,
      available: Number(available),
      claimed: Number(claimed),
    }));
  }

  /** Returns up to ten awaited sets: first those with the most dead parts, then the largest. */
  async sets(): Promise<JobSetInfo[]> {
    type Response = { sets?: Partial<Record<string, string>>[] };
    const { sets = [] } = await this.#core.transport.call<Response>("/v1/queue/get", { queue: this.name });
    return sets.map(({ name = "", parts = 0, dead = 0, waiting_job = "", total = 0, finished = 0 }) => ({
      name,
      parts: Number(parts),
      dead: Number(dead),
      waitingJob: waiting_job,
      total: Number(total),
      finished: Number(finished),
    }));
  }

  /** Stops the delivery of jobs until `resume`. Pushes are still accepted, and running jobs can finish. */
  async pause(): Promise<void> {
    await this.#write("pause", {});
  }

  async resume(): Promise<void> {
    await this.#write("resume", {});
  }

  /**
   * Deletes the jobs in the given states, by default in all except `CLAIMED`, and returns how many it deleted. Keeps the policy and the
   * schedules. A filter restricts the call to a tenant or a batch. A call that fails may have
   * deleted some jobs.
   */
  async purge(selection?: readonly JobState[] | PurgeFilter): Promise<number> {
    const isFilter = validate.isObject(selection);
    const filter = (isFilter ? selection : { states: selection }) as PurgeFilter;
    validate.options(filter, { states: validate.listOf(STATE), ...NAME_FILTERS });
    const { states, tenant, set } = filter;
    // A name that is undefined by mistake must not purge the whole queue.
    if (isFilter && (tenant ?? set) === undefined)
      throw new Invalid("invalid filter: must have a tenant or a set; omit it to purge all jobs");
    // To the server, an empty list means the default.
    if (states?.length === 0) return 0;
    return Number((await this.#write<{ purged?: string }>("purge", { states, tenant, set }, BULK_CALL)).purged ?? 0);
  }

  /** Changes the given settings, and returns the stored policy. */
  async setPolicy(changes: QueuePolicyChanges): Promise<QueuePolicy> {
    const rules = Object.fromEntries(SETTINGS.map((name) => [name, validate.nullable(POLICY[name].rule)]));
    validate.options(changes, rules as Record<keyof QueuePolicy, validate.Rule>);
    const { policy } = await this.#write<{ policy?: Numbers }>("policy", {
      policy: Object.fromEntries(SETTINGS.map((name) => [POLICY[name].field, changes[name] ?? undefined])),
      unset: SETTINGS.filter((name) => changes[name] === null).map((name) => POLICY[name].field),
    });
    return toPolicy(policy);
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
        yield new JobInfo(job, this.encoding);
      }
    }
  }

  /**
   * Requeues dead jobs with their attempts reset, and returns how many it requeued. A superseded
   * job is requeued only with `force`.
   */
  async revive(ids: readonly string[] | "all", options: ReviveOptions = {}): Promise<number> {
    validate.options(options, { force: validate.flag });
    if (ids !== "all") validate.listOf(validate.nonEmpty)(ids, "ids");
    if (ids.length === 0) return 0;
    const fields = { ...(ids === "all" ? { all: true } : { ids }), force: options.force };
    return (await this.#write<{ revived?: number }>("revive", fields, BULK_CALL)).revived ?? 0;
  }

  /** Ends the delay or retry backoff of jobs, and returns how many became available. */
  async runNow(ids: readonly string[]): Promise<number> {
    validate.listOf(validate.nonEmpty)(ids, "ids");
    if (ids.length === 0) return 0;
    return (await this.#write<{ promoted?: number }>("run-now", { ids })).promoted ?? 0;
  }

  /** Deletes jobs in any state, and returns how many it deleted. The worker of a claimed job loses its claim. */
  async cancel(ids: readonly string[]): Promise<number> {
    validate.listOf(validate.nonEmpty)(ids, "ids");
    if (ids.length === 0) return 0;
    return (await this.#write<{ cancelled?: number }>("cancel", { ids })).cancelled ?? 0;
  }

  /**
   * Creates or replaces a schedule, which pushes a job with `payload` at each tick. `cron` may start with a field for the seconds.
   * The job's `enqueuedAt` is the time of its tick. A paused schedule stays paused.
   */
  async setSchedule(name: string, cron: string, payload: T, options: ScheduleOptions = {}): Promise<Schedule<T>> {
    validate.nonEmpty(cron, "cron");
    validate.options(options, {
      timeZone: validate.text,
      priority: validate.priority,
      missed: validate.oneOf("SKIP", "LAST", "ALL"),
      overlap: validate.oneOf("ALLOW", "FORBID", "SERIALIZE"),
      tenant: PUSH_RULES.tenant,
      key: PUSH_RULES.key,
      attempts: PUSH_RULES.attempts,
    });
    const { timeZone, ...fields } = options;
    return this.#setSchedule(name, { cron, time_zone: timeZone, ...fields, ...encodePayload(payload, this.encoding) });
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
      for (const message of page.schedules ?? []) yield new Schedule(message, this.encoding);
    } while (page.next);
  }

  async #setSchedule(name: string, fields: object): Promise<Schedule<T>> {
    validate.nonEmpty(name, "schedule name");
    const schedule = { queue: this.name, name, ...fields };
    return new Schedule(await this.#core.transport.write<ScheduleMessage>("/v1/schedule/set", { schedule }), this.encoding);
  }

  #encode(job: NewJob<T>, field?: string): EncodedJob {
    return encodeJob(this, job, this.#core.settings.pushMiddleware, field);
  }

  #pushInOrder<R>(jobs: readonly EncodedJob[], send: () => Promise<R>, batchable?: Batchable<EncodedJob, R>): Promise<R> {
    return this.#core.callOrder.run(orderNames(this.name, jobs), send, batchable);
  }

  async #pushAll(jobs: object[], admission?: object): Promise<Pushed[]> {
    return (await this.#write<{ jobs?: Partial<Pushed>[] }>("push-all", { jobs, ...admission })).jobs?.map(toPushed) ?? [];
  }

  #batchable(job: EncodedJob): Batchable<EncodedJob, Pushed> | undefined {
    if (!job.group || wire.encode(job).length > BATCHED_LENGTH_MAX) return undefined;
    return { name: groupOrderName(this.name, job.group), item: job, send: (jobs) => this.#pushTogether(jobs) };
  }

  async #pushTogether(jobs: EncodedJob[]): Promise<Pushed[]> {
    try {
      const pushed = await this.#pushAll(jobs);
      if (pushed.length === jobs.length) return pushed;
    } catch (error) {
      // These refusals have no effect, and may not apply to each job alone.
      if (error instanceof QueueFull || precedesDeduplication(error)) return [];
      throw error;
    }
    throw new OutcomeUnknown("the response to a batch lacks a result");
  }

  #write<Response extends object>(action: string, fields: object, options?: CallOptions): Promise<Response> {
    return this.#core.transport.write(`/v1/queue/${action}`, { queue: this.name, ...fields }, options);
  }
}

function toStats(stats: Numbers = {}): QueueStats {
  const count = (field: string): number => Number(stats[field] ?? 0);
  return {
    available: count("free"),
    claimed: count("taken"),
    delayed: count("delayed"),
    blocked: count("behind"),
    dead: count("dead"),
    completed: count("completed"),
    idleWorkers: count("waiting"),
  };
}

function toPolicy(policy: Numbers = {}): QueuePolicy {
  const stored = SETTINGS.filter((name) => POLICY[name].field in policy);
  return Object.fromEntries(stored.map((name) => [name, Number(policy[POLICY[name].field])]));
}

function toPushed({ id = "", existed = false }: Partial<Pushed>): Pushed {
  return { id, existed };
}
