// The encodings of payloads and outputs.

import { types } from "node:util";

import { Invalid, messageOf } from "./errors.js";
import { parse, stringify, Unrepresentable } from "./json.js";
import * as validate from "./validate.js";
import type { Value } from "./values.js";
import * as wire from "./wire.js";

/**
 * How a queue converts payloads and outputs: any JSON value, a string, or a `Uint8Array`. In JSON, an integer beyond
 * `Number.MAX_SAFE_INTEGER` is a `bigint`.
 */
export type Encoding = "json" | "text" | "bytes";

/** Drops a byte order mark. */
const UTF8 = new TextDecoder("utf-8", { fatal: true });

/** @internal */
export function encodePayload(payload: unknown, encoding: Encoding, field = "payload"): wire.Content {
  if (encoding === "json") return { text: toJson(payload, field) };
  (encoding === "text" ? validate.text : validate.content)(payload, field);
  return wire.toContent(payload as Value);
}

/** @internal */
export function decodePayload(bytes: Uint8Array, encoding: Encoding, owner: string, field = "payload"): unknown {
  if (encoding === "bytes") return bytes;
  try {
    const text = UTF8.decode(bytes);
    return encoding === "json" ? parse(text) : text;
  } catch (cause) {
    throw new Invalid(`the ${field} of ${owner} does not have the encoding "${encoding}": ${messageOf(cause)}`, { cause });
  }
}

/** @internal */
export function toJson(payload: unknown, field: string): string {
  try {
    if (types.isUint8Array(payload)) throw new Error('use the encoding "bytes" for binary data');
    return stringify(payload);
  } catch (cause) {
    if (cause instanceof Unrepresentable) throw new Invalid(`invalid ${field}${cause.path}: ${cause.message}`);
    throw new Invalid(`invalid ${field} ${validate.show(payload)}: ${messageOf(cause)}`, { cause });
  }
}
