// The state that all features of one client share.

import { AsyncLocalStorage } from "node:async_hooks";

import { foreground } from "./async.js";
import { Closed } from "./errors.js";
import { Sessions } from "./session.js";
import type { Settings } from "./settings.js";
import { Transport } from "./transport.js";
import * as validate from "./validate.js";

/** Options of a call that can be cancelled. */
export interface SignalOptions {
  /** Cancels the call, which then rejects with the signal's reason. */
  signal?: AbortSignal | undefined;
}

/** Options of a call that waits. */
export interface WaitOptions extends SignalOptions {
  /** Maximum wait in milliseconds, after which the call rejects with `Busy`. 0 tries once. Default: unlimited. */
  timeout?: number | undefined;
}

/** @internal */
export const WAIT_RULES = { signal: validate.signal, timeout: validate.timeout };

/** The worker or candidate in whose callback the caller runs. */
const currentTask = new AsyncLocalStorage<object>();

/** @internal */
export class Core {
  readonly transport: Transport;
  readonly sessions: Sessions;
  /** The latest `Acquire` in flight for each resource. */
  readonly joining = new Map<string, Promise<unknown>>();
  readonly #closing = new AbortController();
  readonly #tasks = new Map<object | undefined, Promise<unknown>>();
  #closed: Promise<void> | undefined;

  constructor(readonly settings: Settings) {
    this.transport = new Transport(settings);
    this.sessions = new Sessions(this.transport, settings);
  }

  /** Aborts with `Closed` when `close` is called. The client stays usable until its tasks have ended. */
  get closing(): AbortSignal {
    return this.#closing.signal;
  }

  /** Makes `close` wait for a worker or candidate, which must stop when `closing` aborts. */
  track<T>(task: object, run: () => Promise<T>): Promise<T> {
    const done = foreground(currentTask.run(task, run)).finally(() => this.#tasks.delete(task));
    this.#tasks.set(task, done);
    return done;
  }

  /** Whether the caller is a callback of `task`, and would wait for itself if it waited for the task. */
  isCalledBy(task: object): boolean {
    return currentTask.getStore() === task;
  }

  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#tasks.has(currentTask.getStore()) ? Promise.resolve() : this.#closed;
  }

  async #close(): Promise<void> {
    this.#closing.abort(new Closed("the client is closed"));
    await Promise.allSettled(this.#tasks.values());
    await this.sessions.close();
    this.transport.close();
  }
}
