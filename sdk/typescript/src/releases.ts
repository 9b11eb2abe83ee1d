// A session's pending releases. One loop sends them, and renewals and acquisitions carry them too.

import { foreground, race, TIMED_OUT, type Signals } from "./async.js";
import type { CallOptions } from "./call.js";
import { BatonError, type Lost } from "./errors.js";
import type { Transport } from "./transport.js";
import { int64, toLost, type LostMessage } from "./wire.js";

const RELEASE_PATH = "/v1/session/release";
/** Maximum number of hold IDs in a release or a renewal. */
const RELEASES_MAX = 1000;
/** Maximum number in an acquisition, for which any ID that is left out can cause `BUSY`. */
export const CARRIED_MAX = 50_000;

interface Pending {
  names: readonly string[];
  /** Resolves with the hold's loss, if the server reports one. */
  released: PromiseWithResolvers<Lost | undefined>;
}

/** Repeats a call in the background until it succeeds or the session expires. Never rejects. */
type Deliver = (send: (options: CallOptions) => Promise<unknown>) => Promise<void>;

export class Releases {
  /** By hold ID, oldest first. */
  readonly #pending = new Map<bigint, Pending>();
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

  /** Adds a hold that has joined the wait queues of `names`. */
  add(id: bigint, names: readonly string[]): void {
    if (this.expired.aborted || this.#pending.has(id)) return;
    this.#pending.set(id, { names, released: Promise.withResolvers() });
    if (!this.#isSending) void this.#sendAll();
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

  /** Returns the oldest IDs, of all holds or of those that share one of `names`. */
  oldest(most = RELEASES_MAX, names?: readonly string[]): bigint[] {
    const ids: bigint[] = [];
    for (const [id, pending] of this.#pending) {
      if (ids.length === most) break;
      if (!names || pending.names.some((name) => names.includes(name))) ids.push(id);
    }
    return ids;
  }

  async #sendAll(): Promise<void> {
    this.#isSending = true;
    while (this.#pending.size > 0) await this.deliver((options) => this.#send(options));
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
    this.#pending.get(id)?.released.resolve(loss);
    this.#pending.delete(id);
  }
}
