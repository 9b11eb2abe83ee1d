import type { Core } from "./core.js";
import type { Grant } from "./grant.js";
import { acquireHold, Hold, HOLD_RULES, runUnder, type Form, type HoldOptions } from "./hold.js";
import { askToRelease, status, type LockStatus } from "./inspection.js";
import * as validate from "./validate.js";

export interface SemaphoreOptions {
  /**
   * Total number of permits. If the semaphore has another limit, that one applies and a warning is
   * logged; see `setLimit`. Default: 1.
   */
  limit?: number | undefined;
}

export interface PermitOptions extends HoldOptions {
  /** Number of permits to acquire at once. Default: 1. */
  permits?: number | undefined;
  /** Text that other clients see for this holder or waiter. */
  value?: string | undefined;
}

/** @inline */
type Callback<T> = (hold: Hold) => T | PromiseLike<T>;

/** A cluster-wide FIFO semaphore. */
export class Semaphore {
  readonly name: string;
  readonly #core: Core;
  #limit: number | undefined;

  /** @internal */
  constructor(core: Core, name: string, options: SemaphoreOptions) {
    validate.nonEmpty(name, "semaphore name");
    validate.options(options, { limit: validate.integer(1) });
    this.name = name;
    this.#core = core;
    this.#limit = options.limit;
  }

  /** Runs `callback` with the permits, and then releases them. Rejects with `Lost` if they were lost meanwhile. */
  request<T>(callback: Callback<T>): Promise<T>;
  request<T>(options: PermitOptions, callback: Callback<T>): Promise<T>;
  async request<T>(...args: [Callback<T>] | [PermitOptions, Callback<T>]): Promise<T> {
    const [options, callback] = args.length === 1 ? [{}, args[0]] : args;
    validate.callable(callback, "callback");
    const grant = await this.#acquire(options, "nested");
    return runUnder(this.#core, grant, new Hold(this.#core, grant), callback);
  }

  /** Acquires permits, for `await using` or an explicit `release`. */
  async acquire(options: PermitOptions = {}): Promise<Hold> {
    return new Hold(this.#core, await this.#acquire(options, "bare"));
  }

  /** Sets the total number of permits. Lowering it does not revoke permits that are held. */
  async setLimit(limit: number): Promise<void> {
    validate.integer(1)(limit, "limit");
    await this.#core.transport.write("/v1/semaphore/limit", { semaphore: this.name, limit });
    // Otherwise the next acquisition would warn of a different limit.
    this.#limit = limit;
  }

  /**
   * Deletes the stored limit, which otherwise lasts forever, and returns whether there was one.
   * Rejects with `Conflict` while the semaphore has holders or waiters.
   */
  async delete(): Promise<boolean> {
    const { deleted } = await this.#core.transport.write<{ deleted?: boolean }>("/v1/semaphore/delete", { semaphore: this.name });
    return deleted ?? false;
  }

  /** Returns the holders, the waiters and the limit. */
  status(): Promise<LockStatus> {
    return status(this.#core, "semaphore", this.name);
  }

  /** Aborts `releaseRequested` for the holders, and returns how many were asked. */
  askToRelease(reason = ""): Promise<number> {
    return askToRelease(this.#core, "semaphore", this.name, reason);
  }

  #acquire(options: PermitOptions, form: Form): Promise<Grant> {
    validate.options(options, { ...HOLD_RULES, permits: validate.integer(1), value: validate.text });
    const { permits, value } = options;
    const fields = { permits, value, limit: this.#limit };
    return acquireHold(this.#core, { kind: "semaphore", name: this.name, fields }, options, form);
  }
}
