// The order in which new connections try the addresses of an endpoint's name.

import { lookup } from "node:dns";
import { isIP, type LookupFunction } from "node:net";

export class Addresses {
  /** The name's current addresses that have failed, oldest failure first. */
  #failed: string[] = [];
  #count = 0;

  /** Whether the name had more than one address when it was last resolved. */
  get hasAlternatives(): boolean {
    return this.#count > 1;
  }

  /** Resolves the name, and lists the addresses that never failed first, then the one that failed longest ago. */
  readonly lookup: LookupFunction = (name, options, callback) => {
    lookup(name, { ...options, all: true }, (error, found) => {
      if (error) return callback(error, []);
      this.#count = found.length;
      this.#failed = this.#failed.filter((failed) => found.some(({ address }) => address === failed));
      const sorted = found.toSorted((a, b) => this.#failed.indexOf(a.address) - this.#failed.indexOf(b.address));
      if (options.all || !sorted[0]) callback(null, sorted);
      else callback(null, sorted[0].address, sorted[0].family);
    });
  };

  markFailed(addresses: ReadonlySet<string>): void {
    this.#failed = [...this.#failed.filter((address) => !addresses.has(address)), ...addresses];
  }
}

/** Returns a lookup that resolves every name to `address`. */
export function lookupOf(address: string): LookupFunction {
  const family = isIP(address);
  return (_, { all }, callback) => process.nextTick(callback, null, all ? [{ address, family }] : address, family);
}
