// The public types that the wire format is converted to.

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

/** `DELAYED` includes postponed jobs and those in retry backoff. A `BLOCKED` job waits for its group or for a set. */
export type JobState = "AVAILABLE" | "CLAIMED" | "DELAYED" | "BLOCKED" | "DEAD" | "COMPLETED";
