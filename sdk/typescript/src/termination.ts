// SIGTERM and SIGINT. The process has listeners only while something is subscribed.

import type { Cleanup } from "./async.js";

const SIGNALS = ["SIGTERM", "SIGINT"] as const;

/** The subscribers share one listener per signal, because Node.js warns about more than ten. */
const subscribers = new Set<() => void>();

function notify(): void {
  for (const subscriber of [...subscribers]) subscriber();
}

/** Calls `callback` on each SIGTERM and SIGINT, which then do not end the process. */
export function onTermination(callback: () => void): Cleanup {
  if (subscribers.size === 0) for (const signal of SIGNALS) process.on(signal, notify);
  subscribers.add(callback);
  return () => {
    subscribers.delete(callback);
    if (subscribers.size === 0) for (const signal of SIGNALS) process.off(signal, notify);
  };
}
