// The addresses of an endpoint's name. They are remembered, so that a DNS outage delays no connection.

import { ADDRCONFIG, lookup, type LookupAddress } from "node:dns";
import { isIP } from "node:net";

import type { EndpointOrder } from "./settings.js";

/** As in `net.connect`. */
const HINTS = process.platform === "win32" ? 0 : ADDRCONFIG;

/** Returns the items in a client's order of preference. */
export function inOrder<T>(items: readonly T[], order: EndpointOrder): T[] {
  const ranked = items.map((item) => ({ item, rank: drawRank(order) }));
  return ranked.sort((a, b) => a.rank - b.rank).map(({ item }) => item);
}

function drawRank(order: EndpointOrder): number {
  return order === "random" ? Math.random() : 0;
}

export class Addresses {
  /** In order of preference. Empty until a lookup has succeeded, and for a host that is an IP address. */
  #known: (LookupAddress & { rank: number })[] = [];
  #lookup: Promise<Error | null> | undefined;

  constructor(
    private readonly host: string,
    private readonly order: EndpointOrder,
  ) {}

  /** Returns the known addresses as a ring that begins `steps` after `address`, or else after the preferred one. */
  from(address: string | undefined, steps = 0): LookupAddress[] {
    const index = this.#known.findIndex((known) => known.address === address);
    const start = (Math.max(index, 0) + steps) % this.#known.length;
    return [...this.#known.slice(start), ...this.#known.slice(0, start)];
  }

  /** Like `from`, but starts a lookup, and waits for it if no address is known. */
  async resolve(address: string | undefined): Promise<LookupAddress[]> {
    const refreshed = this.refresh();
    const error = this.#known.length === 0 && (await refreshed);
    if (error) throw error;
    return this.from(address);
  }

  /** Starts a lookup unless one is in progress, and resolves with its error. */
  async refresh(): Promise<Error | null> {
    if (isIP(this.host)) return null;
    return (this.#lookup ??= new Promise((resolve) => {
      lookup(this.host, { all: true, hints: HINTS }, (error, found) => {
        if (!error) this.#store(found);
        this.#lookup = undefined;
        resolve(error);
      });
    }));
  }

  #store(found: LookupAddress[]): void {
    const ranks = new Map(this.#known.map(({ address, rank }) => [address, rank]));
    // The resolver lists first the address family that this host can reach.
    const familyRank = ({ family }: LookupAddress): number => Number(family !== found[0]?.family);
    this.#known = found
      .map((each) => ({ ...each, rank: ranks.get(each.address) ?? drawRank(this.order) }))
      .sort((a, b) => familyRank(a) - familyRank(b) || a.rank - b.rank);
  }
}
