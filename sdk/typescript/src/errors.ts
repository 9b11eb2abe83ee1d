import { inspect } from "node:util";

/** Options of every Baton error. */
export interface BatonErrorOptions {
  reason?: string | undefined;
  cause?: unknown;
}

/** Base class of the errors that the SDK throws. */
export class BatonError extends Error {
  override readonly name: string = "BatonError";
  /** The server's machine-readable reason, such as `QUEUE_FULL`. Undefined if the client raised the error. */
  readonly reason: string | undefined;

  constructor(message: string, options: BatonErrorOptions = {}) {
    super(message, "cause" in options ? { cause: options.cause } : undefined);
    this.reason = options.reason;
  }
}

/** The cluster has said that the resource was not available immediately, or within the timeout. */
export class Busy extends BatonError {
  override readonly name = "Busy";
}

/** Machine-readable cause of a loss. A newer server may send other codes. */
export type LostCode =
  | "CODE_UNSPECIFIED"
  | "SESSION_EXPIRED"
  | "RENEWAL_FAILED"
  | "SUSPENDED"
  | "RELEASED"
  | "REPLACED"
  | "TIME_LIMIT"
  | "PERMISSION_DENIED"
  | "JOB_REMOVED"
  | "CLAIM_ENDED"
  | "REVOKED";

/** A hold or a job's claim has ended. Stop any work that relies on it. */
export class Lost extends BatonError {
  override readonly name = "Lost";
  readonly code: LostCode;

  constructor(code: LostCode, message: string, options?: BatonErrorOptions) {
    super(message, options);
    this.code = code;
  }
}

/** A shard must move. The worker still owns it, so fenced writes work until the handler has settled. */
export class Handoff extends BatonError {
  override readonly name = "Handoff";
}

/** Waiting would deadlock. The message describes the cycle. */
export class Deadlock extends BatonError {
  override readonly name = "Deadlock";
}

/** The credentials are wrong or missing, or the user lacks a permission. */
export class Denied extends BatonError {
  override readonly name = "Denied";
}

/** No endpoint served the call, which had no effect. The message names each endpoint with its last failure. */
export class Unavailable extends BatonError {
  override readonly name = "Unavailable";
}

/** A write may or may not have taken effect. */
export class OutcomeUnknown extends BatonError {
  override readonly name = "OutcomeUnknown";
}

/** The cluster is older than this client supports, or is not Baton. */
export class Unsupported extends BatonError {
  override readonly name = "Unsupported";
}

/** An argument, option or environment variable is invalid. */
export class Invalid extends BatonError {
  override readonly name = "Invalid";
}

/** The job or other object does not exist. */
export class NotFound extends BatonError {
  override readonly name = "NotFound";
}

/** The request conflicts with the stored state, such as a semaphore's limit or a latch's count. */
export class Conflict extends BatonError {
  override readonly name = "Conflict";
}

/** Events that a watch has not delivered were compacted. Read the keys again, and start a new watch. */
export class Compacted extends Conflict {
  readonly code = "COMPACTED";
}

/** The cluster was reset or restored during a watch. Read the keys again, and start a new watch. */
export class ClusterReset extends Conflict {
  readonly code = "CLUSTER_RESET";
}

/** A quota or the store's size limit would be exceeded. */
export class QuotaExceeded extends BatonError {
  override readonly name = "QuotaExceeded";
}

/** The queue's capacity would be exceeded. */
export class QueueFull extends BatonError {
  override readonly name = "QueueFull";
}

/** The client is closed. */
export class Closed extends BatonError {
  override readonly name = "Closed";
}

const CLASSES = new Map<string, typeof BatonError>([
  ["INVALID_ARGUMENT", Invalid],
  ["NOT_FOUND", NotFound],
  ["CONFLICT", Conflict],
  ["BUSY", Busy],
  ["DEADLOCK", Deadlock],
  ["UNAUTHENTICATED", Denied],
  ["AUTH_FAILED", Denied],
  ["PERMISSION_DENIED", Denied],
  ["QUOTA_EXCEEDED", QuotaExceeded],
  ["QUEUE_FULL", QueueFull],
  ["UNSUPPORTED", Unsupported],
]);

/** A getter can produce causes without end. */
const WRAPPED_MAX = 10_000;
const APPLIED_REASONS = ["ALREADY_APPLIED", "PARTLY_APPLIED"];

/** Converts a server error that is not retried. */
export function serverError(reason: string, message: string, isWrite: boolean): BatonError {
  if (reason === "SESSION_EXPIRED") return new Lost("SESSION_EXPIRED", message, { reason });
  if (reason === "NOT_HELD") return new Lost("RELEASED", message, { reason });
  const hadEffect = APPLIED_REASONS.includes(reason);
  const Class = CLASSES.get(reason) ?? (isWrite && !hadEffect ? OutcomeUnknown : BatonError);
  return new Class(message, { reason });
}

/** Whether `error` is a server error with this reason. */
export function hasReason(error: unknown, reason: string): error is BatonError {
  return error instanceof BatonError && error.reason === reason;
}

/** Whether a write that failed with this response may have taken effect. */
export function mayHaveApplied(error: unknown): boolean {
  return error instanceof OutcomeUnknown || APPLIED_REASONS.some((reason) => hasReason(error, reason));
}

/** Whether an error can end a retry before a member looks up its request ID, and so says nothing about earlier attempts. */
export function precedesDeduplication(error: unknown): error is BatonError {
  return isPermanent(error) || error instanceof QuotaExceeded;
}

/** Whether repeating the call cannot succeed until the program or the cluster is reconfigured. */
export function isPermanent(error: unknown): error is BatonError {
  return [Invalid, Denied, Unsupported, Closed].some((Class) => error instanceof Class);
}

/** Whether the error of a call can be the result of an outage. */
export function isTransient(error: unknown): boolean {
  return (
    error instanceof BatonError && [Lost, Unavailable, OutcomeUnknown, BatonError].some((Class) => error.constructor === Class)
  );
}

/** Whether an error, its cause or a member of its group reports an outage. Never throws. */
export function isOutage(thrown: unknown): boolean {
  const found = new Set([thrown]);
  try {
    for (const each of found) {
      if (each instanceof Unavailable || each instanceof OutcomeUnknown) return true;
      if (each instanceof Lost && (each.code === "SUSPENDED" || each.code === "RENEWAL_FAILED")) return true;
      const { cause, errors } = Object(each) as Record<string, unknown>;
      const members: unknown[] =
        each instanceof SuppressedError ? [each.error, each.suppressed] : Array.isArray(errors) ? errors : [];
      if (found.size < WRAPPED_MAX) for (const inner of [cause, ...members]) found.add(inner);
    }
  } catch {
    // A getter of the application's error has thrown.
  }
  return false;
}

/** Returns the text that `read` takes from a thrown value, whose getters may throw. */
export function printable(read: () => unknown): string {
  try {
    const text = read();
    return typeof text === "string" ? text : inspect(text);
  } catch {
    return "(cannot be printed)";
  }
}

/** Returns the message of any thrown value. Never throws. */
export function messageOf(error: unknown): string {
  return printable(() => {
    if (error instanceof AggregateError && error.message === "") return error.errors.map(messageOf).join(", ");
    return error instanceof Error ? error.message : error;
  });
}

/** Returns the name and the message of any thrown value. Never throws. */
export function describeError(error: unknown): string {
  return printable(() => (error instanceof Error ? `${error.name}: ${messageOf(error)}` : messageOf(error)));
}
