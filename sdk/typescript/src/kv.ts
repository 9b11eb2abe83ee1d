// Basic key operations, through etcd's JSON API.

import { HEDGE_DELAY_MAX } from "./call.js";
import type { Core, SignalOptions } from "./core.js";
import { hasReason, mayHaveApplied, OutcomeUnknown, Unavailable } from "./errors.js";
import { OPEN_PATH } from "./session.js";
import * as validate from "./validate.js";
import type { KeyValue, Value } from "./values.js";
import { KeyWatch, type KeyEvent, type KeyRange } from "./watch.js";
import { base64, int64, toKeyValue, type Response } from "./wire.js";

const PAGE_SIZE = 500;
const ABSENT = { target: "CREATE", create_revision: 0n };

export interface PutOptions {
  /** Time in milliseconds after which the key expires, whether or not the client lives. Default: never. */
  ttl?: number | undefined;
}

export interface WatchOptions extends SignalOptions {
  /** Watches all keys that start with the given key. */
  prefix?: boolean | undefined;
  /** First revision to report. Default: the next one. */
  fromRevision?: bigint | undefined;
}

const PUT_RULES = { ttl: validate.millis(1) };

/** @internal */
export function keyField(key: string): { key: string } {
  validate.nonEmpty(key, "key");
  return { key: base64(key) };
}

/** @internal */
export function putFields(key: string, value: Value): { key: string; value: string } {
  validate.content(value, "value");
  return { ...keyField(key), value: base64(value) };
}

/** @internal */
export function prefixRange(prefix: string): KeyRange {
  validate.text(prefix, "prefix");
  return prefix === ""
    ? { key: base64("\0"), range_end: base64("\0") }
    : { key: base64(prefix), range_end: base64(successor(prefix)) };
}

/** The key-value store. Reads are linearizable, and each write takes effect once. Overlapping writes of a key keep their call order. */
export class KeyValueStore {
  readonly #core: Core;

  /** @internal */
  constructor(core: Core) {
    this.#core = core;
  }

  /** Returns the key, or null if it does not exist. */
  async get(key: string): Promise<KeyValue | null> {
    const { kvs } = await this.#core.transport.call<Response>("/v3/kv/range", keyField(key));
    return kvs?.map(toKeyValue)[0] ?? null;
  }

  /** Sets a key, and returns the revision of the write. */
  async put(key: string, value: Value, options: PutOptions = {}): Promise<bigint> {
    validate.options(options, PUT_RULES);
    const fields = putFields(key, value);
    return int64((await this.#inOrder(fields, () => this.#put(fields, options.ttl))).header?.revision);
  }

  /** Creates a key, or returns false if it exists. */
  async putIfAbsent(key: string, value: Value, options: PutOptions = {}): Promise<boolean> {
    validate.options(options, PUT_RULES);
    const fields = putFields(key, value);
    return this.#inOrder(fields, async () => {
      // The read spares the usual loser of a race three writes.
      if (options.ttl !== undefined && (await this.get(key))) return false;
      return (await this.#put(fields, options.ttl, ABSENT)).succeeded ?? false;
    });
  }

  /** Deletes a key, and returns whether it existed. */
  async delete(key: string): Promise<boolean> {
    const fields = keyField(key);
    const { deleted } = await this.#inOrder(fields, () => this.#core.transport.write<Response>("/v3/kv/deleterange", fields));
    return int64(deleted) > 0n;
  }

  /** Sets a key if it has the value `expected`, or if it is absent and `expected` is null. Returns whether it did. */
  async compareAndSwap(key: string, expected: Value | null, value: Value): Promise<boolean> {
    validate.nullable(validate.content)(expected, "expected value");
    const compare = expected === null ? ABSENT : { target: "VALUE", value: base64(expected) };
    const fields = putFields(key, value);
    return (await this.#inOrder(fields, () => this.#put(fields, undefined, compare))).succeeded ?? false;
  }

  /** Yields the keys under a prefix in order. All pages are read at one revision. */
  async *list(prefix: string): AsyncGenerator<KeyValue, void> {
    const range = prefixRange(prefix);
    let revision: string | undefined;
    for (;;) {
      const page = await this.#core.transport.call<Response>("/v3/kv/range", { ...range, revision, limit: PAGE_SIZE });
      revision ??= page.header?.revision;
      yield* page.kvs?.map(toKeyValue) ?? [];
      const last = page.kvs?.at(-1)?.key;
      if (!page.more || last === undefined) return;
      range.key = base64(Buffer.concat([Buffer.from(last, "base64"), Buffer.of(0)]));
    }
  }

  /**
   * Starts a watch. The result yields every later put and delete once and in order, until the client is closed. It outlives any outage,
   * and throws `Compacted` or `ClusterReset` if it cannot continue without a gap.
   */
  async watch(key: string, options: WatchOptions = {}): Promise<AsyncGenerator<KeyEvent, void>> {
    const fromRevision = validate.rule(
      "a positive 64-bit bigint",
      (value) => typeof value === "bigint" && value > 0n && value < 2n ** 63n,
    );
    validate.options(options, { signal: validate.signal, prefix: validate.flag, fromRevision });
    return new KeyWatch(this.#core.transport, options.prefix ? prefixRange(key) : keyField(key), options.signal).start(
      options.fromRevision,
    );
  }

  #inOrder<T>({ key }: { key: string }, write: () => Promise<T>): Promise<T> {
    // The names of pushes do not start with a slash.
    return this.#core.callOrder.run(new Set([`/${key}`]), write);
  }

  /** Sets a key, if any `compare` succeeds. With a TTL, the key gets a lease of its own, which is replaced once if it expires before the write. */
  async #put(fields: { key: string }, ttl: number | undefined, compare?: object, isRetry = false): Promise<Response> {
    const { transport, settings } = this.#core;
    // Sessions are the leases with a TTL in milliseconds. Nothing renews this one.
    const lease = ttl && (await transport.call<{ session?: string }>(OPEN_PATH, { ttl_ms: ttl, label: settings.label })).session;
    const put = { ...fields, lease };
    let isUsed = false;
    const write = { isInDoubt: false, onDoubt: (): void => void (write.isInDoubt = true) };
    try {
      if (compare) {
        const body = { compare: [{ key: fields.key, ...compare }], success: [{ request_put: put }] };
        const response = await transport.write<Response>("/v3/kv/txn", body, { onDoubt: write.onDoubt });
        isUsed = response.succeeded ?? false;
        return response;
      }
      const response = await transport.write<Response>("/v3/kv/put", put, { onDoubt: write.onDoubt });
      isUsed = true;
      return response;
    } catch (error) {
      // If an overwrite has taken effect unconfirmed, revoking its lease would leave neither value.
      isUsed = !compare && (write.isInDoubt || mayHaveApplied(error));
      if (!ttl || !hasReason(error, "SESSION_EXPIRED")) throw error;
      // An expired lease needs no revocation.
      isUsed = true;
      const message = `the TTL of ${ttl} ms passed before the write`;
      if (write.isInDoubt) throw new OutcomeUnknown(`${message} was confirmed`, { cause: error });
      if (isRetry) throw new Unavailable(`${message}; raise the TTL`, { cause: error });
      return await this.#put(fields, ttl, compare, true);
    } finally {
      if (lease && !isUsed)
        await transport.call("/v1/session/close", { session: lease }, { timeout: HEDGE_DELAY_MAX }).catch(() => undefined);
    }
  }
}

/** Returns the first key after those with this prefix. UTF-8 never contains 0xff, so the last byte cannot overflow. */
function successor(prefix: string): Uint8Array {
  return Buffer.from(prefix).map((byte, index, all) => (index === all.length - 1 ? byte + 1 : byte));
}
