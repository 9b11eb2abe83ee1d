// Key watches: event streams that continue across failovers, and fail rather than skip an event.

import { isDeepStrictEqual } from "node:util";

import { after, foreground, race, sleep, throwIfAborted, TIMED_OUT, type Signals } from "./async.js";
import { now } from "./clock.js";
import { BatonError, ClusterReset, Compacted, Conflict, Denied, isPermanent } from "./errors.js";
import type { KeyValue, Response } from "./kv.js";
import { backoff, type StreamOptions, type Transport } from "./transport.js";
import { show } from "./validate.js";
import { int64, toKeyValue, type Kv } from "./wire.js";

/**
 * The silence after which a second, short stream asks for progress. The first stream cannot ask, because a proxy may forward only
 * complete requests, and it must stay open, because a compaction spares only open streams.
 */
const PROBE_INTERVAL = 5000;
/** The server's default interval of progress notifications. */
const PROGRESS_INTERVAL = 600_000;
const SAMPLE_KEYS = 8;

/** A change of a key. The events of one transaction share a revision. A deletion has an empty value. */
export interface KeyEvent extends KeyValue {
  readonly type: "PUT" | "DELETE";
}

/** @internal */
export interface KeyRange {
  key: string;
  range_end?: string;
}

interface WatchResponse {
  header?: { revision?: string };
  created?: boolean;
  canceled?: boolean;
  cancel_reason?: string;
  compact_revision?: string;
  events?: { type?: KeyEvent["type"]; kv: Kv }[];
}

/** A read of a past revision with its result, which stays the same unless the cluster is reset or restored. */
interface Evidence {
  request: KeyRange & { revision: bigint; limit?: number };
  versions: string[];
}

/** Identifies the versions of keys without their values, which may be large. */
function versionsOf(kvs: Kv[] = []): string[] {
  return kvs.map((kv) => `${kv.key ?? ""}@${int64(kv.mod_revision)}`);
}

/** @internal */
export class KeyWatch {
  readonly #transport: Transport;
  readonly #range: KeyRange;
  readonly #signals: Signals;
  readonly #name: string;
  readonly #evidence: { sample?: Evidence; event?: Evidence } = {};
  /** The revision up to which all events have been received. */
  #position = 0n;
  /** The highest revision that the cluster is known to have reached. */
  #reached = 0n;
  #cluster: string | undefined;

  constructor(transport: Transport, range: KeyRange, signal: AbortSignal | undefined) {
    this.#transport = transport;
    this.#range = range;
    this.#signals = [signal, transport.closed];
    this.#name = `the watch of ${show(Buffer.from(range.key, "base64").toString())}`;
  }

  /** Fixes the first revision, and returns the events. */
  async start(fromRevision: bigint | undefined): Promise<AsyncGenerator<KeyEvent, void>> {
    const header = await this.#sample(undefined);
    this.#cluster = header?.cluster_id;
    this.#reached = int64(header?.revision);
    this.#position = fromRevision === undefined ? this.#reached : fromRevision - 1n;
    return this.#events();
  }

  async *#events(): AsyncGenerator<KeyEvent, void> {
    for (let failures = 0; ;) {
      const began = now();
      try {
        await this.#verify();
        for await (const event of this.#follow()) {
          throwIfAborted(this.#signals);
          yield event;
        }
      } catch (error) {
        if (this.#transport.closed.aborted) return;
        throwIfAborted(this.#signals);
        if (!(error instanceof BatonError) || error instanceof Conflict || isPermanent(error)) throw error;
        failures = now() - began < 1000 ? failures + 1 : 0;
        await foreground(sleep(backoff(failures), this.#signals));
      }
    }
  }

  /** Yields the events of one stream, and returns if that stream has missed some. */
  async *#follow(): AsyncGenerator<KeyEvent, void> {
    const stop = new AbortController();
    const stream = this.#open(stop.signal);
    try {
      for (let next = stream.next(); ;) {
        const result = await race(next, [], PROBE_INTERVAL);
        if (result === TIMED_OUT) {
          const missed = await this.#probe();
          if (missed.length > 0) return yield* missed;
        } else {
          yield* this.#apply(result.value);
          next = stream.next();
        }
      }
    } finally {
      stop.abort();
      await stream.return(undefined as never);
    }
  }

  /** Advances an idle watch, and returns any events. If the member has failed, the failover breaks the open stream too. */
  async #probe(): Promise<KeyEvent[]> {
    const stop = new AbortController();
    const cancel = after(PROBE_INTERVAL, () => stop.abort());
    try {
      for await (const response of this.#open(stop.signal, { trailer: { progress_request: {} } })) {
        const events = this.#apply(response);
        if (events.length > 0) return events;
        // The server ignores a progress request until the store has reached the start revision.
        if (!response.created || this.#position >= int64(response.header?.revision)) break;
      }
      const revision = this.#position < this.#reached ? this.#position : this.#reached;
      if (revision > (this.#evidence.sample?.request.revision ?? 0n)) await this.#sample(revision);
    } catch {
      // The open stream decides whether the watch can continue.
    } finally {
      cancel();
    }
    return [];
  }

  /** The stream does not reconnect, because a new one needs a new `#verify`. */
  #open(stop: AbortSignal, options: StreamOptions = {}): AsyncGenerator<WatchResponse, never> {
    const create_request = { ...this.#range, start_revision: this.#position + 1n, progress_notify: true };
    const signals = [...this.#signals, stop];
    return this.#transport.stream(
      "/v3/watch",
      { create_request },
      { ...options, signals, keepaliveInterval: PROGRESS_INTERVAL, isSingleAttempt: true },
    );
  }

  /** Records a response of either stream, and returns its new events. */
  #apply({
    header,
    created,
    canceled,
    cancel_reason: cause = "",
    compact_revision: oldest,
    events = [],
  }: WatchResponse): KeyEvent[] {
    if (int64(oldest) > 0n) {
      throw new Compacted(
        `${this.#name} cannot continue: revision ${this.#position + 1n} has been compacted, and the oldest is ${int64(oldest)}`,
      );
    }
    if (canceled) throw new (cause.includes("PermissionDenied") ? Denied : BatonError)(`${this.#name} was cancelled: ${cause}`);
    const revision = int64(header?.revision);
    if (revision > this.#reached) this.#reached = revision;
    if (events.length === 0 && !created && revision > this.#position) this.#position = revision;
    const fresh = events.filter(({ kv }) => int64(kv.mod_revision) > this.#position);
    const last = fresh.at(-1);
    if (last) {
      this.#position = int64(last.kv.mod_revision);
      this.#evidence.event = {
        request: { key: last.kv.key ?? "", revision: this.#position },
        versions: last.type === "DELETE" ? [] : versionsOf([last.kv]),
      };
    }
    return fresh.map(({ type = "PUT", kv }) => ({ type, ...toKeyValue(kv) }));
  }

  /** Keeps the first keys at a revision, by default the current one, as evidence. */
  async #sample(revision: bigint | undefined): Promise<Response["header"]> {
    const request = { ...this.#range, limit: SAMPLE_KEYS };
    const { header, kvs } = await this.#read({ ...request, revision, keys_only: true });
    this.#evidence.sample = { request: { ...request, revision: revision ?? int64(header?.revision) }, versions: versionsOf(kvs) };
    return header;
  }

  /** Throws `ClusterReset` unless the cluster still has the history that the watch has seen. */
  async #verify(): Promise<void> {
    const reset = (cause: string): Error =>
      new ClusterReset(`${this.#name} cannot continue, because the cluster was reset or restored: ${cause}`);
    const { header } = await this.#read({ key: this.#range.key, count_only: true });
    const revision = int64(header?.revision);
    if (header?.cluster_id !== this.#cluster) throw reset("its ID has changed");
    if (revision < this.#reached) throw reset(`its revision went back from ${this.#reached} to ${revision}`);
    for (const { request, versions } of Object.values(this.#evidence)) {
      const found = await this.#read({ ...request, keys_only: true }).catch((error: unknown) => {
        // The revision has been compacted.
        if (error instanceof Conflict) return undefined;
        throw error;
      });
      if (found && !isDeepStrictEqual(versionsOf(found.kvs), versions))
        throw reset(`the data at revision ${request.revision} has changed`);
    }
  }

  #read(request: object): Promise<Response> {
    return this.#transport.call("/v3/kv/range", request, { signals: this.#signals });
  }
}
