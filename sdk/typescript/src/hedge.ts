// A timeout is not a failure: an attempt without a response stays open, and hedges try the other endpoints beside it.

import { setImmediate } from "node:timers/promises";

import { after, isAborted, race, sleep, TIMED_OUT } from "./async.js";
import { isRefusedBatch } from "./batch.js";
import { backoff, blamesEndpoint, isFinal, SHORTEST_HEDGE_DELAY, type Attempt, type Call, type Outcome } from "./call.js";
import type { Route, Routes } from "./route.js";

const CLEANUP_DELAY_MAX = 3000;
/** A hedge is dropped after this many hedge delays, which bounds the open attempts. */
const HEDGE_LIFETIME = 7;

/** Sends an attempt that is hedged after `hedgeDelay`. Its outcome never rejects. */
export type Start = (call: Call, route: Route, hedgeDelay: number) => { attempt: Attempt; outcome: Promise<Outcome> };

/** Returns the first final outcome of an attempt or its hedges, or else the failure of that attempt. Never rejects. */
export async function sendHedged(call: Call, routes: Routes, start: Start): Promise<Outcome> {
  try {
    const delay = Math.max(call.drawHedgeDelay(), call.options.firstHedgeDelay?.() ?? 0);
    const first = start(call, routes.current, delay);
    const outcome = await race(first.outcome, [], Math.min(call.wait + delay, call.remaining()));
    if (outcome !== TIMED_OUT && needsNoHedge(call, routes, outcome)) return outcome;
    return await hedge(call, routes, start, first);
  } catch (error) {
    return { error };
  }
}

/** If a failure may not move the client, only hedges can reach the other endpoints. */
function needsNoHedge(call: Call, routes: Routes, outcome: Outcome): boolean {
  if (!blamesEndpoint(outcome) || call.options.isSessionStream) return true;
  return call.mayMove(outcome) || outcome.attempt?.route !== routes.current;
}

async function hedge(call: Call, routes: Routes, start: Start, first: ReturnType<Start>): Promise<Outcome> {
  const [from, open, decided] = [first.attempt.route, new Set([first]), new AbortController()];
  const signals = [...call.signals, decided.signal];
  let result: Outcome | undefined;
  const decide = (outcome: Outcome): void => {
    result ??= outcome;
    decided.abort();
  };
  void first.outcome.then((outcome) => needsNoHedge(call, routes, outcome) && decide(outcome));
  for (let step = 1, delay = call.drawHedgeDelay(); ; step++) {
    // After the event loop was blocked, timers fire before it reads what has arrived meanwhile.
    await setImmediate();
    if (isAborted(signals) || call.remaining() <= 0) break;
    if (call.isCleanup) delay = Math.max(delay, Math.min(2 * delay, CLEANUP_DELAY_MAX));
    const [to, failed] = [routes.after(from, step), new AbortController()];
    const next = start(call, to, delay);
    open.add(next);
    const cancelDrop = after(HEDGE_LIFETIME * (call.wait + delay), () => next.attempt.exchange.cancel());
    void next.outcome.then((outcome) => {
      cancelDrop();
      if (!result && (isFinal(outcome) || isRefusedBatch(call, outcome))) {
        decide(outcome);
        if (!call.isCleanup && from.heard < first.attempt.began) routes.failOver(from, to);
      } else failed.abort();
      if (!outcome.response) open.delete(next);
      if (to !== routes.current) to.retire();
    });
    const left = call.options.sessionRemaining?.() ?? 0;
    const pause = left > 0 ? Math.min(delay, Math.max(left / routes.endpoints.length, SHORTEST_HEDGE_DELAY)) : delay;
    await sleep(Math.min(call.wait + pause, call.remaining()), [...signals, failed.signal]);
    // As in a failover, a failure leads on at once, with a backoff after each round.
    const round = step / routes.endpoints.length;
    if (failed.signal.aborted && Number.isInteger(round))
      await sleep(Math.min(backoff(round), pause / 2, call.remaining()), signals);
  }
  const losers = [...open].filter(({ attempt }) => attempt !== result?.attempt);
  for (const { attempt } of losers) attempt.exchange.cancel();
  const outcomes = await Promise.all(losers.map(({ outcome }) => outcome));
  if (outcomes.some(({ response }) => response)) call.noteDoubt();
  return result ?? first.outcome;
}
