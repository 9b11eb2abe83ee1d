// Observers of a client, for metrics and tracing.

import { messageOf } from "./errors.js";

/**
 * `at_risk` means that half of the session's safe time has passed without a renewal, and `suspended`
 * that its deadline has passed, but not `sessionGrace`. `lost` lasts until a new session opens.
 */
export type SessionState = "idle" | "connected" | "at_risk" | "suspended" | "lost" | "closed";

/** An operation that is starting. */
export interface Operation {
  /** `acquire` includes the wait, `hold` lasts until the release or the loss, and `job` includes the acknowledgement. */
  readonly kind: "acquire" | "hold" | "job";
  readonly resource: "lock" | "semaphore" | "election" | "queue";
  /** Name of the resource, or the first name of a multi-lock. */
  readonly name: string;
  /** Fencing token of a hold or job. */
  readonly token?: bigint;
  readonly jobId?: string;
}

/** `cancelled` means that a waiter was aborted, or that the candidate, worker or client was stopped. Only a job is `postponed`. */
export type Outcome = "ok" | "busy" | "lost" | "cancelled" | "error" | "postponed";

/** Receives the outcome of an operation, exactly once. */
export type Completion = (outcome: Outcome, error?: unknown) => void;

/** An observer of a client. An error that it throws is logged and has no other effect. */
export interface Hook {
  /** Receives each change of the session's state, like a listener of `Client.onState`. */
  onState?(state: SessionState): unknown;
  /** Runs in the async context of the caller that acquires the resource. */
  start?(operation: Operation): Completion | undefined;
}

type Warn = (message: string) => void;

/** @internal Calls the application's code at once, and logs its exception or rejection. */
export function shielded(warn: Warn, what: string, callback: () => unknown): void {
  Promise.try(callback).catch((error: unknown) => warn(`${what} failed: ${messageOf(error)}`));
}

/** @internal Tells the hooks of an operation. Only the first call of the result counts. */
export function observe({ hooks, warn }: { hooks: readonly Hook[]; warn: Warn }, operation: Operation): Completion {
  const completions: Completion[] = [];
  for (const hook of hooks) {
    shielded(warn, "a hook", () => {
      const completion = hook.start?.(operation);
      if (typeof completion === "function") completions.push(completion);
      return completion;
    });
  }
  return (outcome, error) => {
    for (const complete of completions.splice(0)) shielded(warn, "a hook", () => complete(outcome, error));
  };
}
