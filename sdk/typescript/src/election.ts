import { acquire } from "./acquire.js";
import { isAborted, onAbort, sleep, type Signals } from "./async.js";
import { Candidate, type Campaign, type CandidateOptions } from "./candidate.js";
import type { Core, SignalOptions } from "./core.js";
import { isOutage, isPermanent, Lost, messageOf } from "./errors.js";
import type { Grant, Resource } from "./grant.js";
import { acquireHold, HOLD_RULES, runUnder } from "./hold.js";
import { askToRelease, status, type LockStatus } from "./inspection.js";
import { Leadership, type CampaignOptions, type RunOptions } from "./leadership.js";
import { RETRY_PAUSE } from "./session.js";
import { enclosing, Tenure } from "./tenure.js";
import * as validate from "./validate.js";
import { Feed, type View } from "./view.js";
import { int64, type Place } from "./wire.js";

const RUN_RULES = {
  signal: HOLD_RULES.signal,
  maxHold: HOLD_RULES.maxHold,
  backgroundRelease: HOLD_RULES.backgroundRelease,
  priority: validate.priority,
};

/** Waits after an outage error. A callback may fail again at once, such as on another cluster. */
const pause = (signals: Signals): Promise<void> => sleep(200 * (1 + Math.random()), signals);

/** The leader of an election. */
export interface Leader {
  /** The value that the leader proclaims. */
  value: string;
  /** A later leader has a higher token. */
  token: bigint;
  /** Label of the leader's session. */
  label: string;
}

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
   * the cluster confirms the term, and otherwise after a new campaign.
   *
   * Aborting `signal` or closing the client aborts the leadership's signal, waits for the callback,
   * resigns and resolves with undefined. Rejects with `Lost` if an enclosing hold is lost.
   */
  async run<T>(value: string, callback: Callback<T>, options: RunOptions = {}): Promise<T | undefined> {
    validate.text(value, "value");
    validate.callable(callback, "callback");
    validate.options(options, RUN_RULES);
    this.#core.closing.throwIfAborted();
    return this.#core.track(() => this.#run(value, (leadership) => callback(leadership), options));
  }

  /** Starts a background candidate, which campaigns again after each loss, resignation and handover. */
  candidate(value: string, options: CandidateOptions = {}): Candidate {
    validate.text(value, "value");
    validate.options(options, { ...RUN_RULES, onChange: validate.callable });
    this.#core.closing.throwIfAborted();
    const campaign: Campaign = (serve, stop) => this.#core.track(() => this.#run(value, serve, { ...options }, stop));
    return new Candidate(this.#core, this.name, campaign, options.onChange);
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
    const { places } = await this.#core.transport.call<{ places?: Place[] }>("/v1/line", { election: this.name });
    return toLeader(places?.find((place) => place.holds && !place.foreign_key));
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

  /** With `until`, campaigns again even after a term that ended normally. */
  async #run<T>(
    value: string,
    lead: (leadership: Leadership, grant: Grant) => T | PromiseLike<T>,
    options: RunOptions,
    until?: AbortSignal,
  ): Promise<T | undefined> {
    const { maxHold, backgroundRelease } = options;
    const stopSignals = [options.signal, this.#core.closing, until];
    const outer = enclosing();
    const signals = [...stopSignals, ...Tenure.lossSignals(outer)];
    const outerLoss = Tenure.trackLoss(outer);
    const warn = (problem: string, error: unknown): void =>
      this.#core.settings.warn(`election ${validate.show(this.name)}: ${problem}: ${messageOf(error)}`);
    const serve = async (term: Leadership, grant: Grant): Promise<T> => {
      for (; ; await term.resume()) {
        try {
          const result = await lead(term, grant);
          if (grant.phase() !== "suspended") return result;
        } catch (error) {
          const isInDoubt = grant.phase() === "held" && grant.session.grace > 0 && isOutage(error);
          if (!isInDoubt && grant.phase() !== "suspended") throw error;
          warn("confirming the term", error);
          if (isInDoubt) await pause([term.signal]).then(() => grant.confirm(this.#core));
          if (grant.isEnded) throw error;
        }
      }
    };
    while (!isAborted(signals)) {
      let grant: Grant;
      try {
        grant = await acquire(this.#core, this.#resource(value, options), {
          timeout: Infinity,
          signals,
          outlastsOutage: true,
          maxHold,
          backgroundRelease,
        });
      } catch (error) {
        if (isAborted(signals)) break;
        if (isPermanent(error)) throw error;
        warn("cannot campaign, retrying", error);
        await sleep(RETRY_PAUSE, signals);
        continue;
      }
      const stopping = new Lost("RELEASED", "the candidate is stopping");
      const unsubscribe = onAbort(stopSignals, () => grant.dismiss(stopping));
      try {
        const result = await runUnder(this.#core, grant, new Leadership(this.#core, grant), (term) => serve(term, grant));
        if (!until) return result;
      } catch (error) {
        // Work that is told to stop fails in many ways, so any error after a loss is only logged.
        if (!grant.wasLost && !isOutage(error)) throw error;
        if (error !== stopping && !(error instanceof Error && error.cause === stopping)) warn("the term has ended", error);
        if (!grant.wasLost) await pause(signals);
      } finally {
        unsubscribe();
      }
    }
    const loss = outerLoss();
    if (loss) throw loss;
    return undefined;
  }
}

function toLeader(place: Place | undefined): Leader | null {
  return place ? { value: place.value ?? "", token: int64(place.fencing_token), label: place.label ?? "" } : null;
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
