// Cancellation and timers. No timer or socket of the SDK keeps the process alive; only `keepAlive` does.

import { now } from "./clock.js";

/** Node.js fires a longer timer immediately. */
const TIMER_MAX = 2 ** 31 - 1;
/** Node.js keeps a list for each distinct delay. Most timers are cancelled early, so all long ones begin with this delay. */
const FIRST_DELAY_MAX = 1000;

export type Cleanup = () => void;
export type Signals = readonly (AbortSignal | undefined)[];

const NO_CLEANUP: Cleanup = () => undefined;

/** Calls `callback` after `ms`, which may be `Infinity`. */
export function after(ms: number, callback: () => void): Cleanup {
  if (ms === Infinity) return NO_CLEANUP;
  const due = now() + ms;
  const fire = (): void => {
    const left = due - now();
    if (left > 0) timer = setTimeout(fire, Math.min(Math.ceil(left), TIMER_MAX)).unref();
    else callback();
  };
  let timer = setTimeout(fire, Math.min(Math.max(Math.ceil(ms), 1), FIRST_DELAY_MAX)).unref();
  return () => clearTimeout(timer);
}

let keepers = 0;
let keeper: NodeJS.Timeout | undefined;

/** Keeps the process alive until the returned function is called. */
export function keepAlive(): Cleanup {
  if (keepers++ === 0) keeper = setInterval(() => undefined, TIMER_MAX);
  let isDone = false;
  return () => {
    if (!isDone && --keepers === 0) clearInterval(keeper);
    isDone = true;
  };
}

/** Keeps the process alive until `promise` settles. */
export function foreground<T>(promise: Promise<T>): Promise<T> {
  return promise.finally(keepAlive());
}

const subscribers = new WeakMap<AbortSignal, Set<(reason: unknown) => void>>();

/** Shares one event listener per signal, because adding a listener scans all existing ones. */
function subscribersOf(signal: AbortSignal): Set<(reason: unknown) => void> {
  return subscribers.getOrInsertComputed(signal, () => {
    const created = new Set<(reason: unknown) => void>();
    signal.addEventListener("abort", () => created.forEach((notify) => notify(signal.reason)), { once: true });
    return created;
  });
}

/** Calls `callback` when one of the signals aborts, or immediately if one has. */
export function onAbort(signals: Signals, callback: (reason: unknown) => void): Cleanup {
  const sets: Set<(reason: unknown) => void>[] = [];
  for (const signal of signals) {
    if (signal?.aborted) {
      callback(signal.reason);
      return NO_CLEANUP;
    }
    if (signal) sets.push(subscribersOf(signal));
  }
  const cleanup = (): void => {
    for (const set of sets) set.delete(notify);
  };
  const notify = (reason: unknown): void => {
    cleanup();
    callback(reason);
  };
  for (const set of sets) set.add(notify);
  return cleanup;
}

export function throwIfAborted(signals: Signals): void {
  for (const signal of signals) signal?.throwIfAborted();
}

export function isAborted(signals: Signals): boolean {
  return signals.some((signal) => signal?.aborted);
}

export const TIMED_OUT = Symbol("timed out");

/** Waits for `promise` for at most `ms`. Rejects with the reason of a signal that aborts first. */
export async function race<T>(promise: Promise<T>, signals: Signals, ms = Infinity): Promise<T | typeof TIMED_OUT> {
  const cleanups: Cleanup[] = [];
  try {
    return await new Promise((resolve, reject) => {
      promise.then(resolve, reject);
      cleanups.push(
        onAbort(signals, reject),
        after(ms, () => resolve(TIMED_OUT)),
      );
    });
  } finally {
    cleanups.forEach((cleanup) => cleanup());
  }
}

/** Waits for `ms`, or until one of the signals aborts. Never rejects. */
export async function sleep(ms: number, signals: Signals): Promise<void> {
  await race(new Promise(() => undefined), signals, ms).catch(() => undefined);
}
