import { Campaign } from "./campaign.js";
import { Candidate, type CandidateOptions } from "./candidate.js";
import type { Core, SignalOptions } from "./core.js";
import type { Resource } from "./grant.js";
import { acquireHold, HOLD_RULES, runUnder } from "./hold.js";
import { askToRelease, status, type LockStatus } from "./inspection.js";
import { Leadership, readLeader, toLeader, type CampaignOptions, type Leader, type RunOptions } from "./leadership.js";
import * as validate from "./validate.js";
import { Feed, type View } from "./view.js";
import type { Place } from "./wire.js";

const RUN_RULES = {
  signal: HOLD_RULES.signal,
  maxHold: HOLD_RULES.maxHold,
  backgroundRelease: HOLD_RULES.backgroundRelease,
  priority: validate.priority,
};

/** @inline */
type Callback<T> = (leadership: Leadership) => T | PromiseLike<T>;

/** A leader election. Candidates lead in order of priority, and then in FIFO order. */
export class Election {
  readonly name: string;
  readonly #core: Core;

  /** @internal */
  constructor(core: Core, name: string) {
    validate.nonEmpty(name, "election name");
    this.name = name;
    this.#core = core;
  }

  /** Waits to become the leader for one term, for `await using` or an explicit `resign`. */
  campaign(value: string, options?: CampaignOptions): Promise<Leadership>;
  /** Runs `callback` as the leader, and then resigns. Rejects with `Lost` if the leadership was lost meanwhile. */
  campaign<T>(value: string, callback: Callback<T>): Promise<T>;
  campaign<T>(value: string, options: CampaignOptions, callback: Callback<T>): Promise<T>;
  async campaign<T>(value: string, second: CampaignOptions | Callback<T> = {}, third?: Callback<T>): Promise<Leadership | T> {
    const [options, callback] = typeof second === "function" ? [{}, second] : [second, third];
    validate.text(value, "value");
    validate.options<CampaignOptions>(options, { ...HOLD_RULES, ...RUN_RULES });
    if (callback !== undefined) validate.callable(callback, "callback");
    const grant = await acquireHold(this.#core, this.#resource(value, options), options, callback ? "nested" : "bare");
    const leadership = new Leadership(this.#core, grant);
    return callback ? runUnder(this.#core, grant, leadership, callback) : leadership;
  }

  /**
   * Runs `callback` whenever this client leads, and normally settles like the callback.
   * If the callback settles after a loss or a suspension, or throws an outage error such as
   * `Unavailable`, even a wrapped one, it runs again: in the same term if `sessionGrace` is set and
   * the cluster confirms the term, and otherwise after a new campaign. Each run has its own
   * leadership, whose signal aborts when the run ends. After a failure, the term lasts for one more
   * stop margin.
   *
   * Aborting `signal` or closing the client aborts the leadership's signal, waits for the callback,
   * resigns and resolves with undefined. Rejects with `Lost` if an enclosing hold is lost.
   */
  async run<T>(value: string, callback: Callback<T>, options: RunOptions = {}): Promise<T | undefined> {
    validate.text(value, "value");
    validate.callable(callback, "callback");
    validate.options(options, RUN_RULES);
    this.#core.closing.throwIfAborted();
    return new Campaign(this.#core, this.#resource(value, options), options).lead((leadership) => callback(leadership));
  }

  /**
   * Starts a background candidate, which campaigns again after each loss, resignation, handover and
   * error.
   */
  candidate(value: string, options: CandidateOptions = {}): Candidate {
    validate.text(value, "value");
    validate.options(options, { ...RUN_RULES, onChange: validate.callable });
    this.#core.closing.throwIfAborted();
    return new Candidate(this.#core, this.#resource(value, options), options);
  }

  /** Returns the leader as the holder, and the other candidates in order of succession. */
  status(): Promise<LockStatus> {
    return status(this.#core, "election", this.name);
  }

  /** Aborts `releaseRequested` for the leader. Returns 1, or 0 if there is no leader. */
  askToRelease(reason = ""): Promise<number> {
    return askToRelease(this.#core, "election", this.name, reason);
  }

  /** Returns the current leader, or null if there is none. */
  async leader(): Promise<Leader | null> {
    return toLeader(await readLeader(this.#core, this.name));
  }

  /**
   * Yields the leader, or null while there is none: at once and after changes. May skip leaders. Goes back only after a cluster reset
   * or restore.
   */
  observe(options: SignalOptions = {}): View<Leader | null> {
    return new Feed(this.#core, `observer of election ${validate.show(this.name)}`, "/v1/election/observe", {
      election: this.name,
    }).view(options, leaders);
  }

  #resource(value: string, { priority }: RunOptions): Resource {
    return { kind: "election", name: this.name, fields: { value, priority } };
  }
}

async function* leaders(responses: AsyncIterable<{ leader?: Place; revision?: string }>): AsyncGenerator<Leader | null, void> {
  let last: Leader | null | undefined;
  for await (const response of responses) {
    const leader = toLeader(response.leader);
    if (last !== undefined && leader?.token === last?.token && leader?.value === last?.value) continue;
    last = leader;
    yield leader && { ...leader };
  }
}
