// The state that all features of one client share.

import { foreground, keepAlive, race, type Cleanup } from "./async.js";
import { CallOrder } from "./call-order.js";
import { now } from "./clock.js";
import { Closed, Lost, type BatonError } from "./errors.js";
import { JoinOrder } from "./join-order.js";
import { Sessions } from "./session.js";
import type { Settings } from "./settings.js";
import { startedBy, type Tenure } from "./tenure.js";
import { Transport } from "./transport.js";
import * as validate from "./validate.js";

/** Options of a call that can be cancelled. */
export interface SignalOptions {
  /** Cancels the call, which then rejects with the signal's reason. */
  signal?: AbortSignal | undefined;
}

/** Options of a call that waits. */
export interface WaitOptions extends SignalOptions {
  /**
   * Maximum wait in milliseconds, after which the call rejects with `Busy`. In an outage, an
   * acquisition rejects with `Unavailable` at most 1 s later. 0 tries once. Default: unlimited.
   */
  timeout?: number | undefined;
}

/** @internal */
export const WAIT_RULES = { signal: validate.signal, timeout: validate.timeout };

/** A worker or candidate. */
interface Task {
  /** Returns the time that the task may take to stop, even beyond the close timeout. */
  stopTimeout: () => number;
  letExit: Cleanup;
}

/** @internal */
export class Core {
  readonly transport: Transport;
  readonly sessions: Sessions;
  readonly joinOrder = new JoinOrder();
  readonly callOrder: CallOrder;
  /** Each returns an error while some background work is unhealthy. */
  readonly healthChecks = new Set<() => BatonError | undefined>();
  readonly #closing = new AbortController();
  readonly #runsOver = new AbortController();
  readonly #closed: PromiseWithResolvers<void> = Promise.withResolvers();
  readonly #tasks = new Set<Task>();
  /** The tenures whose callbacks or handlers are in progress. */
  readonly #running = new Set<Tenure>();
  /** Wakes a shutdown when a task or running work ends. */
  #progress: PromiseWithResolvers<void> | undefined;

  constructor(readonly settings: Settings) {
    this.transport = new Transport(settings);
    this.callOrder = new CallOrder(settings.commandTimeout);
    this.sessions = new Sessions(this.transport, settings);
  }

  /** Aborts with `Closed` when `close` is called. The client stays usable until its work has ended. */
  get closing(): AbortSignal {
    return this.#closing.signal;
  }

  /** Aborts with `Closed` when `close` no longer waits for callbacks and handlers. */
  get runsOver(): AbortSignal {
    return this.#runsOver.signal;
  }

  /** Makes `close` wait for a worker or candidate, which must stop when `closing` aborts. */
  async track<T>(run: () => Promise<T>, stopTimeout = (): number => 0): Promise<T> {
    const task = { stopTimeout, letExit: keepAlive() };
    this.#tasks.add(task);
    try {
      return await run();
    } finally {
      task.letExit();
      this.#tasks.delete(task);
      this.#progress?.resolve();
    }
  }

  /** Runs a callback or handler under `tenure`, and makes `close` wait for it. */
  async perform<T>(tenure: Tenure, work: () => T): Promise<Awaited<T>> {
    this.#running.add(tenure);
    tenure.isRunning = true;
    try {
      return await tenure.enclose(work);
    } finally {
      tenure.isRunning = false;
      this.#running.delete(tenure);
      this.#progress?.resolve();
    }
  }

  /** Stops `close` from waiting for a handler whose outcome no longer counts. */
  giveUp(tenure: Tenure): void {
    this.#running.delete(tenure);
    this.#progress?.resolve();
  }

  /** Whether one of `tenures` is running work of this client. */
  isRunning(tenures: readonly Tenure[]): boolean {
    return tenures.some((tenure) => this.#running.has(tenure));
  }

  /** Only a test fixture may set `freesBareHolds`, because it knows that they are not in use. */
  close({ freesBareHolds = false } = {}): Promise<void> {
    if (!this.closing.aborted) {
      this.#closing.abort(new Closed("the client is closed"));
      void foreground(this.#close(freesBareHolds)).finally(this.#closed.resolve);
    }
    // Running work would wait for itself.
    return this.isRunning(startedBy()) ? Promise.resolve() : this.#closed.promise;
  }

  async #close(freesBareHolds: boolean): Promise<void> {
    const began = now();
    const timeLeft = (): number =>
      began + Math.max(this.settings.closeTimeout, ...[...this.#tasks].map((task) => task.stopTimeout())) - now();
    while (this.#tasks.size + this.#running.size > 0 && timeLeft() > 0) {
      await race((this.#progress = Promise.withResolvers()).promise, [], timeLeft());
    }
    this.#runsOver.abort(this.closing.reason);
    // Bare holds come last, because the runs may have relied on them.
    const bare = freesBareHolds ? [] : this.sessions.bareHolds;
    for (const hold of bare) hold.dismiss(new Lost("RELEASED", `the client is closing (${hold.description})`));
    await Promise.all(bare.map((hold) => race(hold.whenReleased(), [], Math.min(hold.session.stopMargin, timeLeft()))));
    const inUse = new Set([...this.#running, ...bare]);
    await this.sessions.close((tenure) => inUse.has(tenure));
    this.transport.close();
    for (const task of this.#tasks) task.letExit();
  }
}
