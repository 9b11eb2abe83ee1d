// The JSON form of the messages that several modules share. 64-bit integers are strings, and default values are omitted.

import type { Stopwatch } from "./clock.js";
import { Lost, type LostCode } from "./errors.js";
import type { JobState, KeyValue } from "./values.js";

export interface LostMessage {
  code?: LostCode;
  reason?: string;
}

/** The response to a call that extends a deadline. */
export interface Renewal {
  /** Added by the transport. Started just before the successful attempt was sent. */
  sent: Stopwatch;
  safe_ms?: number;
  cluster_incarnation?: string;
  revision?: string;
}

export interface HoldStatus {
  id?: string;
  state?: "WAITING" | "HELD" | "LOST";
  fencing_token?: string;
  key?: string;
  lost?: LostMessage;
  release_requested?: { reason?: string };
  draining?: boolean;
  exceeds_limit?: boolean;
  warning?: string;
  /** Only in the response to an acquisition: whether the holds in its `releases` have ended. */
  releases_ended?: boolean;
}

/** The changes that a renewal or the session's stream reports. */
export interface SessionUpdate {
  holds?: HoldStatus[];
  claims?: { revision?: string; jobs?: { queue?: string; id?: string; fencing_token?: string }[] };
}

export interface Place {
  fencing_token?: string;
  session?: string;
  value?: string;
  holds?: boolean;
  read?: boolean;
  label?: string;
  permits?: number;
  priority?: number;
  foreign_key?: string;
}

export interface Kv {
  key?: string;
  value?: string;
  mod_revision?: string;
}

/** A response of etcd's key-value calls. */
export interface Response {
  header?: { revision?: string; cluster_id?: string };
  kvs?: Kv[];
  more?: boolean;
  deleted?: string;
  succeeded?: boolean;
}

export interface Content {
  text?: string;
  data?: string;
}

export interface Job extends Content {
  id?: string;
  fencing_token?: string;
  attempt?: number;
  last_error?: string;
  group?: string;
  key?: string;
  enqueued_ms?: string;
  max_attempts?: number;
  time_limit_ms?: number;
  isolated?: boolean;
  isolation_ms?: number;
  exclusive?: boolean;
  tenant?: string;
  part_of?: string;
  after?: string;
  superseded?: boolean;
  batch?: { total?: string; finished?: string; dead?: string };
  headers?: Record<string, string>;
}

export interface JobInfo {
  job?: Job;
  state?: JobState;
  priority?: number;
  due_ms?: string;
  died_ms?: string;
  completed_ms?: string;
  worker?: string;
  time_left_ms?: string;
  progress?: { percent?: number; message?: string };
  failures?: { attempt?: number; error?: string; stack_trace?: string; failed_ms?: string; worker?: string }[];
  output?: Content;
  follow_ups?: { queue: string; id: string }[];
}

/** The server truncates errors and progress messages to this many characters. */
const DISPLAY_TEXT_MAX = 1000;

/** Shortens a text to at least `max` characters, and replaces its lone surrogates, which the server would reject. */
export function displayText(text: string, max = DISPLAY_TEXT_MAX): string {
  return text.slice(0, 2 * max).toWellFormed();
}

export function int64(value: string | undefined): bigint {
  return BigInt(value ?? 0);
}

export function base64(value: string | Uint8Array): string {
  return Buffer.from(value).toString("base64");
}

export function toContent(value: string | Uint8Array): Content {
  return typeof value === "string" ? { text: value } : { data: base64(value) };
}

export function fromContent({ text = "", data }: Content): Uint8Array {
  return data === undefined ? Buffer.from(text) : Buffer.from(data, "base64");
}

export function contentSize({ text = "", data }: Content): number {
  return data === undefined ? Buffer.byteLength(text) : Buffer.byteLength(data, "base64");
}

export function toDate(unixMs: string | undefined): Date | undefined {
  return unixMs ? new Date(Number(unixMs)) : undefined;
}

export function toKeyValue(kv: Kv): KeyValue {
  const bytes = Buffer.from(kv.value ?? "", "base64");
  const key = Buffer.from(kv.key ?? "", "base64").toString();
  return { key, value: bytes.toString(), bytes, revision: int64(kv.mod_revision) };
}

export function toLost(message: LostMessage = {}): Lost {
  return new Lost(message.code ?? "CODE_UNSPECIFIED", message.reason ?? "the hold has ended");
}

/** Copies only the objects that change. A replacer would cost `JSON.stringify` its fast path. */
function quoteBigInts(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return typeof value === "bigint" ? value.toString() : value;
  if (Array.isArray(value)) return value.map(quoteBigInts);
  const fields = value as Record<string, unknown>;
  let copy: typeof fields | undefined;
  for (const name of Object.keys(fields)) {
    const quoted = quoteBigInts(fields[name]);
    if (quoted !== fields[name]) (copy ??= { ...fields })[name] = quoted;
  }
  return copy ?? value;
}

export function encode(body: object): string {
  return JSON.stringify(quoteBigInts(body));
}
