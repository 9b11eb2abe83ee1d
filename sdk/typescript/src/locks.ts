// Locks, in the form of the Web Locks API.

import type { Core } from "./core.js";
import { Busy } from "./errors.js";
import type { Grant, Resource } from "./grant.js";
import { acquireHold, Hold, HOLD_RULES, runUnder, type Form, type HoldOptions } from "./hold.js";
import { askToRelease, status, type LockStatus, type Participant } from "./inspection.js";
import * as validate from "./validate.js";

export type LockMode = "exclusive" | "shared";

export interface LockOptions extends HoldOptions {
  /** Shared holders exclude only exclusive ones, as in a read-write lock. Default: `exclusive`. */
  mode?: LockMode | undefined;
  /** Gives null instead of waiting. Cannot be combined with `signal` or `timeout`. */
  ifAvailable?: boolean | undefined;
  /** Other locks to acquire together with this one, all or none. */
  also?: readonly string[] | undefined;
  /** Text that other clients see for this holder or waiter. */
  value?: string | undefined;
  /** Only false is supported, because the former holder could not be stopped in time. */
  steal?: false | undefined;
}

/** @inline */
type Waiting = LockOptions & { ifAvailable?: false | undefined };

/** A holder of a lock, or a waiter. */
export interface LockInfo {
  name: string;
  mode: LockMode;
  /** The session, as a decimal string. */
  clientId: string;
  token: bigint;
  /** Label of the session, such as its host, PID and program. */
  label: string;
  value: string;
}

export interface LockSnapshot {
  held: LockInfo[];
  /** In the order in which the waiters will acquire the lock. */
  pending: LockInfo[];
}

/** An acquired lock. */
export class Lock extends Hold {
  readonly mode: LockMode;

  /** @internal */
  constructor(core: Core, grant: Grant, mode: LockMode = "exclusive") {
    super(core, grant);
    this.mode = mode;
  }
}

/** @inline */
type Callback<L, T> = (lock: L) => T | PromiseLike<T>;

/**
 * Cluster-wide locks. They are FIFO and not reentrant.
 *
 * The calls follow the Web Locks API, except that a lock can be lost, a request that would deadlock
 * rejects, `query` takes one name, and `steal` is not supported. A client's conflicting requests
 * join the wait queue in the order of the calls, but one with `ifAvailable` may overtake others.
 */
export class LockManager {
  readonly #core: Core;

  /** @internal */
  constructor(core: Core) {
    this.#core = core;
  }

  /**
   * Runs `callback` under the lock, releases the lock once the callback has settled, and returns the callback's result. Rejects with
   * `Lost` if the lock was lost meanwhile. `signal` and `timeout` apply only to the wait.
   */
  request<T>(name: string, callback: Callback<Lock, T>): Promise<T>;
  request<T>(name: string, options: Waiting, callback: Callback<Lock, T>): Promise<T>;
  request<T>(name: string, options: LockOptions, callback: Callback<Lock | null, T>): Promise<T>;
  async request<T>(name: string, ...rest: unknown[]): Promise<T> {
    const [options = {}, callback] = (rest.length < 2 ? [{}, ...rest] : rest) as [LockOptions?, Callback<Lock | null, T>?];
    if (typeof callback !== "function") throw new TypeError(`invalid callback ${validate.show(callback)}: must be a function`);
    validate.nonEmpty(name, "lock name");
    if (name.startsWith("-")) throw notSupported(`invalid lock name ${validate.show(name)}: Web Locks reserves the prefix "-"`);
    const grant = await this.#acquire(name, options, "nested");
    return grant ? runUnder(this.#core, grant, new Lock(this.#core, grant, options.mode), callback) : callback(null);
  }

  /** Acquires the lock, for `await using` or an explicit `release`. The hold is not nested in the holds around the caller. */
  acquire(name: string, options?: Waiting): Promise<Lock>;
  acquire(name: string, options: LockOptions): Promise<Lock | null>;
  async acquire(name: string, options: LockOptions = {}): Promise<Lock | null> {
    validate.nonEmpty(name, "lock name");
    const grant = await this.#acquire(name, options, "bare");
    return grant && new Lock(this.#core, grant, options.mode);
  }

  /** Lists the holders and waiters of one lock, including this client's earlier requests. */
  async query(name: string): Promise<LockSnapshot> {
    const { holders, waiters } = await this.status(name);
    const toInfo = ({ shared, session, token, label, value }: Participant): LockInfo => {
      return { name, mode: shared ? "shared" : "exclusive", clientId: session.toString(), token, label, value };
    };
    return { held: holders.map(toInfo), pending: waiters.map(toInfo) };
  }

  /** Like `query`, in the form that semaphores and elections use. */
  async status(name: string): Promise<LockStatus> {
    validate.nonEmpty(name, "lock name");
    return status(this.#core, "lock", name);
  }

  /** Aborts `releaseRequested` for the holders of a lock, and returns how many were asked. */
  async askToRelease(name: string, reason = ""): Promise<number> {
    validate.nonEmpty(name, "lock name");
    return askToRelease(this.#core, "lock", name, reason);
  }

  async #acquire(name: string, options: LockOptions, form: Form): Promise<Grant | null> {
    checkOptions(options);
    const { mode, also, value, ifAvailable, signal, maxHold, backgroundRelease, timeout = ifAvailable ? 0 : Infinity } = options;
    const resource: Resource = { kind: "lock", name, fields: { read: mode === "shared" || undefined, also, value } };
    try {
      return await acquireHold(this.#core, resource, { timeout, signal, maxHold, backgroundRelease }, form);
    } catch (error) {
      if (ifAvailable && error instanceof Busy) return null;
      throw error;
    }
  }
}

function notSupported(message: string): DOMException {
  return new DOMException(message, "NotSupportedError");
}

/** Web Locks reports a value of the wrong type as `TypeError`. */
function asTypeError(rule: validate.Rule): validate.Rule {
  return (value, field) => {
    try {
      rule(value, field);
    } catch (cause) {
      throw new TypeError((cause as Error).message, { cause });
    }
  };
}

function checkOptions(options: LockOptions): void {
  validate.options(options, {
    mode: asTypeError(validate.oneOf("exclusive", "shared")),
    ifAvailable: asTypeError(validate.flag),
    ...HOLD_RULES,
    signal: asTypeError(HOLD_RULES.signal),
    also: validate.listOf(validate.nonEmpty),
    value: validate.text,
    steal: (steal) => {
      if (steal !== false) throw notSupported("steal is not supported: an operator can use `batonctl lock release`");
    },
  });
  if (options.ifAvailable && (options.signal !== undefined || options.timeout !== undefined)) {
    throw notSupported("ifAvailable cannot be combined with signal or timeout");
  }
}
