// Service discovery and group membership.

import { isDeepStrictEqual } from "node:util";

import { acquire } from "./acquire.js";
import type { Core, SignalOptions } from "./core.js";
import type { Resource } from "./grant.js";
import { Membership } from "./membership.js";
import * as validate from "./validate.js";
import { Feed, type View } from "./view.js";

export type InstanceStatus = "READY" | "DRAINING" | "FAILING";

/** One registered process of a service. */
export interface Instance {
  address: string;
  id: string;
  weight: number;
  status: InstanceStatus;
  metadata: Readonly<Record<string, string>>;
}

export interface InstanceChanges {
  /** Load-balancing weight, relative to the other instances. Default: 1. */
  weight?: number | undefined;
  /** Default: `READY`. */
  status?: InstanceStatus | undefined;
  /** Application-defined attributes, such as a zone or a version. */
  metadata?: Readonly<Record<string, string>> | undefined;
}

export interface RegisterOptions extends InstanceChanges {
  /** ID within the service. A new registration with the same ID replaces the old one. Default: the address. */
  id?: string | undefined;
}

/** A member of a group. */
export interface Member {
  member: string;
  value: string;
}

const CHANGE_RULES = {
  weight: validate.integer(0),
  status: validate.oneOf("READY", "DRAINING", "FAILING"),
  metadata: validate.attributes,
};

/** A registered instance. It registers again after a session loss, and keeps the process alive. */
export class Registration extends Membership {
  /** Whether the instance is draining, for example after `batonctl service drain`. */
  get draining(): boolean {
    return this.isDraining;
  }

  /** Aborts when the instance first starts to drain. */
  get drainRequested(): AbortSignal {
    return this.drainSignal;
  }

  /** Changes the given attributes. Other clients see no gap. */
  async update(changes: InstanceChanges): Promise<void> {
    validate.options(changes, CHANGE_RULES);
    const defined = Object.fromEntries(Object.entries(structuredClone(changes)).filter(([, value]) => value !== undefined));
    await this.replace(defined);
  }

  /** Tells clients to send no new requests to this instance. */
  drain(): Promise<void> {
    return this.update({ status: "DRAINING" });
  }
}

/** A service whose instances register themselves. */
export class Service {
  readonly name: string;
  readonly #core: Core;

  /** @internal */
  constructor(core: Core, name: string) {
    validate.nonEmpty(name, "service name");
    this.name = name;
    this.#core = core;
  }

  /** Registers an instance at `address`, such as `10.0.0.7:8080`. */
  async register(address: string, options: RegisterOptions = {}): Promise<Registration> {
    validate.nonEmpty(address, "address");
    validate.options(options, { ...CHANGE_RULES, id: validate.nonEmpty });
    const resource: Resource = { kind: "service", name: this.name, fields: { instance: { address, ...structuredClone(options) } } };
    return new Registration(this.#core, await acquire(this.#core, resource, { timeout: Infinity, signals: [] }));
  }

  /** Lists the instances by ID, whatever their status. */
  async find(): Promise<Instance[]> {
    const response = await this.#core.transport.call<{ instances?: Partial<Instance>[] }>("/v1/service/find", {
      service: this.name,
    });
    return response.instances?.map(toInstance) ?? [];
  }

  /** Yields all instances by ID, at once and after changes. */
  watch(options: SignalOptions = {}): View<Instance[]> {
    return new Feed(this.#core, `view of service ${validate.show(this.name)}`, "/v1/service/changes", { service: this.name }).view(
      options,
      instanceLists,
    );
  }
}

function toInstance({ address = "", id = address, weight = 1, status = "READY", metadata = {} }: Partial<Instance>): Instance {
  return { address, id, weight, status, metadata };
}

/** A group of named members. */
export class Group {
  readonly name: string;
  readonly #core: Core;

  /** @internal */
  constructor(core: Core, name: string) {
    validate.nonEmpty(name, "group name");
    this.name = name;
    this.#core = core;
  }

  /** Joins the group, replacing any member with the same name. */
  async join(member: string, value = ""): Promise<Membership> {
    validate.nonEmpty(member, "member");
    validate.text(value, "value");
    const resource: Resource = { kind: "group", name: this.name, fields: { member, value } };
    return new Membership(this.#core, await acquire(this.#core, resource, { timeout: Infinity, signals: [] }));
  }

  /** Lists the members by name. */
  async members(): Promise<Member[]> {
    const { members = [] } = await this.#core.transport.call<{ members?: Partial<Member>[] }>("/v1/group/list", {
      group: this.name,
    });
    return members.map(({ member = "", value = "" }) => ({ member, value }));
  }
}

type Changes = { snapshot?: boolean; instances?: Partial<Instance>[]; removed?: string[] };

async function* instanceLists(responses: AsyncIterable<Changes>): AsyncGenerator<Instance[], void> {
  const known = new Map<string, Instance>();
  let last: Instance[] | undefined;
  for await (const changes of responses) {
    if (!changes.snapshot && !changes.instances && !changes.removed) continue;
    if (changes.snapshot) known.clear();
    for (const id of changes.removed ?? []) known.delete(id);
    for (const instance of changes.instances?.map(toInstance) ?? []) known.set(instance.id, instance);
    const instances = [...known.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
    if (!isDeepStrictEqual(instances, last)) yield [...instances];
    last = instances;
  }
}
