// Coalesces the progress reports of a running job.

import { sleep } from "./async.js";
import type { Claim } from "./claim.js";
import { Unavailable } from "./errors.js";
import type { Transport } from "./transport.js";
import { displayText } from "./wire.js";

/** Minimum time between two writes. */
const INTERVAL = 1000;

/** The progress of a running job. */
export interface JobProgress {
  /** From 0 to 100. */
  percent: number;
  message: string;
}

/** @internal */
export class ProgressReporter {
  /** The latest value, until it is being sent. */
  #pending: JobProgress | undefined;
  #isSending = false;

  constructor(
    private readonly transport: Transport,
    private readonly claim: Claim,
  ) {}

  /** Accepts any arguments, because a report must not fail its handler. */
  report(percent: unknown, message: unknown): void {
    this.#pending = {
      percent: typeof percent === "number" ? Math.min(Math.max(Math.floor(percent) || 0, 0), 100) : 0,
      message: typeof message === "string" ? message : "",
    };
    if (!this.#isSending) void this.#send();
  }

  async #send(): Promise<void> {
    const signals = [this.claim.session.ended];
    this.#isSending = true;
    for (let progress; (progress = this.#pending) && !this.claim.isEnded && !this.claim.session.isLost();) {
      this.#pending = undefined;
      const body = { ...this.claim.address, progress: { ...progress, message: displayText(progress.message) } };
      try {
        await this.transport.call("/v1/queue/progress", body, { signals, isBackground: true });
      } catch (error) {
        if (error instanceof Unavailable) this.#pending ??= progress;
      }
      await sleep(INTERVAL, signals);
    }
    this.#isSending = false;
  }
}
