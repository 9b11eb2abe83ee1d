// The capability that the newer features of jobs need. An older server refuses their fields, or lacks their calls.

import type { Core } from "./core.js";
import { Unsupported } from "./errors.js";
import type { CallOptions } from "./transport.js";

const JOB_OPTIONS = "job-options";

/** Only a positive result is cached, because a cluster gains the capability during an upgrade. */
const capable = new WeakSet<Core>();

/** @internal */
export function noJobOptions(feature: string): Unsupported {
  return new Unsupported(`${feature} needs the capability "${JOB_OPTIONS}", which the cluster lacks; upgrade all members`);
}

/** @internal Throws `Unsupported` unless the cluster has the capability. */
export async function requireJobOptions(core: Core, feature: string, options?: CallOptions): Promise<void> {
  if (capable.has(core)) return;
  const { features } = await core.transport.call<{ features?: string[] }>("/v1/capabilities", {}, options);
  if (!features?.includes(JOB_OPTIONS)) throw noJobOptions(feature);
  capable.add(core);
}
