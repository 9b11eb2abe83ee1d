// Sends a busy client's short calls to the leader, which saves the round trip through a follower.

import { setImmediate } from "node:timers/promises";

import { race, TIMED_OUT } from "./async.js";
import { BATCHED_PATHS } from "./batch.js";
import { isFinal, type Attempt, type Call, type Outcome } from "./call.js";
import { now } from "./clock.js";
import { Failure, Refusal } from "./exchange.js";
import { sendHedged, type Start } from "./hedge.js";
import type { Endpoint, Route, Routes } from "./route.js";

/** Bounds how long a busy client overlooks a failure of its own member, which reports the grants to its waiters. */
const HINT_LIFETIME = 2000;
/** Divides the hedge delay into the timeout of an attempt at the leader, which thus ends long before a hung leader is replaced. */
const SHORTCUTS_PER_HEDGE = 5;
/** Keeps a client that cannot reach the leader from losing that timeout at each hint. */
const SHUN_PERIOD = 60_000;
/** The calls that a follower would only forward to the leader. */
const PATHS = new Set(["/v1/queue/push-all", "/v1/session/release", ...BATCHED_PATHS.flatMap((path) => [path, `${path}/batch`])]);

export class Shortcuts {
  readonly #connections = new Map<Endpoint, Route>();
  readonly #shunnedUntil = new Map<Route, number>();
  #hint: { from: Route; to: Route; expiry: number } | undefined;

  constructor(
    private readonly routes: Routes,
    private readonly start: Start,
  ) {}

  /** Records the leader that a response of the client's own endpoint names, if the leader is a configured endpoint. */
  noteHint({ route: from, exchange: { leaderUrls } }: Attempt): void {
    if (!leaderUrls || from !== this.routes.current) return;
    const origins = leaderUrls.split(",").map((url) => URL.parse(url)?.origin);
    const leader = this.routes.endpoints.find((each) => each !== from.endpoint && origins.includes(each.url.origin));
    if (!leader) return;
    const to = this.#connections.getOrInsertComputed(leader, () => this.routes.shortcutTo(leader));
    if (now() >= (this.#shunnedUntil.get(to) ?? 0)) this.#hint = { from, to, expiry: now() + HINT_LIFETIME };
  }

  /** Makes an attempt at the leader if the call may take a shortcut, and otherwise a hedged one. Never rejects. */
  send(call: Call): Promise<Outcome> {
    const hint = this.#hint;
    const isShort = hint?.from === this.routes.current && now() < hint.expiry && PATHS.has(call.path) && !call.options.mayBlock;
    return isShort ? this.#sendTo(hint.to, call) : sendHedged(call, this.routes, this.start);
  }

  /** Returns whether a call that has failed at a shortcut must be retried at once, and then avoids that shortcut. */
  recover(call: Call, { route }: Attempt, error: unknown): boolean {
    const isUnknownToken = error instanceof Refusal && error.reason === "UNAUTHENTICATED";
    if (!route.isShortcut || (isFinal({ error }) && !isUnknownToken)) return false;
    if (call.remaining() <= 0 || (error instanceof Failure && error.kind === "stale")) return true;
    this.#shunnedUntil.set(route, now() + SHUN_PERIOD);
    if (this.#hint?.to === route) this.#hint = undefined;
    return true;
  }

  close(): void {
    for (const route of this.#connections.values()) route.retire();
  }

  async #sendTo(leader: Route, call: Call): Promise<Outcome> {
    try {
      const delay = call.drawHedgeDelay();
      const { attempt, outcome } = this.start(call, leader, delay);
      const prompt = await race(outcome, [], Math.min(delay / SHORTCUTS_PER_HEDGE, call.remaining()));
      if (prompt !== TIMED_OUT) return prompt;
      // After the event loop was blocked, timers fire before it reads what has arrived meanwhile.
      await setImmediate();
      attempt.exchange.cancel();
      return await outcome;
    } catch (error) {
      return { error };
    }
  }
}
