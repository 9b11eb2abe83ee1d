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

/** A key under a name that blocks it without holding it or waiting for it. */
export interface Blocker {
  /** Invalid UTF-8 is replaced. */
  key: string;
  /** The key's create revision. The key blocks the waiters that have a greater token. */
  token: bigint;
  /** ID of the key's lease. A key without one (0) blocks until it is deleted. */
  session: bigint;
  /** Label of the session, if any. */
  label: string;
}

/** The state of a lock, semaphore or election. */
export interface LockStatus {
  holders: Participant[];
  /** In order of succession. */
  waiters: Participant[];
  /** Total number of a semaphore's permits, once it is set. */
  limit: number | undefined;
  /**
   * Foreign keys, oldest first: keys under the name that block it without holding it or waiting for
   * it, such as the holder of a nested name. The server may list only the oldest.
   */
  blockers: Blocker[];
}

/** @internal Includes this client's earlier requests. */
export async function status(core: Core, kind: Resource["kind"], name: string): Promise<LockStatus> {
  const joining = core.joinOrder.pending(describe({ kind, name }));
  if (joining) await race(joining, [], core.settings.commandTimeout);
  type Response = { places?: Place[]; candidates?: Place[]; limit?: number };
  const { places = [], candidates = [], limit } = await core.transport.call<Response>("/v1/line", { [kind]: name });
  const all = [...places, ...candidates].filter((place) => !place.foreign_key);
  return {
    holders: all.filter((place) => place.holds).map(toParticipant),
    waiters: all.filter((place) => !place.holds).map(toParticipant),
    limit,
    blockers: places.filter((place) => place.foreign_key).map(toBlocker),
  };
}

/** @internal */
export async function askToRelease(core: Core, kind: Resource["kind"], name: string, reason: string): Promise<number> {
  validate.text(reason, "reason");
  return (await core.transport.write<{ asked?: number }>("/v1/ask-to-release", { [kind]: name, reason })).asked ?? 0;
}

function toBlocker({ foreign_key = "", fencing_token, session, label = "" }: Place): Blocker {
  return { key: Buffer.from(foreign_key, "base64").toString(), token: int64(fencing_token), session: int64(session), label };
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
