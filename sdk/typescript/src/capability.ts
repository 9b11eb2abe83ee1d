// The capabilities that the newer features of jobs need. An older server refuses their fields, or lacks their calls.

import type { Core } from "./core.js";
import { Unsupported } from "./errors.js";
import type { CallOptions } from "./transport.js";

/** @internal */
export type Capability = "job-options" | "job-relations" | "job-pipelines";

/** Only a positive result is reused, because a cluster gains capabilities during an upgrade. */
const known = new WeakMap<Core, string[]>();

/** @internal */
export function unsupported(capability: Capability, feature: string): Unsupported {
  return new Unsupported(`${feature} needs the capability "${capability}", which the cluster lacks; upgrade all members`);
}

/** @internal Throws `Unsupported` unless the cluster has the capability. */
export async function requireCapability(core: Core, capability: Capability, feature: string, options?: CallOptions): Promise<void> {
  if (known.get(core)?.includes(capability)) return;
  const { features } = await core.transport.call<{ features?: string[] }>("/v1/capabilities", {}, options);
  if (!features?.includes(capability)) throw unsupported(capability, feature);
  known.set(core, features);
}
