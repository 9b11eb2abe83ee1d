// Recipes that need no session: counters, barriers, latches and rate limiters.

import { after, type Signals } from "./async.js";
import { now } from "./clock.js";
import { WAIT_RULES, type Core, type WaitOptions } from "./core.js";
import { Busy } from "./errors.js";
import * as validate from "./validate.js";
import { int64 } from "./wire.js";

/** An atomic 64-bit counter that starts at 0. */
export class Counter {
  readonly name: string;
  readonly #core: Core;

  /** @internal */
  constructor(core: Core, name: string) {
    validate.nonEmpty(name, "counter name");
    this.name = name;
    this.#core = core;
  }

  /** Adds `amount`, which may be negative, and returns the new value. */
  async add(amount: bigint | number = 1n): Promise<bigint> {
    const isInt64 = typeof amount === "bigint" ? BigInt.asIntN(64, amount) === amount : Number.isSafeInteger(amount);
    validate.rule("a safe integer or a signed 64-bit bigint", () => isInt64)(amount, "amount");
    const body = { counter: this.name, add: BigInt(amount) };
    return int64((await this.#core.transport.write<{ value?: string }>("/v1/counter", body)).value);
  }

  async get(): Promise<bigint> {
    return int64((await this.#core.transport.call<{ value?: string }>("/v1/counter", { counter: this.name })).value);
  }
}

/** A gate that blocks its waiters while it is closed. A new barrier is open. */
export class Barrier {
  readonly name: string;
  readonly #core: Core;

  /** @internal */
  constructor(core: Core, name: string) {
    validate.nonEmpty(name, "barrier name");
    this.name = name;
    this.#core = core;
  }

  async close(): Promise<void> {
    await this.#core.transport.write("/v1/barrier/close", { barrier: this.name });
  }

  async open(): Promise<void> {
    await this.#core.transport.write("/v1/barrier/open", { barrier: this.name });
  }

  /** Waits until the barrier is open. */
  wait(options: WaitOptions = {}): Promise<void> {
    const what = `barrier ${validate.show(this.name)}`;
    return waitUntilOpen(this.#core, "/v1/barrier/wait", { barrier: this.name }, options, what, (r) => r.open === true);
  }
}

export interface LatchOptions {
  /** Number of arrivals that open the latch. Required until the first arrival has stored it. */
  count?: number | undefined;
}

/** A countdown latch. */
export class Latch {
  readonly name: string;
  readonly #core: Core;
  readonly #fields: object;

  /** @internal */
  constructor(core: Core, name: string, options: LatchOptions) {
    validate.nonEmpty(name, "latch name");
    validate.options(options, { count: validate.integer(1) });
    this.name = name;
    this.#core = core;
    this.#fields = { latch: name, count: options.count };
  }

  /** Records an arrival, and returns how many are still missing. Arrivals with the same `who` count once. */
  async arrive(who?: string): Promise<number> {
    if (who !== undefined) validate.nonEmpty(who, "who");
    return (await this.#core.transport.write<{ missing?: number }>("/v1/latch/arrive", { ...this.#fields, who })).missing ?? 0;
  }

  /** Waits until all participants have arrived. */
  wait(options: WaitOptions = {}): Promise<void> {
    const what = `latch ${validate.show(this.name)}`;
    return waitUntilOpen(this.#core, "/v1/latch/wait", this.#fields, options, what, (response) => !response.missing);
  }

  /** Deletes the count and all arrivals, so that the latch can be reused. */
  async reset(): Promise<void> {
    await this.#core.transport.write("/v1/latch/reset", { latch: this.name });
  }
}

/** The timeout takes effect only after the first response, and `Busy` means that an open stream shows the gate closed. */
async function waitUntilOpen(
  core: Core,
  path: string,
  body: object,
  options: WaitOptions,
  what: string,
  isOpen: (response: { open?: boolean; missing?: number }) => boolean,
): Promise<void> {
  validate.options(options, WAIT_RULES);
  const { timeout = Infinity, signal } = options;
  const deadline = now() + timeout;
  const timedOut = new AbortController();
  const signals: Signals = [signal, timedOut.signal];
  let cancelTimer;
  let isDown = false;
  const giveUp = (): void =>
    timedOut.abort(isDown ? core.transport.unavailable(path) : new Busy(`${what} is still closed after ${timeout} ms`));
  try {
    for await (const response of core.transport.stream(path, body, { signals, onBreak: () => (isDown = true) })) {
      if (isOpen(response)) return;
      isDown = false;
      cancelTimer ??= after(deadline - now(), giveUp);
    }
  } finally {
    cancelTimer?.();
  }
}

/** All clients of one rate limiter should pass the same options. */
export interface RateLimiterOptions {
  /** Number of permits per period. */
  limit: number;
  /** Length of the period in milliseconds. Default: 1 s. */
  period?: number | undefined;
  /** Maximum number of permits that accumulate while the limiter is idle. Default: `limit`. */
  burst?: number | undefined;
}

export interface RateOptions extends WaitOptions {
  /** Number of permits to acquire, at most `burst`. Default: 1. */
  permits?: number | undefined;
}

/** Extra time for a reservation, in case other clients reserve permits between two calls. */
const RESERVATION_SLACK = 1000;

/** A cluster-wide rate limiter. */
export class RateLimiter {
  readonly name: string;
  readonly #core: Core;
  readonly #fields: object;

  /** @internal */
  constructor(core: Core, name: string, options: RateLimiterOptions) {
    validate.nonEmpty(name, "rate limiter name");
    const limit = validate.integer(1);
    validate.options(options, { limit, period: validate.millis(1, Number.MAX_SAFE_INTEGER), burst: validate.integer(1) });
    limit(options.limit, "limit");
    this.name = name;
    this.#core = core;
    this.#fields = { limiter: name, limit: options.limit, period_ms: options.period, burst: options.burst };
  }

  /** Waits until the permits are valid. Rejects with `Busy` as soon as it is clear that they cannot be valid within `timeout`. */
  async acquire(options: RateOptions = {}): Promise<void> {
    validate.options(options, { ...WAIT_RULES, permits: validate.integer(1) });
    const { permits, signal, timeout = Infinity } = options;
    const deadline = now() + timeout;
    // The first call does not wait, so that it detects a silent endpoint quickly and learns how long the wait is.
    for (let wait = 0; ;) {
      const response = await this.#core.transport.write<{ acquired?: boolean; retry_after_ms?: string }>(
        "/v1/rate/acquire",
        { ...this.#fields, permits, wait_ms: wait },
        { wait, signals: [signal] },
      );
      if (response.acquired) return;
      const needed = Number(response.retry_after_ms ?? 0);
      const remaining = Math.floor(deadline - now());
      if (needed > remaining) throw new Busy(`rate limiter ${validate.show(this.name)} has no permits for another ${needed} ms`);
      wait = Math.min(2 * needed + RESERVATION_SLACK, remaining, validate.UINT32_MAX);
    }
  }

  /** Acquires the permits if they are valid now, and returns whether it did. */
  async tryAcquire(permits?: number): Promise<boolean> {
    try {
      await this.acquire({ permits, timeout: 0 });
      return true;
    } catch (error) {
      if (error instanceof Busy) return false;
      throw error;
    }
  }
}
