// Key watches: event streams that continue across failovers, and fail rather than skip an event.

import { foreground, race, sleep, throwIfAborted, TIMED_OUT, type Signals } from "./async.js";
import { backoff } from "./call.js";
import { now } from "./clock.js";
import { BatonError, ClusterReset, Compacted, Conflict, Denied, isPermanent } from "./errors.js";
import { CAPABILITIES_PATH, type Transport } from "./transport.js";
import { show } from "./validate.js";
import type { KeyValue } from "./values.js";
import { int64, toKeyValue, type Kv, type Response } from "./wire.js";

/** The silence after which the stream is reopened. A member reports progress about every 2 s. */
const SILENCE_TIMEOUT = 6000;
/** Leaves the detection of silence to the watch, whose timeout grows. */
const KEEPALIVE_INTERVAL = 600_000;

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

/** @internal */
export class KeyWatch {
  readonly #transport: Transport;
  readonly #range: KeyRange;
  readonly #signals: Signals;
  readonly #name: string;
  /** The revision up to which all events have been received. */
  #position = 0n;
  /** The highest revision that the cluster is known to have reached. */
  #reached = 0n;
  #silenceTimeout = SILENCE_TIMEOUT;
  #cluster: string | undefined;
  #incarnation: string | undefined;

  constructor(transport: Transport, range: KeyRange, signal: AbortSignal | undefined) {
    this.#transport = transport;
    this.#range = range;
    this.#signals = [signal, transport.closed];
    this.#name = `the watch of ${show(Buffer.from(range.key, "base64").toString())}`;
  }

  /** Fixes the first revision, and returns the events. */
  async start(fromRevision: bigint | undefined): Promise<AsyncGenerator<KeyEvent, void>> {
    await this.#verify();
    this.#position = fromRevision === undefined ? this.#reached : fromRevision - 1n;
    return this.#events();
  }

  async *#events(): AsyncGenerator<KeyEvent, void> {
    for (let failures = 0; ;) {
      const began = now();
      try {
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

  /** Yields the events of one stream, and returns if it is silent. The transport would reopen a stream at its old position. */
  async *#follow(): AsyncGenerator<KeyEvent, void> {
    const stop = new AbortController();
    const create_request = { ...this.#range, start_revision: this.#position + 1n, progress_notify: true };
    const options = { signals: [...this.#signals, stop.signal], keepaliveInterval: KEEPALIVE_INTERVAL, endsAtBreak: true };
    const stream = this.#transport.stream<WatchResponse>("/v3/watch", { create_request }, options);
    try {
      for (let timeout = Infinity; ; timeout = this.#silenceTimeout) {
        const result = await race(stream.next(), [], timeout);
        if (result === TIMED_OUT) {
          // A large response on a slow link looks like silence.
          this.#silenceTimeout *= 2;
          return;
        }
        // Verifying after the stream has opened leaves no time for an unnoticed reset.
        if (result.value.created) await this.#verify();
        yield* this.#apply(result.value);
      }
    } finally {
      stop.abort();
      await stream.return(undefined as never);
    }
  }

  /** Records a response, and returns its events. */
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
    if (events.length === 0 && !created) {
      if (revision > this.#position) this.#position = revision;
      this.#silenceTimeout = SILENCE_TIMEOUT;
    }
    const changes = events.map(({ type = "PUT", kv }) => ({ type, ...toKeyValue(kv) }));
    this.#position = changes.at(-1)?.revision ?? this.#position;
    return changes;
  }

  /** Records the cluster's identity, and throws `ClusterReset` if the cluster lacks the history that the watch has seen. */
  async #verify(): Promise<void> {
    const reset = (cause: string): Error =>
      new ClusterReset(`${this.#name} cannot continue, because the cluster was reset or restored: ${cause}`);
    const options = { signals: this.#signals };
    const capabilities = await this.#transport.call<{ cluster_incarnation?: string }>(CAPABILITIES_PATH, {}, options);
    const { header } = await this.#transport.call<Response>("/v3/kv/range", { key: this.#range.key, count_only: true }, options);
    const [incarnation, revision] = [capabilities.cluster_incarnation, int64(header?.revision)];
    if (this.#reached > 0n && incarnation !== this.#incarnation) throw reset("its incarnation has changed");
    if (this.#reached > 0n && header?.cluster_id !== this.#cluster) throw reset("its ID has changed");
    if (revision < this.#reached) throw reset(`its revision went back from ${this.#reached} to ${revision}`);
    [this.#cluster, this.#incarnation, this.#reached] = [header?.cluster_id, incarnation, revision];
  }
}
