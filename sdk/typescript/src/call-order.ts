// Orders the overlapping calls of one client that share a name.

import { CALLS_MAX } from "./batch.js";
import { now } from "./clock.js";
import { OutcomeUnknown, Unavailable } from "./errors.js";

/** @internal A call that can share a request with its neighbours under `name`. */
export interface Batchable<Item, T> {
  name: string;
  item: Item;
  /** Resolves to a result for each item, or to none if each call must be made alone. */
  send: (items: Item[]) => Promise<T[]>;
}

/** One request for consecutive calls. Each keeps its turn, in case it must be made alone. */
interface Batch<Item = unknown, T = unknown> {
  /** The items of the calls that have not ended. */
  items: Item[];
  /** Their results. Set when the batch is sent, after which no call can join. */
  results?: Promise<T[]>;
}

interface Turn {
  /** Resolves when the call has ended, with its error if no endpoint has served it. */
  ending: Promise<Error | undefined>;
  batch: Batch | undefined;
}

/** @internal */
export class CallOrder {
  /** The latest call with each name. */
  readonly #latest = new Map<string, Turn>();
  readonly #timeout: number;

  constructor(timeout: number) {
    this.#timeout = timeout;
  }

  /** Makes a call after the earlier ones that have one of its names. */
  run<Item, T>(names: ReadonlySet<string>, call: () => Promise<T>, batchable?: Batchable<Item, T>): Promise<T> {
    return names.size === 0 ? call() : this.#runInTurn([...names], call, batchable);
  }

  /** Adds a call to its predecessor's batch if it waits for nothing else, or to a new batch. */
  #joinBatch<Item, T>(names: string[], { name, item }: Batchable<Item, T>): Batch<Item, T> {
    const batch = this.#latest.get(name)?.batch as Batch<Item, T> | undefined;
    const isBlocked = names.some((other) => other !== name && this.#latest.has(other));
    if (!batch || batch.results || batch.items.length === CALLS_MAX || isBlocked) return { items: [item] };
    batch.items.push(item);
    return batch;
  }

  async #runInTurn<Item, T>(names: string[], call: () => Promise<T>, batchable?: Batchable<Item, T>): Promise<T> {
    const [began, ended] = [now(), Promise.withResolvers<Error | undefined>()];
    const predecessors = new Set(names.flatMap((name) => this.#latest.get(name)?.ending ?? []));
    const batch = batchable && this.#joinBatch(names, batchable);
    const turn = { ending: ended.promise, batch };
    for (const name of names) this.#latest.set(name, turn);
    try {
      const outage = (await Promise.all(predecessors)).find(Boolean);
      // Otherwise each waiting call would add its own timeout to the wait of the others.
      if (outage && now() - began >= this.#timeout && !batch?.results) {
        ended.resolve(outage);
        throw new Unavailable(`an earlier call with the same group or key has failed: ${outage.message}`);
      }
      if (!batch) return await call();
      batch.results ??= batch.items.length > 1 ? batchable.send([...batch.items]) : Promise.resolve([]);
      return (await batch.results).shift() ?? (await call());
    } catch (error) {
      if (error instanceof Unavailable || error instanceof OutcomeUnknown) ended.resolve(error);
      throw error;
    } finally {
      batch?.items.shift();
      ended.resolve(undefined);
      for (const name of names) if (this.#latest.get(name) === turn) this.#latest.delete(name);
    }
  }
}
