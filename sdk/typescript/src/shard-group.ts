// Shard groups: configuration, workers and routing.

import { isDeepStrictEqual } from "node:util";

import type { Core, SignalOptions } from "./core.js";
import { Invalid } from "./errors.js";
import { ShardWorker, type ShardHandler, type ShardWorkerOptions } from "./shard-worker.js";
import * as validate from "./validate.js";
import { Feed, type View } from "./view.js";
import { int64 } from "./wire.js";

export interface ShardConfig {
  /** Number of shards, which are named "0", "1" and so on. */
  count?: number | undefined;
  /** Names of the shards, instead of a count. */
  names?: readonly string[] | undefined;
  /** Time in milliseconds for which an owner may keep a shard after a handoff is requested. Default: 30 s. */
  drainTimeout?: number | undefined;
  /** Time in milliseconds for which the shards of a departed worker wait for a worker with the same ID. Default: 0. */
  rejoinDelay?: number | undefined;
}

/** The owner of a shard. A later owner has a higher token. */
export interface ShardOwner {
  shard: string;
  worker: string;
  address: string;
  token: bigint;
  state: "OWNED" | "RELEASING" | "REVOKED";
}

/** A worker that is a member, owns a shard or is drained. */
export interface ShardWorkerInfo {
  id: string;
  address: string;
  weight: number;
  isMember: boolean;
  /** Number of shards that the worker owns. */
  shards: number;
  draining: boolean;
}

/** A worker's recent failure to work on a shard. */
export interface ShardFailure {
  shard: string;
  worker: string;
  error: string;
  /** Number of consecutive failures. */
  count: number;
}

export interface ShardGroupInfo {
  count: number;
  names: string[];
  drainTimeout: number;
  rejoinDelay: number;
  workers: ShardWorkerInfo[];
  /** Number of shards without an owner. */
  unowned: number;
  /** The failures that keep shards away from workers. */
  failures: ShardFailure[];
}

interface ConfigMessage {
  count?: number | undefined;
  names?: string[] | undefined;
  drain_timeout_ms?: number | undefined;
  rejoin_delay_ms?: number | undefined;
}

type OwnerMessage = Pick<ShardOwner, "shard" | "worker"> & Partial<ShardOwner> & { fencing_token?: string };

interface WorkerMessage {
  worker: { id: string; address?: string; weight?: number };
  session?: string;
  shards?: number;
  draining?: boolean;
}

/** Returns the ID of the shard of `key` among `count` shards. The result is the same in every Baton SDK. */
export function shardOf(key: string | Uint8Array, count: number): string {
  validate.content(key, "key");
  validate.integer(1)(count, "count");
  // The jump consistent hash (Lamping and Veach) of the key's 64-bit FNV-1a hash.
  let state = 0xcbf29ce484222325n;
  for (const byte of Buffer.from(key)) state = BigInt.asUintN(64, (state ^ BigInt(byte)) * 0x100000001b3n);
  let shard = 0;
  for (let next = 0; next < count; next = Math.floor((shard + 1) * (2 ** 31 / (Number(state >> 33n) + 1)))) {
    shard = next;
    state = BigInt.asUintN(64, state * 2862933555777941757n + 1n);
  }
  return String(shard);
}

/** The owners of a group's shards at one moment. */
export class ShardOwners {
  /** @internal */
  constructor(
    /** Number of shards, or 0 if the group has named shards or does not exist. */
    readonly count: number,
    readonly byShard: ReadonlyMap<string, ShardOwner>,
  ) {}

  owner(shard: string): ShardOwner | undefined {
    validate.text(shard, "shard");
    return this.byShard.get(shard);
  }

  ownerOf(key: string | Uint8Array): ShardOwner | undefined {
    if (this.count === 0) throw new Invalid(`cannot map key ${validate.show(key)}: the group has named shards or does not exist`);
    return this.owner(shardOf(key, this.count));
  }
}

/** A set of shards, each of which the server assigns to one worker. */
export class ShardGroup {
  readonly name: string;
  readonly #core: Core;
  readonly #initial: ConfigMessage | undefined;

  /** @internal */
  constructor(core: Core, name: string, config: ShardConfig) {
    validate.nonEmpty(name, "shard group name");
    this.name = name;
    this.#core = core;
    const initial = encodeConfig(config);
    if (initial.count ?? initial.names) this.#initial = initial;
    else if ((config.drainTimeout ?? config.rejoinDelay) !== undefined) {
      throw new Invalid(`shard group ${validate.show(name)} has timeouts but no count or names: to change it, call configure`);
    }
  }

  /**
   * Joins the group, and calls `handler` concurrently for each shard that the worker owns. Outlasts outages and session losses.
   * When `signal` aborts or the client is closed, hands off all shards and resolves. Rejects with `Lost` if the worker is replaced,
   * or an enclosing hold is lost.
   */
  async run(handler: ShardHandler, options: ShardWorkerOptions = {}): Promise<void> {
    const prepare = (): Promise<object> =>
      this.#initial ? this.#write("set", { config: this.#initial, create_only: true }) : this.info();
    await new ShardWorker(this.#core, this.name, handler, options).run(prepare);
  }

  /** Creates the group or changes the given settings. Returns whether anything changed. */
  async configure(config: ShardConfig): Promise<boolean> {
    return (await this.#write("set", { config: encodeConfig(config) })).changed ?? false;
  }

  /** Returns the configuration and the workers. Rejects with `NotFound` if the group does not exist. */
  async info(): Promise<ShardGroupInfo> {
    type Response = { config?: ConfigMessage; workers?: WorkerMessage[]; unowned?: number; failures?: Partial<ShardFailure>[] };
    const response = await this.#core.transport.call<Response>("/v1/shards/get", { group: this.name });
    const { config, workers, unowned = 0 } = response;
    const failures = response.failures?.map(toFailure) ?? [];
    const { count = 0, names = [], drain_timeout_ms: drainTimeout = 30_000, rejoin_delay_ms: rejoinDelay = 0 } = config ?? {};
    return { count, names, drainTimeout, rejoinDelay, workers: workers?.map(toWorker) ?? [], unowned, failures };
  }

  /** Moves a worker's shards away and gives it no more, or undoes that. Returns whether the worker is a member. */
  async drain(workerId: string, options: { undo?: boolean | undefined } = {}): Promise<boolean> {
    validate.nonEmpty(workerId, "workerId");
    validate.options(options, { undo: validate.flag });
    return (await this.#write("drain", { worker: workerId, ...options })).is_member ?? false;
  }

  /** Deletes the group. Rejects with `Conflict` while it has a worker or an owner. */
  async delete(): Promise<void> {
    await this.#write("delete", {});
  }

  /** Returns the owner of a shard, if it has one. */
  async owner(shard: string): Promise<ShardOwner | undefined> {
    validate.nonEmpty(shard, "shard");
    return this.#find({ shard });
  }

  /** Returns the owner of a key's shard, if it has one. The group must have counted shards. */
  async ownerOf(key: string): Promise<ShardOwner | undefined> {
    validate.text(key, "key");
    return this.#find({ key });
  }

  /** Yields the owners, at once and after changes, for lookups without IO. */
  watch(options: SignalOptions = {}): View<ShardOwners> {
    return new Feed(this.#core, `view of shard group ${validate.show(this.name)}`, "/v1/shards/watch", { group: this.name }).view(
      options,
      ownerMaps,
    );
  }

  async #find(target: object): Promise<ShardOwner | undefined> {
    const body = { group: this.name, ...target };
    const { owner } = await this.#core.transport.call<{ owner?: OwnerMessage }>("/v1/shards/owner", body);
    return owner && toOwner(owner);
  }

  #write(verb: string, fields: object): Promise<{ changed?: boolean; is_member?: boolean }> {
    return this.#core.transport.write(`/v1/shards/${verb}`, { group: this.name, ...fields });
  }
}

function encodeConfig(config: ShardConfig): ConfigMessage {
  validate.options(config, {
    count: validate.integer(1),
    names: validate.listOf(validate.nonEmpty),
    drainTimeout: validate.millis(0),
    rejoinDelay: validate.millis(0),
  });
  const { count, names, drainTimeout, rejoinDelay } = config;
  if (names?.length === 0) throw new Invalid("invalid names []: must have at least one name");
  return { count, names: names && [...names], drain_timeout_ms: drainTimeout, rejoin_delay_ms: rejoinDelay };
}

function toOwner({ shard, worker, address = "", fencing_token: token, state = "OWNED" }: OwnerMessage): ShardOwner {
  return { shard, worker, address, token: int64(token), state };
}

function toFailure({ shard = "", worker = "", error = "", count = 0 }: Partial<ShardFailure>): ShardFailure {
  return { shard, worker, error, count };
}

function toWorker({ worker, session, shards = 0, draining = false }: WorkerMessage): ShardWorkerInfo {
  const { id, address = "", weight = 1 } = worker;
  return { id, address, weight, isMember: session !== undefined, shards, draining };
}

type Changes = { snapshot?: boolean; config?: ConfigMessage; removed?: string[]; owners?: OwnerMessage[] };

async function* ownerMaps(responses: AsyncIterable<Changes>): AsyncGenerator<ShardOwners, void> {
  let last: ShardOwners | undefined;
  for await (const changes of responses) {
    const base = changes.snapshot ? undefined : last;
    const byShard = new Map(base?.byShard);
    for (const shard of changes.removed ?? []) byShard.delete(shard);
    for (const owner of changes.owners ?? []) byShard.set(owner.shard, toOwner(owner));
    const owners = new ShardOwners((changes.config ?? base)?.count ?? 0, byShard);
    if (!isDeepStrictEqual(owners, last)) yield owners;
    last = owners;
  }
}
