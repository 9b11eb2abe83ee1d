// A campaign in the background.

import { AsyncLocalStorage } from "node:async_hooks";

import { foreground, race, sleep, TIMED_OUT } from "./async.js";
import { now } from "./clock.js";
import { WAIT_RULES, type Core, type WaitOptions } from "./core.js";
import { ALLOWANCE } from "./deadline.js";
import { Busy, Closed, messageOf, type Lost } from "./errors.js";
import { describe, type Grant } from "./grant.js";
import type { Leadership, RunOptions } from "./leadership.js";
import { outsideInnermost } from "./tenure.js";
import * as validate from "./validate.js";

/** A refused handover restores a term without an election, so a waiter polls during a handover. */
const HANDOVER_POLL_INTERVAL = 25;

/** The term whose listener call started the caller. */
const announced = new AsyncLocalStorage<Grant>();

export interface CandidateOptions extends RunOptions {
  /**
   * Called when a term begins or ends. An error that it throws is logged. The candidate releases a term only after the call for its end
   * has settled, and `Client.close` waits for that call up to the close timeout. Called from the listener or from work that it started,
   * `resign` and both `close` methods resolve at once. A suspension ends a term, and the next one can have the same token.
   */
  onChange?: ((isLeader: boolean) => unknown) | undefined;
}

/** @internal Calls `serve` for each term, until `stop` aborts. */
export type Campaign = (serve: (leadership: Leadership, grant: Grant) => Promise<void>, stop: AbortSignal) => Promise<unknown>;

/** A campaign that continues after each term until it is closed. It keeps the process alive. */
export class Candidate implements AsyncDisposable {
  readonly #core: Core;
  readonly #election: string;
  readonly #notify: (isLeader: boolean, grant: Grant) => Promise<void>;
  readonly #stopping = new AbortController();
  /** Aborts with the error that ended the campaign. */
  readonly #ended = new AbortController();
  readonly #done: Promise<void>;
  #term: { leadership: Leadership; grant: Grant } | undefined;
  /** The current or last term, which may be suspended. */
  #latest: { grant: Grant; resign: () => Promise<void> } | undefined;
  #elected: PromiseWithResolvers<void> = Promise.withResolvers();

  /** @internal */
  constructor(core: Core, election: string, campaign: Campaign, onChange: CandidateOptions["onChange"]) {
    const [{ warn }, description] = [core.settings, describe({ kind: "election", name: election })];
    this.#core = core;
    this.#election = election;
    this.#notify = async (isLeader, grant) => {
      try {
        // The listener's work is not nested in the term.
        await announced.run(grant, () => outsideInnermost(() => onChange?.(isLeader)));
      } catch (error) {
        warn(`${description}: onChange failed: ${messageOf(error)}`);
      }
    };
    this.#done = campaign((leadership, grant) => this.#serve(leadership, grant), this.#stopping.signal).then(
      () => this.#ended.abort(new Closed("the candidate is closed")),
      (error: unknown) => {
        warn(`${description}: the candidate has stopped: ${messageOf(error)}`);
        this.#ended.abort(error);
      },
    );
  }

  /** The current term, or null while the candidate does not lead. Reads the clock. */
  get leadership(): Leadership | null {
    const term = this.#term;
    return term && !term.grant.loss() ? term.leadership : null;
  }

  /** Whether the candidate leads. Reads the clock and does no IO. */
  get isLeader(): boolean {
    return this.leadership !== null;
  }

  /**
   * Returns the current or next term. Rejects with the error that ended the campaign, or after the
   * timeout: with `Busy`, or with `Unavailable` if the cluster does not respond within 1 s.
   */
  async waitForLeadership(options: WaitOptions = {}): Promise<Leadership> {
    validate.options(options, WAIT_RULES);
    const { signal, timeout = Infinity } = options;
    const deadline = now() + timeout;
    for (let hasResponded = false; ;) {
      const { leadership } = this;
      if (leadership) return leadership;
      if (hasResponded) throw new Busy(`${describe({ kind: "election", name: this.#election })} is busy after ${timeout} ms`);
      const wait = Math.min(deadline - now(), this.#term ? HANDOVER_POLL_INTERVAL : Infinity);
      const outcome = await foreground(race(this.#elected.promise, [signal, this.#ended.signal], wait));
      if (outcome !== TIMED_OUT || now() < deadline) continue;
      // Only the cluster can tell another leader from an outage.
      await this.#core.transport.call("/v1/line", { election: this.#election }, { timeout: ALLOWANCE, signals: [signal] });
      hasResponded = true;
    }
  }

  /** Ends the current or suspended term, if any. The candidate then campaigns again. */
  async resign(): Promise<void> {
    const resigned = this.#latest?.resign();
    if (!this.#isInListener()) await resigned;
  }

  /** Resigns and stops campaigning. Idempotent. */
  close(): Promise<void> {
    this.#stopping.abort();
    return this.#isInListener() ? Promise.resolve() : this.#done;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Whether the end of the term may be waiting for the caller. */
  #isInListener(): boolean {
    return this.#latest?.grant.isRunning === true && announced.getStore() === this.#latest.grant;
  }

  async #serve(leadership: Leadership, grant: Grant): Promise<void> {
    const [ended, resigning] = [new AbortController(), new AbortController()];
    const resign = async (): Promise<void> => {
      resigning.abort();
      grant.forgoResumption();
      await sleep(Infinity, [ended.signal]);
      await leadership.resign().catch(() => undefined);
    };
    grant.onRelease = () => ended.abort();
    this.#latest = { grant, resign };
    for (; ; await leadership.resume()) {
      const { signal } = leadership;
      this.#term = { leadership, grant };
      this.#elected.resolve();
      this.#elected = Promise.withResolvers();
      void this.#notify(true, grant);
      await sleep(Infinity, [signal, ended.signal, resigning.signal]);
      this.#term = undefined;
      await this.#notify(false, grant);
      // The server may still count the term as held, and the leader's work needs the margin to stop.
      const code = grant.loss()?.code;
      if (code === "RENEWAL_FAILED" || code === "SUSPENDED" || code === "TIME_LIMIT") {
        await sleep(grant.session.stopMargin, [ended.signal]);
      }
      if (resigning.signal.aborted || (signal.reason as Lost | undefined)?.code !== "SUSPENDED") return;
    }
  }
}
