// Locks, in the form of the Web Locks API.

import { race } from "./async.js";
import type { Core } from "./core.js";
import { Busy } from "./errors.js";
import { describe, type Grant, type Resource } from "./grant.js";
import { acquireHold, Hold, HOLD_RULES, runUnder, type Form, type HoldOptions } from "./hold.js";
import * as validate from "./validate.js";
import { int64, type Place } from "./wire.js";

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

/** Cluster-wide locks. They are FIFO and not reentrant. */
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
    validate.nonEmpty(name, "lock name");
    const joining = this.#core.joining.get(describe({ kind: "lock", name }));
    if (joining) await race(joining, [], this.#core.settings.commandTimeout);
    const { places = [] } = await this.#core.transport.call<{ places?: Place[] }>("/v1/line", { lock: name });
    const toInfo = (place: Place): LockInfo => ({
      name,
      mode: place.read ? "shared" : "exclusive",
      clientId: place.session ?? "0",
      token: int64(place.fencing_token),
      label: place.label ?? "",
      value: place.value ?? "",
    });
    return { held: places.filter((p) => p.holds).map(toInfo), pending: places.filter((p) => !p.holds).map(toInfo) };
  }

  async #acquire(name: string, options: LockOptions, form: Form): Promise<Grant | null> {
    checkOptions(options);
    const { mode, also, value, ifAvailable, signal, maxHold, timeout = ifAvailable ? 0 : Infinity } = options;
    const resource: Resource = { kind: "lock", name, fields: { read: mode === "shared" || undefined, also, value } };
    try {
      return await acquireHold(this.#core, resource, { timeout, signal, maxHold }, form);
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
