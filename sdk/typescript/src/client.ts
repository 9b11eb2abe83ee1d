import { Config } from "./config.js";
import { Core } from "./core.js";
import { Group, Service } from "./discovery.js";
import { Election } from "./election.js";
import { BatonError, messageOf } from "./errors.js";
import type { SessionState } from "./hooks.js";
import { KeyValueStore } from "./kv.js";
import { LockManager } from "./locks.js";
import { Once } from "./once.js";
import { Barrier, Counter, Latch, RateLimiter, type LatchOptions, type RateLimiterOptions } from "./primitives.js";
import { Queue, type QueueOptions } from "./queue.js";
import { Semaphore, type SemaphoreOptions } from "./semaphore.js";
import { OPEN_PATH, RENEW_PATH } from "./session.js";
import { resolveSettings, type ClientOptions } from "./settings.js";
import { ShardGroup, type ShardConfig } from "./shard-group.js";
import { CAPABILITIES_PATH } from "./transport.js";
import * as validate from "./validate.js";
import { Worker, type Route, type WorkerOptions } from "./worker.js";

const HEALTH_TIMEOUT = 2000;

/** The result of `Client.health`. */
export interface Health {
  /**
   * Whether the state is `connected`, no background work is retrying after an error, and no worker
   * has too many hung handlers.
   */
  healthy: boolean;
  state: SessionState;
  /** Milliseconds until the session is lost unless a renewal succeeds, or 0 without a session. */
  timeLeft: number;
  /** Why the client is not healthy. */
  error?: BatonError;
}

/** The features of one member and its cluster. */
export interface Capabilities {
  version: string;
  features: string[];
  /** HTTP paths of the calls that the member serves. */
  paths: string[];
  /** Shortest TTL of a session, in milliseconds. */
  minTtl: number;
  maxRequestBytes: number;
}

/** A client of a Baton cluster. A process needs only one. It connects on first use, and does not keep an idle process alive. */
export class Client implements AsyncDisposable {
  readonly locks: LockManager;
  readonly kv: KeyValueStore;
  readonly #core: Core;

  constructor(options: ClientOptions = {}) {
    this.#core = new Core(resolveSettings(options));
    this.locks = new LockManager(this.#core);
    this.kv = new KeyValueStore(this.#core);
  }

  /** ID of the live session, as in `Participant.session`, if there is one. Does no IO. */
  get sessionId(): bigint | undefined {
    return this.#core.sessions.id;
  }

  /** State of the session. Reads the clock and does no IO. */
  get state(): SessionState {
    return this.#core.sessions.updateState();
  }

  /** Passes each later change of `state` to `listener`, in order, and logs its errors. Returns a function that unsubscribes. */
  onState(listener: (state: SessionState) => unknown): () => void {
    validate.callable(listener, "listener");
    return this.#core.sessions.subscribe(listener);
  }

  /**
   * Checks the session, and reports a failure in the result. Does no IO while a session lives. Otherwise tries to open one within
   * `timeout` (default: 2 s), so that a probe recovers without other traffic. Rejects only if an option is invalid.
   */
  async health(options: { timeout?: number | undefined } = {}): Promise<Health> {
    validate.options(options, { timeout: validate.timeout });
    const { sessions, transport, closing } = this.#core;
    let failure: BatonError | undefined;
    try {
      if (sessions.timeLeft === 0 && this.state !== "suspended") {
        closing.throwIfAborted();
        await sessions.current([closing], options.timeout ?? HEALTH_TIMEOUT);
      }
    } catch (cause) {
      failure = cause instanceof BatonError ? cause : new BatonError(messageOf(cause), { cause });
    }
    const { state } = this;
    const { timeLeft } = sessions;
    if (state === "connected") {
      const error = [...this.#core.healthChecks].map((check) => check()).find(Boolean);
      return { healthy: !error, state, timeLeft, ...(error && { error }) };
    }
    return {
      healthy: false,
      state,
      timeLeft,
      error: failure ?? transport.unavailable(state === "at_risk" || state === "suspended" ? RENEW_PATH : OPEN_PATH),
    };
  }

  semaphore(name: string, options: SemaphoreOptions = {}): Semaphore {
    return new Semaphore(this.#core, name, options);
  }

  election(name: string): Election {
    return new Election(this.#core, name);
  }

  once(name: string): Once {
    return new Once(this.#core, name);
  }

  /** Returns a queue whose payloads are JSON values, unless `encoding` says otherwise. `T` is not checked at run time. */
  queue(name: string, options: { encoding: "text" }): Queue<string>;
  queue(name: string, options: { encoding: "bytes" }): Queue<Uint8Array>;
  queue<T = unknown>(name: string, options?: QueueOptions): Queue<T>;
  queue<T>(name: string, options: QueueOptions = {}): Queue<T> {
    return new Queue(this.#core, name, options);
  }

  /** Starts one worker for up to 4096 queues, with one concurrency budget and one long poll. */
  workQueues(routes: readonly Route[], options: WorkerOptions = {}): Worker {
    return new Worker(this.#core, routes, options);
  }

  /** Returns a shard group. Its workers create it with `config` if it does not exist; see `ShardGroup.configure`. */
  shards(name: string, config: ShardConfig = {}): ShardGroup {
    return new ShardGroup(this.#core, name, config);
  }

  counter(name: string): Counter {
    return new Counter(this.#core, name);
  }

  barrier(name: string): Barrier {
    return new Barrier(this.#core, name);
  }

  latch(name: string, options: LatchOptions = {}): Latch {
    return new Latch(this.#core, name, options);
  }

  rateLimiter(name: string, options: RateLimiterOptions): RateLimiter {
    return new RateLimiter(this.#core, name, options);
  }

  service(name: string): Service {
    return new Service(this.#core, name);
  }

  group(name: string): Group {
    return new Group(this.#core, name);
  }

  config(prefix: string): Config {
    return new Config(this.#core, prefix);
  }

  /** Returns what the current endpoint supports, even if the cluster is too old for the client. */
  async capabilities(): Promise<Capabilities> {
    type Response = Partial<Capabilities> & { min_ttl_ms?: number; max_request_bytes?: string };
    const response = await this.#core.transport.call<Response>(CAPABILITIES_PATH, {});
    const { version = "", features = [], paths = [], min_ttl_ms: minTtl = 0 } = response;
    return { version, features, paths, minTtl, maxRequestBytes: Number(response.max_request_bytes ?? 0) };
  }

  /**
   * Stops the workers, candidates and waiters, and waits for the running callbacks and handlers.
   * Then aborts the signal of each other unreleased hold, and waits one stop margin for its
   * release. Such a hold, and work that outlasts `closeTimeout`, expire with the session. Watches
   * end, and other pending calls reject with `Closed`. Idempotent. From a callback or handler, only
   * begins the shutdown, which finishes when that work has ended.
   */
  close(): Promise<void> {
    return this.#core.close();
  }

  /**
   * @internal Also releases the holds that a test has left, which would otherwise delay its end.
   */
  closeAfterTest(): Promise<void> {
    return this.#core.close({ freesBareHolds: true });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
