// A shard worker: its memberships, and a handler call for each ownership.

import { randomUUID } from "node:crypto";

import { acquire } from "./acquire.js";
import { isAborted, onAbort, race, sleep, TIMED_OUT } from "./async.js";
import { now } from "./clock.js";
import type { Core } from "./core.js";
import { Conflict, describeError, Handoff, Lost, messageOf } from "./errors.js";
import type { Grant } from "./grant.js";
import { RETRY_PAUSE } from "./session.js";
import { Shard, type Ownership } from "./shard.js";
import { isFinal, ShardSync } from "./shard-sync.js";
import { detached, enclosing, Tenure } from "./tenure.js";
import * as validate from "./validate.js";

/** How long a shard waits for a handler that has lost its ownership, before the worker gives the shard up. */
const HANDLER_WAIT = 2000;

/** Works on a shard until its signal aborts. The shard is released once the handler has settled. */
export type ShardHandler = (shard: Shard) => unknown;

export interface ShardWorkerOptions {
  /** ID within the group. A stable ID gets its shards back within the group's `rejoinDelay`. Default: a temporary, random ID. */
  workerId?: string | undefined;
  /** Address at which routers reach the worker. */
  address?: string | undefined;
  /** Share of the shards, relative to the other workers. Default: 1. */
  weight?: number | undefined;
  /** Time in milliseconds without a `heartbeat` after which the worker gives up a shard. Default: unlimited. */
  stallTimeout?: number | undefined;
  /** Stops the worker gracefully. */
  signal?: AbortSignal | undefined;
}

/** The group and the ID of each client's running workers. */
const running = new WeakMap<Core, Set<string>>();

/** @internal */
export class ShardWorker {
  readonly #core: Core;
  readonly #group: string;
  readonly #handler: ShardHandler;
  readonly #registration: { id: string; address: string | undefined; weight: number | undefined };
  readonly #stallTimeout: number;
  readonly #signal: AbortSignal | undefined;
  readonly #enclosing = enclosing();
  readonly #stopping = new AbortController();
  /** The running handler of each shard, which can outlive its ownership. */
  readonly #handlers = new Map<string, Promise<unknown>>();
  #failure: { error: unknown } | undefined;

  constructor(core: Core, group: string, handler: ShardHandler, options: ShardWorkerOptions) {
    validate.callable(handler, "handler");
    validate.options(options, {
      workerId: validate.nonEmpty,
      address: validate.text,
      weight: validate.integer(1),
      stallTimeout: validate.millis(1),
      signal: validate.signal,
    });
    this.#core = core;
    this.#group = group;
    this.#handler = handler;
    this.#registration = { id: options.workerId ?? `~${randomUUID()}`, address: options.address, weight: options.weight };
    this.#stallTimeout = options.stallTimeout ?? Infinity;
    this.#signal = options.signal;
  }

  /** Runs until the worker has stopped. Calls `prepare` before each attempt to join. */
  async run(prepare: () => Promise<unknown>): Promise<void> {
    const core = this.#core;
    core.closing.throwIfAborted();
    const [workers, identity] = [running.getOrInsert(core, new Set()), `${this.#group}/${this.#registration.id}`];
    // Two such workers would share the session, and therefore every ownership.
    if (workers.has(identity)) throw new Conflict(`the client already runs the shard worker ${validate.show(identity)}`);
    workers.add(identity);
    const unsubscribe = onAbort([this.#signal, core.closing], () => this.#stopping.abort());
    const unwatch = onAbort(Tenure.lossSignals(this.#enclosing), (loss) => this.#fail(loss));
    await core.track(() => detached(() => this.#serve(prepare)));
    unsubscribe();
    unwatch();
    workers.delete(identity);
    if (this.#failure) throw this.#failure.error;
  }

  #fail(error: unknown): void {
    this.#failure ??= { error };
    this.#stopping.abort();
  }

  #warn(message: string): void {
    this.#core.settings.warn(`shard group ${validate.show(this.#group)}: ${message}`);
  }

  async #serve(prepare: () => Promise<unknown>): Promise<void> {
    const terms = new Set<Promise<unknown>>();
    const scope = { group: this.#group, worker: this.#registration.id };
    for (let membership; (membership = await this.#join(prepare));) {
      const { session } = membership;
      const sync = new ShardSync(this.#core, session, scope, (ownership, owner) => this.#own(ownership, owner));
      const term: Promise<unknown> = sync.run((error) => this.#fail(error)).then(() => terms.delete(term));
      terms.add(term);
      await sleep(Infinity, [this.#stopping.signal, membership.lost.signal]);
      if (membership.loss()?.code === "REPLACED") this.#fail(membership.loss());
      // Leaving first keeps the released shards from being granted to this worker again.
      await membership.release(RETRY_PAUSE);
      sync.leave();
      // Handlers that outlive their session must not delay the next term.
      await race(term, [session.ended]).catch(() => undefined);
    }
    await Promise.all(terms);
  }

  /** Joins the group through any outage. Returns nothing once the worker is stopping. */
  async #join(prepare: () => Promise<unknown>): Promise<Grant | undefined> {
    const signals = [this.#stopping.signal];
    const resource = { kind: "shard_group", name: this.#group, fields: { worker: this.#registration } } as const;
    while (!isAborted(signals)) {
      try {
        await race(prepare(), signals);
        return await acquire(this.#core, resource, { timeout: Infinity, signals });
      } catch (error) {
        if (isAborted(signals)) break;
        if (isFinal(error)) this.#fail(error);
        else this.#warn(`cannot join, retrying: ${messageOf(error)}`);
        await sleep(RETRY_PAUSE, signals);
      }
    }
    return undefined;
  }

  /** Works on a shard until it can be released. Returns the error to report, or an empty string. */
  async #own(ownership: Ownership, sync: ShardSync): Promise<string> {
    const { shard } = ownership;
    const { signal } = ownership.stopping;
    ownership.dependOn(this.#enclosing);
    const deadline = now() + HANDLER_WAIT;
    // The first wait also lets the sync apply the rest of its response, which may ask for this shard's release.
    do {
      const previous = Promise.resolve(this.#handlers.get(shard));
      if ((await race(previous, [signal], deadline - now()).catch(() => undefined)) === TIMED_OUT) {
        const error = "the handler of an earlier ownership is still running";
        this.#warn(`giving up shard ${validate.show(shard)}: ${error}`);
        return error;
      }
    } while (this.#handlers.has(shard) && !signal.aborted);
    if (!ownership.loss() && !isAborted([signal, this.#stopping.signal])) return this.#handle(ownership, sync);
    await sleep(Infinity, [signal]);
    return "";
  }

  /** Runs the handler. Returns the error to report if it has ended without being asked to. */
  async #handle(ownership: Ownership, sync: ShardSync): Promise<string> {
    const shard = new Shard(this.#core, ownership);
    ownership.expectHeartbeats(this.#stallTimeout);
    const handled = this.#core
      .perform(ownership, () => this.#handler(shard))
      .then(
        () => undefined,
        (error: unknown) => ({ error }),
      )
      .finally(() => this.#handlers.delete(shard.id));
    this.#handlers.set(shard.id, handled);
    await this.#supervise(ownership, sync, handled);
    const [failure, loss] = [await handled, ownership.loss()];
    ownership.expectHeartbeats(Infinity);
    const name = `shard ${validate.show(shard.id)}`;
    if (loss) this.#warn(`${name} is lost: ${loss.message}`);
    if (failure && !(shard.signal.aborted && isSignal(failure.error))) {
      this.#warn(`the handler of ${name} failed: ${messageOf(failure.error)}`);
    } else if (!shard.signal.aborted) this.#warn(`the handler of ${name} returned without being asked to`);
    if (shard.signal.aborted) return "";
    return failure ? describeError(failure.error) || "the handler failed" : "the handler returned early";
  }

  /** Enforces the stall timeout, and does not let the handler of a lost ownership keep the shard from moving. */
  async #supervise(ownership: Ownership, sync: ShardSync, handled: Promise<unknown>): Promise<void> {
    while (!ownership.loss()) {
      if ((await race(handled, [ownership.lost.signal], ownership.untilStall).catch(() => TIMED_OUT)) !== TIMED_OUT) return;
    }
    const { session } = ownership;
    // The server does not know of a suspension either, and a confirmed session keeps its shards.
    const [loss, wait] = [ownership.loss(), ownership.fault ? HANDLER_WAIT : session.resumeTimeout];
    const fault = loss?.code === "SUSPENDED" ? loss : ownership.fault;
    if (!fault || (await race(handled, [], Math.max(wait, session.stopMargin))) !== TIMED_OUT) return;
    this.#warn(`giving up shard ${validate.show(ownership.shard)}, whose handler hangs: ${fault.message}`);
    void sync.release(ownership, fault.message);
  }
}

/** Whether a handler has thrown the reason of its signal, which Node.js wraps in an AbortError. */
function isSignal(error: unknown): boolean {
  return [error, error instanceof Error && error.cause].some((each) => each instanceof Handoff || each instanceof Lost);
}
