// The holders and waiters of a lock, semaphore or election, and requests to its holders.

import { race } from "./async.js";
import type { Core } from "./core.js";
import { describe, type Resource } from "./grant.js";
import * as validate from "./validate.js";
import { int64, type Place } from "./wire.js";

/** A holder or waiter. */
export interface Participant {
  /** Fencing token. A candidate with a priority gets a new one when it is elected. */
  token: bigint;
  session: bigint;
  value: string;
  /** Label of the session, such as its host, PID and program. */
  label: string;
  shared: boolean;
  /** 0 except for a semaphore. */
  permits: number;
  /** Only a waiting candidate can have one. */
  priority: number | undefined;
}

/** The state of a lock, semaphore or election. */
export interface LockStatus {
  holders: Participant[];
  /** In order of succession. */
  waiters: Participant[];
  /** Total number of a semaphore's permits, once it is set. */
  limit: number | undefined;
}

/** @internal Includes this client's earlier requests. */
export async function status(core: Core, kind: Resource["kind"], name: string): Promise<LockStatus> {
  const joining = core.joining.get(describe({ kind, name }));
  if (joining) await race(joining, [], core.settings.commandTimeout);
  type Response = { places?: Place[]; candidates?: Place[]; limit?: number };
  const { places = [], candidates = [], limit } = await core.transport.call<Response>("/v1/line", { [kind]: name });
  const all = [...places, ...candidates].filter((place) => !place.foreign_key);
  return { holders: all.filter((p) => p.holds).map(toParticipant), waiters: all.filter((p) => !p.holds).map(toParticipant), limit };
}

/** @internal */
export async function askToRelease(core: Core, kind: Resource["kind"], name: string, reason: string): Promise<number> {
  validate.text(reason, "reason");
  return (await core.transport.write<{ asked?: number }>("/v1/ask-to-release", { [kind]: name, reason })).asked ?? 0;
}

function toParticipant({
  fencing_token,
  session,
  value = "",
  label = "",
  read = false,
  permits = 0,
  priority,
}: Place): Participant {
  return { token: int64(fencing_token), session: int64(session), value, label, shared: read, permits, priority };
}
