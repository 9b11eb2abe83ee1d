// The loop that `Election.run` and background candidates share.

import { acquire } from "./acquire.js";
import { isAborted, onAbort, race, sleep, type Signals } from "./async.js";
import { now } from "./clock.js";
import type { Core } from "./core.js";
import { isOutage, Lost, messageOf, Unavailable } from "./errors.js";
import { describe, type Grant, type Resource } from "./grant.js";
import { Leadership, type RunOptions } from "./leadership.js";
import { Retries } from "./retries.js";
import { RETRY_PAUSE } from "./session.js";
import { enclosing, Tenure } from "./tenure.js";

/** After these losses, the server may still count the term as held. */
const LOCAL_LOSSES: unknown[] = ["RENEWAL_FAILED", "SUSPENDED", "TIME_LIMIT"];

/**
 * Returns the wait after an outage error or a refused handover. A callback may fail again at once,
 * such as on another cluster.
 */
const outagePause = (): number => 200 * (1 + Math.random());

type Callback<T> = (term: Leadership, grant: Grant) => T | PromiseLike<T>;

/**
 * The outcome of a run. It has failed if it threw while its hold was neither lost, suspended nor
 * told to stop. It was released if it stopped at the signal of a release or a handover.
 */
type Ending<T> = { kind: "returned"; result: T } | { kind: "failed" | "interrupted" | "released"; error: unknown };

/** Classifies a run that has thrown `error`. */
function classify(grant: Grant, error: unknown): "failed" | "interrupted" | "released" {
  if (grant.phase() === "suspended" || grant.wasLost) return "interrupted";
  const isStop = error instanceof Lost || (error instanceof Error && (error.name === "AbortError" || error.cause instanceof Lost));
  return grant.run.isGivenUp && isStop ? "released" : "failed";
}

/** Wins terms, and decides what follows each run of the leader's callback. */
export class Campaign {
  readonly #core: Core;
  readonly #options: RunOptions;
  readonly #outer = enclosing();
  readonly #stopSignals: Signals;
  /** Also includes the loss of an enclosing hold. */
  readonly #signals: Signals;
  /** Only a background campaign retries after any error. */
  readonly #retries: Retries | undefined;
  readonly #dismissal = new Lost("RELEASED", "the candidate is resigning");
  #refused = new AbortController();
  /** The current or last term. `served` resolves after its release. */
  #term: { grant: Grant; served: Promise<unknown> } | undefined;

  /** With `until`, the campaign is in the background, and no callback ends it. */
  constructor(
    core: Core,
    private readonly resource: Resource,
    options: RunOptions,
    until?: AbortSignal,
  ) {
    this.#core = core;
    this.#options = { ...options };
    this.#stopSignals = [options.signal, core.closing, until];
    this.#signals = [...this.#stopSignals, ...Tenure.lossSignals(this.#outer)];
    this.#retries = until && new Retries(core, `the candidate in ${describe(resource)}`);
  }

  /** Aborted with the error while the cluster refuses a background campaign. */
  get refused(): AbortSignal {
    return this.#refused.signal;
  }

  /** Returns the result of the last run, or nothing if the campaign was stopped. */
  lead<T>(callback: Callback<T>): Promise<T | undefined> {
    return this.#core.track(() => this.#loop(callback).finally(() => this.#recover()));
  }

  /** Tells the current or suspended term to stop, and waits for its release. */
  async resign(): Promise<void> {
    this.#term?.grant.dismiss(this.#dismissal);
    await this.#term?.served;
  }

  async #loop<T>(callback: Callback<T>): Promise<T | undefined> {
    const outerLoss = Tenure.trackLoss(this.#outer);
    for (let grant; (grant = await this.#win());) {
      const ending = await this.#serve(grant, callback);
      const loss = grant.wasLost ? grant.loss() : undefined;
      // A stop does not hide an earlier failure.
      if (loss && !(loss === this.#dismissal && ending.kind === "failed")) {
        this.#log("the term has ended", ending.kind === "returned" ? loss : ending.error);
      } else if (ending.kind === "returned") {
        if (!this.#retries) return ending.result;
      } else if (ending.kind !== "released") {
        const delay = isOutage(ending.error) ? outagePause() : this.#retries?.delay;
        if (delay === undefined) throw ending.error;
        this.#log("the term has failed", ending.error);
        await sleep(delay, this.#signals);
      }
    }
    const loss = outerLoss();
    if (loss) throw loss;
    return undefined;
  }

  /** Campaigns through any outage. Returns nothing once the campaign is stopped. */
  async #win(): Promise<Grant | undefined> {
    const [{ maxHold, backgroundRelease }, signals] = [this.#options, this.#signals];
    const onQueued = (): void => this.#recover();
    const request = { timeout: Infinity, signals, outlastsOutage: true, maxHold, backgroundRelease, onQueued };
    while (!isAborted(signals)) {
      try {
        return await acquire(this.#core, this.resource, request);
      } catch (error) {
        if (isAborted(signals)) break;
        const delay = error instanceof Lost || error instanceof Unavailable ? RETRY_PAUSE : this.#refuse(error);
        this.#log("cannot campaign, retrying", error);
        await sleep(delay, signals);
      }
    }
    return undefined;
  }

  /** Returns the retry delay after the cluster's refusal, or throws it in the foreground. */
  #refuse(error: unknown): number {
    if (!this.#retries) throw error;
    this.#retries.fail(error);
    // The first abort ends the waits for leadership, and the second reports the latest error to
    // later ones.
    this.#refused.abort(error);
    (this.#refused = new AbortController()).abort(error);
    return this.#retries.delay;
  }

  #recover(): void {
    this.#retries?.clear();
    if (this.refused.aborted) this.#refused = new AbortController();
  }

  /** Serves one term, which a stop of the campaign dismisses. */
  async #serve<T>(grant: Grant, callback: Callback<T>): Promise<Ending<T>> {
    const served: PromiseWithResolvers<void> = Promise.withResolvers();
    this.#term = { grant, served: served.promise };
    grant.dependOn(enclosing());
    const unsubscribe = onAbort(this.#stopSignals, () => grant.dismiss(this.#dismissal));
    try {
      return await this.#core.perform(grant, () => this.#repeat(grant, callback));
    } finally {
      unsubscribe();
      served.resolve();
    }
  }

  /** Runs the callback for as long as the term outlasts outages and refused handovers, and then releases the term. */
  async #repeat<T>(grant: Grant, callback: Callback<T>): Promise<Ending<T>> {
    for (;;) {
      const term = new Leadership(this.#core, grant);
      let ending: Ending<T>;
      try {
        if (grant.run.reason) throw grant.run.reason;
        ending = { kind: "returned", result: await callback(term, grant) };
      } catch (error) {
        ending = { kind: classify(grant, error), error };
      }
      if (!(await this.#endRun(grant, ending))) {
        if (ending.kind !== "returned" && ending.kind !== "released") grant.failure = ending;
        await term.release().catch(() => undefined);
        return ending;
      }
      grant.beginRun();
      this.#recover();
    }
  }

  /**
   * Ends the handle of a run, and gives its work time to stop. Returns whether the term is
   * confirmed for another run.
   */
  async #endRun(grant: Grant, ending: Ending<unknown>): Promise<boolean> {
    const { handover } = grant.run;
    if (handover) await handover.settled;
    if (handover?.hasDeferredRelease) return false;
    const [{ run, session }, phase, loss] = [grant, grant.phase(), Tenure.lossOf([grant])];
    run.end();
    const hasFailed = ending.kind === "failed";
    if (hasFailed) this.#retries?.fail(ending.error);
    const wasRefused = handover !== undefined && !grant.loss();
    const isInDoubt = phase === "held" && (hasFailed ? session.grace > 0 && isOutage(ending.error) : wasRefused);
    const margin = hasFailed || LOCAL_LOSSES.includes(loss?.code) ? run.signalledAt + session.stopMargin - now() : 0;
    const wait = Math.max(margin, isInDoubt ? outagePause() : 0);
    if (wait > 0) await race(grant.whenReleased(), [this.#core.transport.closed], wait).catch(() => undefined);
    if (!isInDoubt && phase !== "suspended") return false;
    if (ending.kind !== "returned" && ending.kind !== "released") this.#log("confirming the term", ending.error);
    if (grant.phase() === "held") await grant.confirm(this.#core);
    await grant.resume(this.#core).catch(() => undefined);
    return grant.phase() === "held";
  }

  #log(problem: string, error: unknown): void {
    // Node.js wraps the reason of a signal in an AbortError.
    if (error === this.#dismissal || (error instanceof Error && error.cause === this.#dismissal)) return;
    this.#core.settings.warn(`${describe(this.resource)}: ${problem}: ${messageOf(error)}`);
  }
}
