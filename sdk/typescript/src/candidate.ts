// A campaign in the background.

import { AsyncLocalStorage } from "node:async_hooks";

import { foreground, onAbort, race, sleep, TIMED_OUT } from "./async.js";
import { Campaign } from "./campaign.js";
import { now } from "./clock.js";
import { WAIT_RULES, type Core, type WaitOptions } from "./core.js";
import { ALLOWANCE } from "./deadline.js";
import { Busy, Closed, messageOf } from "./errors.js";
import { describe, type Grant, type Resource } from "./grant.js";
import { readLeader, toLeader, type Leader, type Leadership, type RunOptions } from "./leadership.js";
import type { Run } from "./run.js";
import { outsideInnermost } from "./tenure.js";
import * as validate from "./validate.js";
import { int64 } from "./wire.js";

/** The call of a listener that has started the caller. */
const announced = new AsyncLocalStorage<{ grant: Grant; isPending: boolean }>();

export interface CandidateOptions extends RunOptions {
  /**
   * Called with the term when it begins, and again after its signal has aborted. Each call waits
   * until the previous one has settled, and so do the release and `Client.close`. An error at the
   * start ends the term, and one at the end is only logged. Called from the listener or from work
   * that it started, `resign` and both `close` methods resolve at once. A suspension or a refused
   * handover ends a term, and the next one can have the same token. `Client.health` reports `Busy`
   * while a call is still pending `closeTimeout` after the signal.
   */
  onChange?: ((isLeader: boolean, term: Leadership) => unknown) | undefined;
}

/**
 * A campaign that continues after each term and each error until it is closed. It keeps the process
 * alive.
 */
export class Candidate implements AsyncDisposable {
  readonly #core: Core;
  readonly #resource: Resource;
  readonly #onChange: CandidateOptions["onChange"];
  readonly #campaign: Campaign;
  readonly #stopping = new AbortController();
  /** Aborts with the error that ended the campaign. */
  readonly #ended = new AbortController();
  readonly #done: Promise<void>;
  /** The current or last term. */
  #term: { leadership: Leadership; grant: Grant; run: Run } | undefined;
  #elected: PromiseWithResolvers<void> = Promise.withResolvers();
  /** Set from the start of a term until the listener's second call has settled. */
  #isServing = false;

  /** @internal */
  constructor(core: Core, resource: Resource, options: CandidateOptions) {
    this.#core = core;
    this.#resource = resource;
    this.#onChange = options.onChange;
    this.#campaign = new Campaign(core, resource, options, this.#stopping.signal);
    this.#done = this.#campaign
      .lead((leadership, grant) => this.#serve(leadership, grant))
      .then(
        () => this.#ended.abort(new Closed("the candidate is closed")),
        (error: unknown) => {
          this.#warn("the candidate has stopped", error);
          this.#ended.abort(error);
        },
      );
  }

  /** The current term, or null while the candidate does not lead. Reads the clock. */
  get leadership(): Leadership | null {
    const term = this.#term;
    return term && !term.grant.loss() && !term.run.isEnded ? term.leadership : null;
  }

  /** Whether the candidate leads. Reads the clock and does no IO. */
  get isLeader(): boolean {
    return this.leadership !== null;
  }

  /**
   * Returns the leader, which is this candidate exactly while `isLeader` is true. Otherwise asks
   * the cluster.
   */
  async leader(): Promise<Leader | null> {
    const { sessions, settings } = this.#core;
    const place = this.isLeader ? undefined : await readLeader(this.#core, this.#resource.name);
    const grant = this.#term?.grant;
    if (grant && this.isLeader) return { value: grant.value, token: grant.token, label: settings.label };
    // The cluster knows of a term before the candidate does, and for longer.
    const leader = toLeader(place);
    const isOwnRequest = int64(place?.session) === sessions.id && leader?.value === this.#resource.fields.value;
    return isOwnRequest || leader?.token === grant?.token ? null : leader;
  }

  /**
   * Returns the current or next term. Rejects with the error that ended the campaign, or with which
   * the cluster is refusing it, such as `Denied`. After the timeout, rejects with `Busy`, or with
   * `Unavailable` if the cluster does not respond within 1 s. Neither a refusal nor a timeout ends
   * the campaign.
   */
  async waitForLeadership(options: WaitOptions = {}): Promise<Leadership> {
    validate.options(options, WAIT_RULES);
    const { signal, timeout = Infinity } = options;
    const deadline = now() + timeout;
    for (let hasResponded = false; ;) {
      const { leadership } = this;
      if (leadership) return leadership;
      if (hasResponded) throw new Busy(`${describe(this.#resource)} is busy after ${timeout} ms`);
      const signals = [signal, this.#ended.signal, this.#campaign.refused];
      if ((await foreground(race(this.#elected.promise, signals, deadline - now()))) !== TIMED_OUT) continue;
      // Only the cluster can tell another leader from an outage.
      await this.#core.transport.call("/v1/line", { election: this.#resource.name }, { timeout: ALLOWANCE, signals: [signal] });
      hasResponded = true;
    }
  }

  /**
   * Ends the current or suspended term, if any. The candidate then campaigns again. Waits for at
   * most `closeTimeout`. The release still waits for `onChange` after that.
   */
  async resign(): Promise<void> {
    const resigned = this.#campaign.resign();
    if (!this.#isInListener()) await this.#awaitStop("resign", resigned);
  }

  /** Resigns and stops campaigning. Waits as `resign` does. Idempotent. */
  close(): Promise<void> {
    this.#stopping.abort();
    return this.#isInListener() ? Promise.resolve() : this.#awaitStop("close", this.#done);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #awaitStop(method: string, stopped: Promise<void>): Promise<void> {
    const { settings } = this.#core;
    if ((await foreground(race(stopped, [], settings.closeTimeout))) === TIMED_OUT && this.#isServing) {
      settings.warn(`${describe(this.#resource)}: ${method}() timed out: the release still waits for the onChange listener`);
    }
  }

  /** Fails while the listener keeps the candidate in a term that ended more than `closeTimeout` ago. */
  #checkListener({ signalledAt }: Run): Busy | undefined {
    const { closeTimeout } = this.#core.settings;
    if (now() - signalledAt <= closeTimeout) return undefined;
    return new Busy(
      `${describe(this.#resource)}: the onChange listener has not settled ${closeTimeout} ms after the end of its term`,
    );
  }

  /** Whether the end of the term may be waiting for the caller. */
  #isInListener(): boolean {
    return this.#term?.grant.isRunning === true && announced.getStore()?.grant === this.#term.grant;
  }

  /** The leader's callback. Throws the error of the listener's first call. */
  async #serve(leadership: Leadership, grant: Grant): Promise<void> {
    const [{ run, session }, { signal }] = [grant, leadership];
    const stopped: PromiseWithResolvers<void> = Promise.withResolvers();
    // The first signal ends the run, so that the application cannot resume it.
    onAbort([signal], () => run.end());
    run.awaitListeners = async () => {
      const call = announced.getStore();
      if (call?.grant !== grant || !call.isPending) await foreground(race(stopped.promise, [], session.stopMargin));
    };
    const healthCheck = (): Busy | undefined => this.#checkListener(run);
    this.#core.healthChecks.add(healthCheck);
    this.#isServing = true;
    this.#term = { leadership, grant, run };
    this.#elected.resolve();
    this.#elected = Promise.withResolvers();
    try {
      await this.#notify(true, leadership, grant);
      await sleep(Infinity, [signal]);
    } finally {
      run.end();
      await this.#notify(false, leadership, grant).catch((error: unknown) => this.#warn("onChange failed", error));
      this.#isServing = false;
      this.#core.healthChecks.delete(healthCheck);
      stopped.resolve();
    }
  }

  async #notify(isLeader: boolean, leadership: Leadership, grant: Grant): Promise<void> {
    const [call, onChange] = [{ grant, isPending: true }, this.#onChange];
    try {
      // The listener's work is not nested in the term.
      await announced.run(call, () => outsideInnermost(() => onChange?.(isLeader, leadership)));
    } finally {
      call.isPending = false;
    }
  }

  #warn(problem: string, error: unknown): void {
    this.#core.settings.warn(`${describe(this.#resource)}: ${problem}: ${messageOf(error)}`);
  }
}
