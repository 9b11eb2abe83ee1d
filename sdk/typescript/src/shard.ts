// One ownership of a shard, and the view of it that a handler gets.

import { onAbort } from "./async.js";
import { now, type Stopwatch } from "./clock.js";
import type { Core } from "./core.js";
import { Handoff, Lost } from "./errors.js";
import { Grant } from "./grant.js";
import { Hold, type Write } from "./hold.js";
import type { Session } from "./session.js";
import { show } from "./validate.js";
import type { Value } from "./values.js";
import { int64 } from "./wire.js";

/** @internal The message `OwnedShard`. */
export interface ListedShard {
  shard: string;
  fencing_token: string;
  key: string;
  release_requested?: boolean;
}

/** @internal The deadline is `safeMs` after `sent` was started. */
export interface Extension {
  sent: Stopwatch;
  safeMs: number;
}

/** @internal */
export function remaining({ sent, safeMs }: Extension): number {
  return safeMs - sent.elapsed();
}

/** @internal Never sent as a hold. As a grant, it carries the token and the loss, and keeps a lost session from being closed. */
export class Ownership extends Grant {
  override readonly isHandler = true;
  readonly shard: string;
  /** Aborts with a handoff or a loss. */
  readonly stopping = new AbortController();
  /** A loss that the server does not know of, so that only a release moves the shard. */
  fault: Lost | undefined;
  #extension: Extension;
  #stallTimeout = Infinity;
  #stallsAt = Infinity;

  constructor(
    session: Session,
    readonly group: string,
    listed: ListedShard,
    extension: Extension,
  ) {
    super(session, { kind: "lock", name: `baton.recipes/shards/${group}/owners/${listed.shard}`, fields: {} });
    this.shard = listed.shard;
    this.#extension = extension;
    this.token = int64(listed.fencing_token);
    session.see(this.token);
    this.key = listed.key;
    onAbort([this.lost.signal], (loss) => this.stopping.abort(loss));
  }

  override get description(): string {
    return `shard ${show(this.shard)} of group ${show(this.group)}`;
  }

  /** Time until the stall timeout ends. */
  get untilStall(): number {
    return this.#stallsAt - now();
  }

  /** Starts the stall timeout. `Infinity` stops it. */
  expectHeartbeats(timeout: number): void {
    this.#stallTimeout = timeout;
    this.#stallsAt = now() + timeout;
  }

  /** Restarts the stall timeout, unless it has ended. */
  heartbeat(): void {
    if (this.untilStall > 0) this.#stallsAt = now() + this.#stallTimeout;
  }

  /** Moves the deadline, unless it has passed. */
  extend(extension: Extension): void {
    if (!this.loss()) this.#extension = extension;
  }

  /** A shard does not outlive a suspension. */
  override suspend(error: Lost): void {
    this.lose(error);
  }

  handOff(): void {
    if (!this.stopping.signal.aborted) this.stopping.abort(new Handoff(`shard ${show(this.shard)} is being handed off`));
  }

  /** Records that the handler has returned. */
  finish(): void {
    this.refresh();
    this.dismiss(new Lost("RELEASED", `shard ${show(this.shard)} was released`));
    this.end();
    this.session.removeHold(this.id);
  }

  protected override remaining(): number {
    return Math.min(super.remaining(), remaining(this.#extension), this.untilStall);
  }

  protected override checkDeadline(): void {
    if (this.session.isLost() || this.wasLost) return;
    if (remaining(this.#extension) <= 0) {
      this.fault = new Lost("RENEWAL_FAILED", `shard ${show(this.shard)} was not extended before its deadline`);
    } else if (this.untilStall <= 0) {
      this.fault = new Lost("TIME_LIMIT", `the handler sent no heartbeat for ${this.#stallTimeout} ms`);
    }
    if (this.fault) this.lose(this.fault);
  }
}

/** An owned shard. */
export class Shard {
  /** Name of the shard. Counted shards are named "0", "1" and so on. */
  readonly id: string;
  /** Fencing token: greater than that of every earlier owner. */
  readonly token: bigint;
  /** Aborts with `Handoff` or `Lost` when the handler should return. */
  readonly signal: AbortSignal;
  /** Aborts with `Lost` when the ownership ends. Use it for the work that must finish during a handoff. */
  readonly lost: AbortSignal;
  readonly #ownership: Ownership;
  readonly #hold: Hold;

  /** @internal */
  constructor(core: Core, ownership: Ownership) {
    this.#ownership = ownership;
    this.#hold = new Hold(core, ownership);
    this.id = ownership.shard;
    this.token = ownership.token;
    this.signal = ownership.stopping.signal;
    this.lost = ownership.lost.signal;
  }

  /** Milliseconds until `lost` aborts unless the ownership is extended, or 0 once it has ended. */
  get timeLeft(): number {
    return this.#ownership.timeLeft;
  }

  /** Throws `Lost` if the ownership is unsafe, or `Handoff` if the shard must move. Reads the clock and does no IO. */
  check(): void {
    this.#ownership.check();
    this.signal.throwIfAborted();
  }

  /** Reports progress, which restarts the worker's `stallTimeout`. Does no IO. */
  heartbeat(): void {
    this.#ownership.heartbeat();
  }

  /** Runs a write to an external resource and reports it to `baton-chaos app`, like `Hold.effect`. */
  effect<Result>(name: string, write: () => Result | PromiseLike<Result>): Promise<Result> {
    return this.#hold.effect(name, write);
  }

  /** Sets a key, like `write`. */
  put(key: string, value: Value): Promise<bigint> {
    return this.write([{ put: key, value }]);
  }

  /** Deletes a key, like `write`. */
  delete(key: string): Promise<bigint> {
    return this.write([{ delete: key }]);
  }

  /** Applies writes in one fenced transaction, also during a handoff, and returns its revision. Rejects with `Lost` after a loss. */
  write(writes: readonly Write[]): Promise<bigint> {
    return this.#hold.write(writes);
  }
}
