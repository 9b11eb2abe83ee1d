// Orders the overlapping calls of one client that share a name.

import { Deferred } from "./async.js";
import { now } from "./clock.js";
import { OutcomeUnknown, Unavailable } from "./errors.js";

/** Resolves when a call has ended, with its error if no endpoint has served it. */
type Ending = Promise<Error | undefined>;

/** @internal */
export class CallOrder {
  /** The latest call with each name. */
  readonly #latest = new Map<string, Ending>();
  readonly #timeout: number;

  constructor(timeout: number) {
    this.#timeout = timeout;
  }

  /** Makes a call after the earlier ones that have one of its names. */
  run<T>(names: ReadonlySet<string>, call: () => Promise<T>): Promise<T> {
    return names.size === 0 ? call() : this.#runInTurn([...names], call);
  }

  async #runInTurn<T>(names: string[], call: () => Promise<T>): Promise<T> {
    const [began, ended] = [now(), new Deferred<Error | undefined>()];
    const predecessors = new Set(names.flatMap((name) => this.#latest.get(name) ?? []));
    for (const name of names) this.#latest.set(name, ended.promise);
    try {
      const outage = (await Promise.all(predecessors)).find(Boolean);
      // Otherwise each waiting call would add its own timeout to the wait of the others.
      if (outage && now() - began >= this.#timeout) {
        ended.resolve(outage);
        throw new Unavailable(`an earlier call with the same group or key has failed: ${outage.message}`);
      }
      return await call();
    } catch (error) {
      if (error instanceof Unavailable || error instanceof OutcomeUnknown) ended.resolve(error);
      throw error;
    } finally {
      ended.resolve(undefined);
      for (const name of names) if (this.#latest.get(name) === ended.promise) this.#latest.delete(name);
    }
  }
}
