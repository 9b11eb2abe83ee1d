// The order in which new connections try the addresses of an endpoint's name.

import { lookup, type LookupAddress } from "node:dns";
import { isIP, type LookupFunction } from "node:net";

import type { EndpointOrder } from "./settings.js";

/** Returns the items in a client's order of preference. */
export function inOrder<T>(items: readonly T[], order: EndpointOrder): T[] {
  const ranked = items.map((item) => ({ item, rank: drawRank(order) }));
  return ranked.sort((a, b) => a.rank - b.rank).map(({ item }) => item);
}

function drawRank(order: EndpointOrder): number {
  return order === "random" ? Math.random() : 0;
}

export class Addresses {
  readonly #order: EndpointOrder;
  /** The name's current addresses that have failed, oldest failure first. */
  #failed: string[] = [];
  /** The name's current addresses. The client prefers lower ranks. */
  #ranks = new Map<string, number>();

  constructor(order: EndpointOrder) {
    this.#order = order;
  }

  /** Whether the name had more than one address when it was last resolved. */
  get hasAlternatives(): boolean {
    return this.#ranks.size > 1;
  }

  /** Resolves the name, and lists the addresses that never failed first, then the one that failed longest ago. */
  readonly lookup: LookupFunction = (name, options, callback) => {
    lookup(name, { ...options, all: true }, (error, found) => {
      if (error) return callback(error, []);
      this.#ranks = new Map(found.map(({ address }) => [address, this.#ranks.get(address) ?? drawRank(this.#order)]));
      this.#failed = this.#failed.filter((failed) => this.#ranks.has(failed));
      // The resolver lists first the address family that this host can reach.
      const rank = ({ address, family }: LookupAddress): number =>
        (this.#ranks.get(address) ?? 0) + Number(family !== found[0]?.family);
      const sorted = found.toSorted(
        (a, b) => this.#failed.indexOf(a.address) - this.#failed.indexOf(b.address) || rank(a) - rank(b),
      );
      if (options.all || !sorted[0]) callback(null, sorted);
      else callback(null, sorted[0].address, sorted[0].family);
    });
  };

  forgetFailures(): void {
    this.#failed = [];
  }

  markFailed(addresses: ReadonlySet<string>): void {
    this.#failed = [...this.#failed.filter((address) => !addresses.has(address)), ...addresses];
  }
}

/** Returns a lookup that resolves every name to `address`. */
export function lookupOf(address: string): LookupFunction {
  const family = isIP(address);
  return (_, { all }, callback) => process.nextTick(callback, null, all ? [{ address, family }] : address, family);
}
