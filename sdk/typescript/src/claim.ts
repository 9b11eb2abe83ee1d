// A worker's claim on a job, and its time limit.

import { Stopwatch } from "./clock.js";
import { Effects } from "./effects.js";
import { Lost } from "./errors.js";
import { Run } from "./run.js";
import type { Session, TrackedClaim } from "./session.js";
import { Tenure } from "./tenure.js";
import { show } from "./validate.js";
import * as wire from "./wire.js";

/** @internal A claim on a job, until its handler has returned. */
export class Claim extends Tenure<Session> implements TrackedClaim {
  override readonly isHandler = true;
  readonly id: string;
  readonly token: bigint;
  readonly effects = new Effects();
  /** Set when the handler is told to stop: on a loss, or after the grace period of a stopping worker. */
  dismissal: Lost | undefined;
  /** Called when the job is cancelled, or another client ends the claim. */
  onRemoved: (() => void) | undefined;
  readonly #run = new Run(() => this.#ended());
  #timeLimit: { age: Stopwatch; ms: number; slack: number; error: () => Lost } | undefined;

  constructor(
    session: Session,
    readonly queue: string,
    job: wire.Job,
  ) {
    super(session);
    this.id = job.id ?? "";
    this.token = wire.int64(job.fencing_token);
    session.addClaim(this);
  }

  get description(): string {
    return `job ${this.id} of queue ${show(this.queue)}`;
  }

  /** Aborts with the dismissal, or when the attempt is over. */
  get signal(): AbortSignal {
    return this.#run.signal;
  }

  /** The fields that identify the claim in a request. */
  get address(): object {
    return { queue: this.queue, id: this.id, fencing_token: this.token };
  }

  /** Time until the limit, which is negative afterwards. */
  get untilLimit(): number {
    return this.#timeLimit ? this.#timeLimit.ms - this.#timeLimit.age.elapsed() : Infinity;
  }

  /** Sets the time limit. A check loses the claim only `slack` later, which leaves time to ask whether the limit was extended. */
  setLimit(ms: number, slack: number, error: () => Lost): void {
    this.#timeLimit = { age: new Stopwatch(), ms, slack, error };
  }

  loss(): Lost | undefined {
    return this.refresh() ?? (this.isEnded ? this.#ended() : undefined);
  }

  /** Returns the effects for a change. Throws `Lost` once they can no longer be sent. */
  amend(): Effects {
    if (this.isEnded) throw this.refresh() ?? this.#ended();
    return this.effects;
  }

  /** Asks the handler to give up. The claim stays valid, so the handler may still finish the job. */
  dismiss(error: Lost): void {
    this.dismissal ??= error;
    if (error.code === "JOB_REMOVED") this.onRemoved?.();
    this.#run.stop(error);
  }

  /** Records that the attempt is over, and returns the loss if there was one. */
  finish(): Lost | undefined {
    this.#timeLimit = undefined;
    this.end();
    this.#run.end();
    return this.refresh();
  }

  protected override remaining(): number {
    return Math.min(super.remaining(), this.untilLimit);
  }

  protected override checkDeadline(): void {
    super.checkDeadline();
    if (this.#timeLimit && this.untilLimit + this.#timeLimit.slack <= 0) this.lose(this.#timeLimit.error());
  }

  #ended(): Lost {
    return new Lost("CLAIM_ENDED", `the handler of job ${this.id} has returned`);
  }
}
