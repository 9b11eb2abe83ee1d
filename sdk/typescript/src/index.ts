/// <reference lib="esnext.disposable" preserve="true" />

export { PartlyPushed } from "./bulk.js";
export type { Candidate, CandidateOptions } from "./candidate.js";
export { Client, type Capabilities, type Health } from "./client.js";
export type { Config, ConfigSnapshot, LiveConfig, LoadOptions } from "./config.js";
export type { SignalOptions, WaitOptions } from "./core.js";
export type {
  Group,
  Instance,
  InstanceChanges,
  InstanceStatus,
  Member,
  RegisterOptions,
  Registration,
  Service,
} from "./discovery.js";
export type { Election } from "./election.js";
export {
  BatonError,
  Busy,
  Closed,
  ClusterReset,
  Compacted,
  Conflict,
  Deadlock,
  Denied,
  Handoff,
  Invalid,
  Lost,
  NotFound,
  OutcomeUnknown,
  QueueFull,
  QuotaExceeded,
  Unavailable,
  Unsupported,
  type BatonErrorOptions,
  type LostCode,
} from "./errors.js";
export type { Hold, HoldOptions, Write } from "./hold.js";
export type { Completion, Hook, Operation, Outcome, SessionState } from "./hooks.js";
export type { Blocker, LockStatus, Participant } from "./inspection.js";
export { JobFailed, Postpone, type BatchOutcome, type Job, type JobFailedOptions, type JobInfo } from "./job.js";
export { JobDead, type JobFailure, type JobFilter, type JobStatus } from "./job-status.js";
export type { KeyValueStore, PutOptions, WatchOptions } from "./kv.js";
export type { CampaignOptions, Leader, Leadership, RunOptions } from "./leadership.js";
export type { LockOptions, Lock, LockInfo, LockManager, LockMode, LockSnapshot } from "./locks.js";
export type { Membership } from "./membership.js";
export { name } from "./name.js";
export type { Once, OnceResult, OnceTask } from "./once.js";
export type { Encoding } from "./payload.js";
export type { Barrier, Counter, Latch, LatchOptions, RateLimiter, RateLimiterOptions, RateOptions } from "./primitives.js";
export type { JobProgress } from "./progress.js";
export type { NewJob, OnDuplicate, Pushed, PushedBatch, PushMiddleware, PushOptions } from "./push.js";
export type {
  JobSetInfo,
  PurgeFilter,
  Queue,
  QueueInfo,
  QueueOptions,
  QueuePolicy,
  QueuePolicyChanges,
  QueueStats,
  ReviveOptions,
  TenantInfo,
} from "./queue.js";
export type { Missed, Overlap, Schedule, ScheduleOptions, ScheduleRun } from "./schedule.js";
export type { PermitOptions, Semaphore, SemaphoreOptions } from "./semaphore.js";
export type { ClientOptions, EndpointOrder, Logger } from "./settings.js";
export type { Shard } from "./shard.js";
export { shardOf } from "./shard-group.js";
export type {
  ShardConfig,
  ShardFailure,
  ShardGroup,
  ShardGroupInfo,
  ShardOwner,
  ShardOwners,
  ShardWorkerInfo,
} from "./shard-group.js";
export type { ShardHandler, ShardWorkerOptions } from "./shard-worker.js";
export { detached } from "./tenure.js";
export type { JobState, KeyValue, Value } from "./values.js";
export type { View } from "./view.js";
export type { KeyEvent } from "./watch.js";
export type { Handler, Middleware, Route, RouteOptions, Worker, WorkerOptions } from "./worker.js";
