// The retries of background work after an error that is not an outage.

import { now } from "./clock.js";
import type { Core } from "./core.js";
import { BatonError, describeError } from "./errors.js";

const FIRST_DELAY = 400;
const DELAY_MAX = 5000;
/** Time without a failure after which the delay starts over. */
const STABLE_AFTER = 60_000;

/**
 * Paces the retries of one candidate, worker or registration, and reports its error to `health`.
 */
export class Retries {
  #error: BatonError | undefined;
  #delay = FIRST_DELAY;
  #failedAt = -Infinity;
  readonly #check = (): BatonError | undefined => this.#error;

  constructor(
    private readonly core: Core,
    private readonly name: string,
  ) {}

  get isFailing(): boolean {
    return this.#error !== undefined;
  }

  /** Time to wait after the latest failure. */
  get delay(): number {
    return this.#delay * (0.5 + Math.random() / 2);
  }

  fail(cause: unknown): void {
    this.#error =
      cause instanceof BatonError ? cause : new BatonError(`${this.name} has failed: ${describeError(cause)}`, { cause });
    this.core.healthChecks.add(this.#check);
    this.#delay = now() - this.#failedAt < STABLE_AFTER ? Math.min(2 * this.#delay, DELAY_MAX) : FIRST_DELAY;
    this.#failedAt = now();
  }

  /** Withdraws the error, because a retry has succeeded or the work has ended. */
  clear(): void {
    this.#error = undefined;
    this.core.healthChecks.delete(this.#check);
  }
}
