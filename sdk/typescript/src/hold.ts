// A hold as the application sees it, and the scope of a callback that runs under one.

import { acquire } from "./acquire.js";
import { WAIT_RULES, type Core, type WaitOptions } from "./core.js";
import { ALLOWANCE } from "./deadline.js";
import { runEffect } from "./effect.js";
import { Invalid, Lost } from "./errors.js";
import { describe, Grant, type Resource } from "./grant.js";
import { keyField, putFields } from "./kv.js";
import type { Run } from "./run.js";
import { enclosing, Tenure } from "./tenure.js";
import * as validate from "./validate.js";
import type { Value } from "./values.js";
import { int64, type Response } from "./wire.js";

/** Options of a request for a lock, permits or a leadership. */
export interface HoldOptions extends WaitOptions {
  /**
   * Time in milliseconds after the grant at which the hold is lost with the code `TIME_LIMIT`. One stop margin later, the client releases
   * the hold **even if its work still runs**. Nested holds only get the loss signal. Default: unlimited.
   */
  maxHold?: number | undefined;
  /**
   * Makes the release return at once, and report only a loss that the client already knows of. The
   * release travels with the client's next acquisition, or alone after 1 ms, so a busy caller needs
   * one round trip per lock. Close the client before the process exits, or the hold may last until
   * its session expires. Default: false.
   */
  backgroundRelease?: boolean | undefined;
}

/** @internal */
export const HOLD_RULES = { ...WAIT_RULES, maxHold: validate.millis(1), backgroundRelease: validate.flag };

/** One operation of a fenced write. */
export type Write = { put: string; value: Value } | { delete: string };

type FencedResponse = Response & { responses?: { response_range?: { kvs?: { create_revision?: string }[] } }[] };

/**
 * An acquired lock, leadership or set of permits. The hold of a callback ends when that callback
 * has settled.
 */
export class Hold implements AsyncDisposable {
  /** Name of the lock, election or semaphore. */
  readonly name: string;
  /** Fencing token: greater than that of every earlier exclusive holder. */
  readonly token: bigint;
  /** Aborts when another client asks for a release, with that client's reason. The request is advisory. */
  readonly releaseRequested: AbortSignal;
  readonly #core: Core;
  readonly #grant: Grant;
  readonly #run: Run;

  /** @internal */
  constructor(core: Core, grant: Grant) {
    this.#core = core;
    this.#grant = grant;
    this.#run = grant.run;
    this.name = grant.resource.name;
    this.token = grant.token;
    this.releaseRequested = grant.releaseRequested.signal;
  }

  /**
   * Aborts with `Lost` when work under the hold must stop: at a loss, a suspension, a release or
   * the end of the callback, and when `Client.close` finds the hold unreleased. `resume` replaces
   * it.
   */
  get signal(): AbortSignal {
    return this.#run.signal;
  }

  /**
   * Milliseconds until `signal` aborts unless a renewal succeeds, or 0 after a loss or a release. `maxHold` caps it, and so do the limits
   * of the enclosing holds and jobs.
   */
  get timeLeft(): number {
    return this.#run.isEnded ? 0 : this.#grant.timeLeft;
  }

  /** Throws `Lost` unless the hold is still safe. Reads the clock, so it also fails right after the event loop was blocked. */
  check(): void {
    this.#grant.check();
    this.#run.check();
  }

  /**
   * Waits for the verdict on a hold that `sessionGrace` has suspended. If the cluster confirms the
   * hold, it is valid again with the same token, and the result is its new `signal`. The earlier
   * signal stays aborted, and nested work stays lost. Rejects with `Lost` if the hold has ended, the
   * grace period has passed or the client is closing. A valid hold returns its signal at once.
   */
  async resume(): Promise<AbortSignal> {
    if (!this.#run.isEnded) await this.#grant.resume(this.#core);
    this.check();
    return this.signal;
  }

  /**
   * Calls `write`, which writes to the external resource `name`, and returns its result. If `BATON_CHAOS_EVENTS` is set, also reports
   * the write to `baton-chaos app`. Neither checks the hold nor fences the write.
   *
   * `write` returns `false` if the resource rejected the token or deduplicated the write. Any other result counts as applied, and an
   * exception as an unknown outcome.
   */
  effect<Result>(name: string, write: () => Result | PromiseLike<Result>): Promise<Result> {
    const key = Buffer.from(this.#grant.key, "base64").toString();
    return runEffect(this.#core.settings, { effect: name, token: this.token, key }, write);
  }

  /** Sets a key if the hold still exists, and otherwise rejects with `Lost`. Returns the revision of the write. */
  put(key: string, value: Value): Promise<bigint> {
    return this.write([{ put: key, value }]);
  }

  /** Deletes a key if the hold still exists, and otherwise rejects with `Lost`. Returns the revision of the write. */
  delete(key: string): Promise<bigint> {
    return this.write([{ delete: key }]);
  }

  /**
   * Applies several writes atomically if the hold and this client's enclosing holds still exist, and otherwise rejects with `Lost`.
   * Returns their revision.
   */
  async write(writes: readonly Write[]): Promise<bigint> {
    validate.listOf(validate.rule("{ put, value } or { delete }", validate.isObject))(writes, "writes");
    const success = writes.map((write) => this.#operation(write));
    // A refusal is retried only if an enclosing hold was released normally during the write.
    for (;;) {
      this.check();
      const outer = this.#grant.enclosing.filter((tenure) => tenure instanceof Grant);
      const fences = [this.#grant, ...outer.filter((grant) => grant.session === this.#grant.session && !grant.isEnded)];
      const compare = fences.map(({ key, token }) => ({ key, target: "CREATE", create_revision: token }));
      const failure = fences.length > 1 ? fences.map(({ key }) => ({ request_range: { key, keys_only: true } })) : undefined;
      const body = { compare, success, failure };
      const response = await this.#core.transport.write<FencedResponse>("/v3/kv/txn", body, { fencingToken: this.token });
      if (response.succeeded) return int64(response.header?.revision);
      const found = response.responses?.map((each) => int64(each.response_range?.kvs?.[0]?.create_revision));
      const missing = fences.filter((grant, index) => found?.[index] !== grant.token);
      for (const grant of missing.length > 0 ? missing : [this.#grant]) {
        grant.lose(new Lost("RELEASED", `the fenced write was refused: ${grant.description} is no longer held`));
      }
    }
  }

  /** Changes the value that other clients see for this holder, such as a leader's address. */
  async proclaim(value: string): Promise<void> {
    validate.text(value, "value");
    this.check();
    await this.#core.transport.write("/v1/proclaim", { [this.#grant.resource.kind]: this.name, fencing_token: this.token, value });
    this.#grant.value = value;
  }

  /**
   * Aborts `signal`, releases the hold, and then rejects with `Lost` if it was lost at any time or
   * is suspended. Waits for the cluster for `commandTimeout`, or for 1 s after a loss or a
   * cancellation, and then retries in the background. Does not wait with `backgroundRelease`.
   * Further calls do nothing.
   */
  async release(): Promise<void> {
    const [grant, run] = [this.#grant, this.#run];
    if (run !== grant.run) return;
    if (run.handover?.isPending) {
      // Work may react to a handover's signal with a release, which must not overtake the handover.
      run.handover.hasDeferredRelease = true;
      return;
    }
    run.isGivenUp = true;
    if (run.awaitListeners) {
      run.end();
      await run.awaitListeners();
    }
    const isCancelled = grant.wasLost || grant.cancellation?.aborted;
    const timeout = isCancelled ? ALLOWANCE : this.#core.settings.commandTimeout;
    const loss = await grant.release(grant.releasesInBackground ? 0 : timeout);
    if (loss) throw loss;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  #operation(write: Write): object {
    if ("delete" in write) {
      validate.options(write, { delete: validate.nonEmpty });
      return { request_delete_range: keyField(write.delete) };
    }
    validate.options(write, { put: validate.nonEmpty, value: validate.content });
    const fields = putFields(write.put, write.value);
    const {
      kind,
      fields: { also = [] },
    } = this.#grant.resource;
    const name = [this.name, ...also].find((each) => write.put.startsWith(`${each}/`));
    if (kind !== "semaphore" && name !== undefined) {
      const resource = describe({ kind, name });
      throw new Invalid(
        `invalid key ${validate.show(write.put)}: it would block the wait queue of ${resource}; use another prefix`,
      );
    }
    return { request_put: fields };
  }
}

/** @internal Acquires a lock, permits or one term. A `nested` request is for a callback, and depends on the work around the caller. */
export async function acquireHold(
  core: Core,
  resource: Resource,
  options: HoldOptions,
  form: Form,
  began?: number,
): Promise<Grant> {
  const callers = enclosing();
  const outer = form === "nested" ? callers : [];
  const signals = [options.signal, ...Tenure.lossSignals(outer), core.isRunning(callers) ? core.runsOver : core.closing];
  const grant = await acquire(core, resource, {
    timeout: options.timeout ?? Infinity,
    began,
    signals,
    enclosing: outer,
    maxHold: options.maxHold,
    backgroundRelease: options.backgroundRelease,
  });
  grant.cancellation = options.signal;
  return grant;
}

/** @internal */
export type Form = "nested" | "bare";

/** @internal Runs `callback` under a hold, and releases the hold once the callback has settled. */
export function runUnder<H extends Hold, T>(
  core: Core,
  grant: Grant,
  hold: H,
  callback: (hold: H) => T | PromiseLike<T>,
): Promise<T> {
  grant.dependOn(enclosing());
  return core.perform(grant, async () => {
    let result: T;
    try {
      if (grant.run.reason) throw grant.run.reason;
      result = await callback(hold);
    } catch (error) {
      grant.failure = { error };
      await hold.release().catch(() => undefined);
      throw error;
    }
    await hold.release();
    return result;
  });
}
