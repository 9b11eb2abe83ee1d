// The addresses of an endpoint's name. They are remembered, so that a DNS outage delays no connection.

import { hash, randomUUID } from "node:crypto";
import { ADDRCONFIG, lookup, type LookupAddress } from "node:dns";
import { isIP } from "node:net";

import type { EndpointOrder } from "./settings.js";

/** As in `net.connect`. */
const HINTS = process.platform === "win32" ? 0 : ADDRCONFIG;

export type Preference = (a: string, b: string) => number;

/** Returns a comparison of endpoints or addresses, which stays the same for the life of a client. */
export function newPreference(order: EndpointOrder): Preference {
  const seed = randomUUID();
  return (a, b) => (order === "listed" ? 0 : hash("sha256", seed + a, "buffer").compare(hash("sha256", seed + b, "buffer")));
}

export class Addresses {
  /** In order of preference. Empty until a lookup has succeeded, and for a host that is an IP address. */
  #known: LookupAddress[] = [];
  #lookup: Promise<Error | null> | undefined;

  constructor(
    private readonly host: string,
    private readonly compare: Preference,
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
        // The resolver lists first the address family that this host can reach.
        const rank = ({ family }: LookupAddress): number => Number(family !== found[0]?.family);
        if (!error) this.#known = found.toSorted((a, b) => rank(a) - rank(b) || this.compare(a.address, b.address));
        this.#lookup = undefined;
        resolve(error);
      });
    }));
  }
}
