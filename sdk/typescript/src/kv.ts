// Basic key operations, through etcd's JSON API.

import type { Core } from "./core.js";
import * as validate from "./validate.js";
import { base64, int64 } from "./wire.js";

const PAGE_SIZE = 500;

/** A string is stored as UTF-8. */
export type Value = string | Uint8Array;

/** A key with its value. */
export interface KeyValue {
  readonly key: string;
  /** The value as UTF-8 text. */
  readonly value: string;
  readonly bytes: Uint8Array;
  /** Revision at which the key was last modified. */
  readonly revision: bigint;
}

/** @internal */
export interface Response {
  header?: { revision?: string };
  kvs?: { key?: string; value?: string; mod_revision?: string }[];
  more?: boolean;
  deleted?: string;
  succeeded?: boolean;
}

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

/** The key-value store. Reads are linearizable, and each write takes effect once. */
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
  async put(key: string, value: Value): Promise<bigint> {
    const { header } = await this.#core.transport.write<Response>("/v3/kv/put", putFields(key, value));
    return int64(header?.revision);
  }

  /** Deletes a key, and returns whether it existed. */
  async delete(key: string): Promise<boolean> {
    const { deleted } = await this.#core.transport.write<Response>("/v3/kv/deleterange", keyField(key));
    return int64(deleted) > 0n;
  }

  /** Sets a key if it has the value `expected`, or if it is absent and `expected` is null. Returns whether it did. */
  async compareAndSwap(key: string, expected: Value | null, value: Value): Promise<boolean> {
    validate.nullable(validate.content)(expected, "expected value");
    const compare = expected === null ? { target: "CREATE", create_revision: 0n } : { target: "VALUE", value: base64(expected) };
    const body = { compare: [{ ...keyField(key), ...compare }], success: [{ request_put: putFields(key, value) }] };
    return (await this.#core.transport.write<Response>("/v3/kv/txn", body)).succeeded ?? false;
  }

  /** Yields the keys under a prefix in order. All pages are read at one revision. */
  async *list(prefix: string): AsyncGenerator<KeyValue, void> {
    validate.text(prefix, "prefix");
    const nul = Buffer.of(0);
    const range_end = base64(prefix === "" ? nul : successor(prefix));
    let key = base64(prefix === "" ? nul : prefix);
    let revision: string | undefined;
    for (;;) {
      const page = await this.#core.transport.call<Response>("/v3/kv/range", { key, range_end, revision, limit: PAGE_SIZE });
      revision ??= page.header?.revision;
      yield* page.kvs?.map(toKeyValue) ?? [];
      const last = page.kvs?.at(-1)?.key;
      if (!page.more || last === undefined) return;
      key = base64(Buffer.concat([Buffer.from(last, "base64"), nul]));
    }
  }
}

/** Returns the first key after those with this prefix. UTF-8 never contains 0xff, so the last byte cannot overflow. */
function successor(prefix: string): Uint8Array {
  return Buffer.from(prefix).map((byte, index, all) => (index === all.length - 1 ? byte + 1 : byte));
}

function toKeyValue(kv: NonNullable<Response["kvs"]>[number]): KeyValue {
  const bytes = Buffer.from(kv.value ?? "", "base64");
  const key = Buffer.from(kv.key ?? "", "base64").toString();
  return { key, value: bytes.toString(), bytes, revision: int64(kv.mod_revision) };
}
