// A term as the leader, the options of a campaign for it, and the leader as other clients see it.

import type { Core } from "./core.js";
import type { Grant } from "./grant.js";
import { Hold, type HoldOptions } from "./hold.js";
import type { Participant } from "./inspection.js";
import * as validate from "./validate.js";
import { int64, type Place } from "./wire.js";

const HANDOVER_PATH = "/v1/hand-over";

/** The leader of an election. */
export interface Leader {
  /** The value that the leader proclaims. */
  value: string;
  /** A later leader has a higher token. */
  token: bigint;
  /** Label of the leader's session. */
  label: string;
}

/** Options of a campaign for one term. */
export interface CampaignOptions extends HoldOptions {
  /** From 0 (elected first) to 65535. Candidates without a priority are elected before all others. */
  priority?: number | undefined;
}

/** Options of a candidate that campaigns repeatedly. `signal` stops it, and `maxHold` limits each term. */
export type RunOptions = Omit<CampaignOptions, "timeout">;

/** One term as the leader. */
export class Leadership extends Hold {
  readonly #core: Core;
  readonly #grant: Grant;

  /** @internal */
  constructor(core: Core, grant: Grant) {
    super(core, grant);
    this.#core = core;
    this.#grant = grant;
  }

  /**
   * Transfers the leadership to a waiter that has a priority, given by `Election.status` or by its
   * value. Success releases the hold. After `OutcomeUnknown`, the hold is lost.
   *
   * A background candidate's term first aborts `signal` and waits for `onChange`, as `release` does.
   * After a refusal such as `Conflict`, the candidate leads again with the same token and a new handle.
   *
   * With any other term, stop the leader's work first. After `Conflict`, the caller still leads,
   * unless `check` throws.
   */
  async handOver(to: Participant | string): Promise<void> {
    const isParticipant = validate.isObject(to) && typeof to.session === "bigint";
    if (!isParticipant)
      validate.rule("a candidate's value, or a waiter from status()", (value) => typeof value === "string")(to, "successor");
    const successor = typeof to === "string" ? { value: to } : { session: to.session };
    this.check();
    const body = { election: this.name, ...successor };
    const { awaitListeners } = this.#grant.run;
    if (awaitListeners) await this.#stopAndHandOver(body, awaitListeners);
    else await this.#grant.surrender(this.#core, HANDOVER_PATH, body);
    await this.release();
  }

  /** The candidate's loop keeps the term until this handover has settled. */
  async #stopAndHandOver(body: object, awaitListeners: () => Promise<unknown>): Promise<void> {
    const { run } = this.#grant;
    const settled: PromiseWithResolvers<void> = Promise.withResolvers();
    run.handover = { settled: settled.promise, isPending: true, hasDeferredRelease: false };
    run.isGivenUp = true;
    try {
      await this.#grant.surrender(this.#core, HANDOVER_PATH, body, () => {
        run.end();
        return awaitListeners();
      });
      // The successor leads, so the release has no reason to wait again.
      run.awaitListeners = undefined;
    } finally {
      run.handover.isPending = false;
      settled.resolve();
    }
  }

  /** Gives up the leadership. Same as `release`. */
  resign(): Promise<void> {
    return this.release();
  }
}

/** @internal */
export async function readLeader({ transport }: Core, election: string): Promise<Place | undefined> {
  const { places } = await transport.call<{ places?: Place[] }>("/v1/line", { election });
  return places?.find((place) => place.holds && !place.foreign_key);
}

/** @internal */
export function toLeader(place: Place | undefined): Leader | null {
  return place ? { value: place.value ?? "", token: int64(place.fencing_token), label: place.label ?? "" } : null;
}
