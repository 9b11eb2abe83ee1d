// The ownerships of one shard worker in one session, and the calls that extend and end them.

import { after, isAborted, sleep, type Cleanup } from "./async.js";
import type { CallOptions } from "./call.js";
import type { Core } from "./core.js";
import { Conflict, isPermanent, Lost, messageOf, NotFound, QuotaExceeded } from "./errors.js";
import { DEADLINE_CHECK_INTERVAL, RETRY_PAUSE, type Session } from "./session.js";
import { Ownership, remaining, type Extension, type ListedShard } from "./shard.js";
import { POLL_WAIT } from "./transport.js";
import { show } from "./validate.js";
import { displayText, type Renewal } from "./wire.js";

const RELEASE_BATCH = 1000;

interface SyncResponse extends Renewal {
  shards?: ListedShard[];
  version?: string;
  unchanged?: boolean;
  is_member?: boolean;
}

/** Whether an error ends a worker. */
export function isFinal(error: unknown): boolean {
  if (error instanceof Lost) return error.code === "REPLACED";
  return isPermanent(error) || [NotFound, Conflict, QuotaExceeded].some((Class) => error instanceof Class);
}

/** Follows the shards that the server grants to a worker. Calls `own` once for each ownership, and releases it with the resulting error. */
export class ShardSync {
  /** Includes finished ownerships, which must not start again while the server lists them. */
  #listed = new Map<string, Ownership>();
  /** One promise for each ownership that is not released yet. */
  readonly #unfinished = new Set<Promise<void>>();
  /** By the error to report, which is empty for a handoff. */
  readonly #unreleased = new Map<string, object[]>();
  readonly #releases = new WeakMap<Ownership, Promise<void>>();
  readonly #done = new AbortController();
  #lastRelease = Promise.resolve();
  #cancelTimer: Cleanup | undefined;
  #isLeaving = false;
  /** Whether a sync has shown that the worker is no member, after which it is granted nothing. */
  #hasLeft = false;

  constructor(
    private readonly core: Core,
    private readonly session: Session,
    private readonly scope: { group: string; worker: string },
    private readonly own: (ownership: Ownership, sync: ShardSync) => Promise<string>,
  ) {
    session.mayOwnShards = true;
  }

  /** Hands off every shard, including those that are granted later. */
  leave(): void {
    this.#isLeaving = true;
    for (const ownership of this.#listed.values()) ownership.handOff();
    this.#stopIfDone();
  }

  /** Resolves once the worker has left or the session has ended, and all handlers have returned. Never rejects. */
  async run(onFailure: (error: unknown) => void): Promise<void> {
    await this.#sync().catch(onFailure);
    this.#cancelTimer?.();
    for (const ownership of this.#listed.values()) {
      ownership.lose(new Lost("RENEWAL_FAILED", "the ownership cannot be extended"));
    }
    await Promise.all(this.#unfinished);
  }

  /** Ends an ownership on the server, once. Concurrent releases with the same error share a call. Never rejects. */
  release(ownership: Ownership, error: string): Promise<void> {
    const earlier = this.#releases.get(ownership);
    if (earlier) return earlier;
    const reported = displayText(error);
    this.#unreleased.getOrInsert(reported, []).push({ shard: ownership.shard, fencing_token: ownership.token });
    this.#lastRelease = this.#lastRelease.then(() => this.#releaseBatch(reported));
    this.#releases.set(ownership, this.#lastRelease);
    return this.#lastRelease;
  }

  #stopIfDone(): void {
    if (this.#isLeaving && this.#hasLeft && this.#unfinished.size === 0) this.#done.abort();
  }

  async #sync(): Promise<void> {
    const { session } = this;
    const { ttl } = this.core.settings;
    const [signals, wait] = [[session.ended, this.#done.signal], Math.min(Math.ceil(ttl / 3), POLL_WAIT)];
    let version = "0";
    const options = { timeout: Infinity, wait, isPoll: true, isRenewal: true, hedgeDelayMax: ttl / 5, isTimed: true };
    while (!session.isLost() && !isAborted(signals)) {
      try {
        // A suspended worker owns nothing, so a closing client need not wait for the verdict.
        const period = await session.awaitVerdict([...signals, this.core.closing]);
        // A retry does not wait, because the deadline is approaching.
        const retryBody = { ...this.scope, session: session.id, version };
        const body = { ...retryBody, wait_ms: wait };
        const call = { ...options, retryBody, signals: [...signals, period] };
        const response = await this.core.transport.call<SyncResponse>("/v1/shards/sync", body, call);
        if (!session.isLive()) continue;
        version = response.version ?? "0";
        this.#apply(response);
      } catch (error) {
        if (isAborted(signals) || error === this.core.closing.reason) return;
        if (isFinal(error)) throw error;
        await this.#pauseAfter(error);
      }
    }
  }

  #apply(response: SyncResponse): void {
    const extension = { sent: response.sent, safeMs: response.safe_ms ?? 0 };
    if (!response.unchanged) {
      const gone = this.#listed;
      this.#listed = new Map();
      for (const listed of response.shards ?? []) {
        const key = `${listed.shard}/${listed.fencing_token}`;
        const ownership = gone.get(key) ?? this.#start(new Ownership(this.session, this.scope.group, listed, extension));
        if (this.#isLeaving || listed.release_requested) ownership.handOff();
        this.#listed.set(key, ownership);
        gone.delete(key);
      }
      for (const ownership of gone.values()) {
        ownership.lose(new Lost("REVOKED", `the server has revoked shard ${show(ownership.shard)}`));
      }
    }
    for (const ownership of this.#listed.values()) ownership.extend(extension);
    this.#watchDeadline(extension);
    this.#hasLeft = !response.is_member;
    this.#stopIfDone();
  }

  #watchDeadline(extension: Extension): void {
    this.#cancelTimer?.();
    const left = remaining(extension);
    if (left > 0) this.#cancelTimer = after(Math.min(left, DEADLINE_CHECK_INTERVAL), () => this.#watchDeadline(extension));
    else for (const ownership of this.#listed.values()) ownership.loss();
  }

  #start(ownership: Ownership): Ownership {
    const finished = this.own(ownership, this).then(async (error) => {
      ownership.finish();
      await this.release(ownership, error || (ownership.fault?.message ?? ""));
      this.#unfinished.delete(finished);
      this.#stopIfDone();
    });
    this.#unfinished.add(finished);
    return ownership;
  }

  /** Waits for the cluster until the session is suspended or lost. */
  async #releaseBatch(error: string): Promise<void> {
    const { session } = this;
    const pending = this.#unreleased.get(error) ?? [];
    const body = { group: this.scope.group, session: session.id, shards: pending.splice(0, RELEASE_BATCH) };
    if (pending.length === 0) this.#unreleased.delete(error);
    if (body.shards.length === 0) return;
    const send = (options: CallOptions, fields = {}): Promise<object> =>
      this.core.transport.call("/v1/shards/release", { ...body, ...fields }, options);
    try {
      await send({ timeout: Infinity, signals: [session.period] }, error ? { error } : {});
    } catch {
      // An outage is not the worker's failure, and must not make the server delay the shards.
      void session.cleanUp(send);
    }
  }

  async #pauseAfter(error: unknown): Promise<void> {
    this.session.endIfExpired(error);
    if (!this.session.isLive()) return;
    this.core.settings.warn(`cannot sync the shards of group ${show(this.scope.group)}, retrying: ${messageOf(error)}`);
    await sleep(Math.min(RETRY_PAUSE, this.core.settings.ttl / 10), [this.session.ended]);
  }
}
