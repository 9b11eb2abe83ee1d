// Paces the starts of job handlers, so that synchronous ones leave the event loop time for renewals and outcomes.

import { setImmediate as nextTurn } from "node:timers/promises";

import { race } from "./async.js";
import { now } from "./clock.js";

/** Time that handlers may take before the event loop gets a turn. A turn per handler would throttle a busy process. */
const SLICE = 10;
/** A handler that takes this long has blocked the event loop. One turn is then too little, because an exchange needs several. */
const BLOCKED = 100;
/** Limits the wait for pending I/O during an outage. */
const FLUSH_TIMEOUT = 1000;

// All workers of a process share its event loop, and therefore this state.
let tail: Promise<unknown> = Promise.resolve();
let spent = 0;

/**
 * Calls `start` after the starts that were requested earlier, and resolves with its result once the next one may follow. If `start`
 * has blocked the event loop, that is after `flush`, which waits for the pending I/O.
 */
export function paced<T>(start: () => T, flush: () => Promise<unknown>): Promise<T> {
  const started = tail.then(async () => {
    const began = now();
    const result = start();
    // The tick follows all microtasks, so the time includes the code after an `await` that did not wait for anything.
    await new Promise((resolve) => process.nextTick(resolve));
    const elapsed = now() - began;
    if (elapsed >= BLOCKED) await race(flush(), [], FLUSH_TIMEOUT);
    spent += elapsed;
    if (spent >= SLICE) {
      spent = 0;
      await nextTurn();
    }
    return result;
  });
  tail = started.catch(() => undefined);
  return started;
}
