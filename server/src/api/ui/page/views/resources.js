// Links to the resources that problems, sessions and the wait-for graph refer to, and the state of leases.

import { escapeText } from "../core/bytes.js"
import { duration, int } from "../core/format.js"
import { url } from "../core/route.js"
import { badge, muted, nameLink } from "../core/widgets.js"

/** @type {Record<pb.Resource.Kind, { page: string, title: string }>} */
const KINDS = {
    CLUSTER: { page: "cluster", title: "Cluster" },
    MEMBER: { page: "cluster", title: "Member" },
    LOCK: { page: "lock", title: "Lock" },
    SEMAPHORE: { page: "semaphore", title: "Semaphore" },
    QUEUE: { page: "queue", title: "Queue" },
    SCHEDULE: { page: "schedule", title: "Schedule" },
    SERVICE: { page: "service", title: "Service" },
    GROUP: { page: "group", title: "Group" },
    SHARD_GROUP: { page: "shard-group", title: "Shard group" },
    DOUBLE_BARRIER: { page: "barriers", title: "Double barrier" },
    NESTED_COMMAND: { page: "waits", title: "Nested command" },
    PREFIX: { page: "cluster", title: "Prefix" },
    USER: { page: "cluster", title: "User" },
}

/**
 * A member that is upgraded while the page is open may send an unknown kind.
 * @param {pb.Resource} [resource]
 */
export const kindOf = resource => KINDS[resource?.kind ?? "CLUSTER"] ?? KINDS.CLUSTER

/**
 * @param {pb.Resource} [resource]
 * @param {Record<string, string | undefined>} [parameters]
 */
export const resourceUrl = (resource, parameters) =>
    url(kindOf(resource).page, resource?.name, { queue: resource?.queue, ...parameters })

/**
 * Describes a resource that has no name, or whose name the user may not read.
 * @param {pb.Resource} [resource]
 */
const namelessText = resource => (resource?.kind === "NESTED_COMMAND" ? "a nested command" : "a resource that you may not read")

/** @param {pb.Resource} [resource] */
export const nameOf = resource => escapeText(resource?.name) || namelessText(resource)

/** @param {pb.Resource} [resource] */
export const resourceLink = resource =>
    resource?.name ? nameLink(kindOf(resource).page, resource.name, { queue: resource.queue }) : muted(namelessText(resource))

/**
 * Selects a lock or a semaphore in a request.
 * @param {pb.Resource} resource
 */
export const selector = ({ kind, name }) => (kind === "SEMAPHORE" ? { semaphore: name } : { lock: name })

/**
 * Whether a client renews its lease. The remaining time only matters if it does not.
 * @param {pb.LeaseStatus} [lease]
 */
export function leaseBadge(lease) {
    if (!lease) return muted("–")
    const ttl = `TTL: ${duration(lease.ttl_ms)}`
    if (lease.renewing) return badge("good", "Renewing", ttl)
    return badge("warn", int(lease.remaining_ms) > 0 ? `Not renewed, expires in ${duration(lease.remaining_ms)}` : "Expired", ttl)
}
