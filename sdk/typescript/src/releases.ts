// A session's pending releases. One loop sends them, and renewals and acquisitions carry them too.

import { clearTimeout, setTimeout } from "node:timers";

import { foreground, race, TIMED_OUT, type Signals } from "./async.js";
import type { CallOptions } from "./call.js";
import { BatonError, type Lost } from "./errors.js";
import type { Transport } from "./transport.js";
import { int64, toLost, type LostMessage } from "./wire.js";

const RELEASE_PATH = "/v1/session/release";
/** Maximum number of hold IDs in a release or a renewal. */
const RELEASES_MAX = 1000;
/** Maximum number in an acquisition, for which any ID that is left out can cause `BUSY`. */
const CARRIED_MAX = 50_000;
/** Time for which a background release waits for an acquisition that carries it. */
const LINGER = 1;
/** Time for which it then waits for the response to that acquisition. */
const TAKEN_LINGER = 50;

/** The releases that an acquisition carries. */
export interface Carried {
  /** The field of the request. */
  releases: object[] | undefined;
  count: number;
  /** Each ends the linger of a release that the call has taken. Call them when the call ends. */
  taken: ((hasEnded: boolean) => void)[];
}

interface Pending {
  id: bigint;
  /** Set until the release is due. */
  linger: NodeJS.Timeout | undefined;
  names: readonly string[];
  /** Resolves with the hold's loss, if the server reports one. */
  released: PromiseWithResolvers<Lost | undefined>;
}

/** Repeats a call in the background until it succeeds or the session expires. Never rejects. */
type Deliver = (send: (options: CallOptions) => Promise<unknown>) => Promise<void>;

export class Releases {
  /** By hold ID. */
  readonly #pending = new Map<bigint, Pending>();
  readonly #byName = new Map<string, Set<Pending>>();
  /** The IDs that do not linger, oldest first. */
  readonly #due = new Set<bigint>();
  /** The lingering releases that no acquisition carries. */
  readonly #untaken = new Set<Pending>();
  /** Number of callers that wait for a release. */
  #callers = 0;
  #isSending = false;

  /** `expired` aborts once the server no longer has the session, or the client is closed. */
  constructor(
    private readonly session: bigint,
    private readonly transport: Transport,
    private readonly expired: AbortSignal,
    private readonly deliver: Deliver,
  ) {
    expired.addEventListener("abort", () => this.#pending.forEach((_, id) => this.#drop(id)));
  }

  get size(): number {
    return this.#pending.size;
  }

  /** Adds a hold that has joined the wait queues of `names`. If it `lingers`, the next acquisition can save the release's call. */
  add(id: bigint, names: readonly string[], lingers = false): void {
    if (this.expired.aborted || this.#pending.has(id)) return;
    const pending: Pending = { id, names, released: Promise.withResolvers(), linger: undefined };
    this.#pending.set(id, pending);
    for (const name of names) this.#byName.getOrInsertComputed(name, () => new Set()).add(pending);
    if (!lingers) return this.#makeDue(pending);
    this.#untaken.add(pending);
    this.#linger(pending, LINGER);
  }

  /** Waits for at most `ms` until a hold is released. Returns its loss if the server reports one. */
  async wait(id: bigint, signals: Signals, ms: number): Promise<Lost | undefined> {
    const pending = this.#pending.get(id);
    if (!pending) return undefined;
    this.#callers++;
    try {
      const lost = await foreground(race(pending.released.promise, signals, ms));
      return lost === TIMED_OUT ? undefined : lost;
    } finally {
      this.#callers--;
    }
  }

  /** Makes all releases due, and waits for at most `ms` until they have ended. */
  async flush(ms: number): Promise<void> {
    for (const pending of this.#pending.values()) this.#endLinger(pending, false);
    await Promise.all(this.#pending.keys().map((id) => this.wait(id, [], ms)));
  }

  /** Returns the oldest IDs that are due. */
  oldest(): bigint[] {
    return this.#due.values().take(RELEASES_MAX).toArray();
  }

  /**
   * Adds to an acquisition the releases that share one of its `names`, and with `mayWait` those that linger. The server commits a
   * release before a try, which an unrelated one would therefore delay.
   */
  addTo(carried: Carried, names: readonly string[], mayWait: boolean): void {
    if (this.#pending.size === 0) return;
    const found = new Set<Pending>();
    for (const group of [...names.map((name) => this.#byName.get(name)), mayWait ? this.#untaken : undefined]) {
      for (const pending of group ?? []) if (carried.count + found.size < CARRIED_MAX) found.add(pending);
    }
    if (found.size === 0) return;
    carried.count += found.size;
    (carried.releases ??= []).push({ session: this.session, ids: Array.from(found, ({ id }) => id) });
    for (const pending of found) {
      if (!this.#untaken.delete(pending)) continue;
      this.#linger(pending, TAKEN_LINGER);
      carried.taken.push((hasEnded) => this.#endLinger(pending, hasEnded));
    }
  }

  /** The timer keeps the process alive, so that the release is sent before it exits. */
  #linger(pending: Pending, ms: number): void {
    clearTimeout(pending.linger);
    pending.linger = setTimeout(() => this.#endLinger(pending, false), ms);
  }

  /** Leaves a release that is already due to the call that may be in flight. */
  #endLinger(pending: Pending, hasEnded: boolean): void {
    if (!pending.linger) return;
    if (hasEnded) this.#drop(pending.id);
    else this.#makeDue(pending);
  }

  #stopLingering(pending: Pending): void {
    clearTimeout(pending.linger);
    pending.linger = undefined;
    this.#untaken.delete(pending);
  }

  #makeDue(pending: Pending): void {
    this.#stopLingering(pending);
    this.#due.add(pending.id);
    if (!this.#isSending) void this.#sendAll();
  }

  async #sendAll(): Promise<void> {
    this.#isSending = true;
    while (this.#due.size > 0) await this.deliver((options) => this.#send(options));
    this.#isSending = false;
  }

  async #send(options: CallOptions): Promise<void> {
    const body = (): object => ({ session: this.session, ids: this.oldest() });
    // A caller's release must move the client, or its next acquisition would wait for the same hung member again.
    const call = { ...options, isUrgent: true, isCleanup: () => this.#callers === 0 };
    type Response = { released?: { id?: string; lost?: LostMessage }[] };
    const { released = [] } = await this.transport.call<Response>(RELEASE_PATH, body, call);
    const before = this.#pending.size;
    for (const { id, lost } of released) this.#drop(int64(id), lost && toLost(lost));
    if (this.#pending.size === before) throw new BatonError(`the response to ${RELEASE_PATH} lists none of the holds`);
  }

  #drop(id: bigint, loss?: Lost): void {
    const pending = this.#pending.get(id);
    if (!pending) return;
    this.#stopLingering(pending);
    this.#pending.delete(id);
    this.#due.delete(id);
    for (const name of pending.names) {
      const sharing = this.#byName.get(name);
      if (sharing?.delete(pending) && sharing.size === 0) this.#byName.delete(name);
    }
    pending.released.resolve(loss);
  }
}
