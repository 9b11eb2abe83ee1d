// The cluster: members, alarms, storage, quotas and write guards.

import { dialogButton } from "../core/actions.js"
import { BULK, call, toApiError } from "../core/api.js"
import { escapeText } from "../core/bytes.js"
import { h } from "../core/dom.js"
import { duration, hex, int, number, size } from "../core/format.js"
import { CLUSTER } from "../core/permissions.js"
import { poll, query } from "../core/poll.js"
import { actionsColumn, showMore, table } from "../core/table.js"
import { badge, code, detail, loaded, meter, muted, nameLink, pageHeader, section } from "../core/widgets.js"
import { guardTable } from "./guards.js"
import { clusterFacts, storeUsage } from "./overview.js"
import { overview, problemCallouts, problemsAt } from "./problems.js"

const STATUS_TIMEOUT_MS = 2500

/** The URL at which a browser can reach a member, if there is one. */
export const originOf = (/** @type {pb.ClusterMember} */ member) => member.client_urls?.find(url => /^https?:\/\//.test(url))

export function clusterPage() {
    const cluster = overview().value
    const members = cluster?.members ?? []
    const { alarms = [] } = query("/v3/maintenance/alarm", { action: "GET" }, { optional: true }).value ?? {}
    const { quotas = [] } = query("/v1/quota/list", {}, { seconds: 5, optional: true }).value ?? {}
    const { guards = [] } = query("/v1/guard/list", {}, { seconds: 5, optional: true }).value ?? {}
    return [
        pageHeader("Cluster", { tools: reclaimButton() }),
        problemCallouts(problemsAt("cluster")),
        cluster && clusterFacts(cluster),
        section(
            "Members",
            loaded(overview(), () => memberTable(members)),
        ),
        alarms.length > 0 && section("Alarms", alarmTable(alarms, members)),
        quotas.length > 0 && section("Quotas", quotaTable(quotas)),
        guards.length > 0 && section("Write guards", guardTable(guards)),
    ]
}

/**
 * Asks a member directly, because only it knows the size of its store and its current version.
 * @param {pb.ClusterMember} member
 */
function statusOf(member) {
    const origin = member.responding ? "" : originOf(member)
    if (origin === undefined || !member.reachable) return {}
    const options = { origin, timeoutMs: STATUS_TIMEOUT_MS, local: true }
    const fetch = async () => ({
        ...(await call("/v3/maintenance/status", {}, options)),
        version: (await call("/v1/capabilities", {}, options)).version,
    })
    return poll(`status ${member.id}`, fetch, { seconds: 3, optional: true })
}

/** @param {pb.ClusterMember} member */
function role(member) {
    if (member.leader) return badge("info", "Leader")
    if (member.observer) return "Observer"
    return member.learner ? "Learner" : "Follower"
}

/** @param {pb.ClusterMember} member */
function status(member) {
    if (!member.reachable) return badge("bad", member.name ? "Unreachable" : "Not started")
    return member.healthy || !overview().value?.has_quorum ? badge("good", "Up") : badge("warn", "Unhealthy")
}

/** @param {pb.ClusterMember} member */
function lastContact({ last_contact_ms }) {
    if (!last_contact_ms) return muted("–")
    return int(last_contact_ms) < 1000 ? `${last_contact_ms}\u00a0ms` : duration(last_contact_ms)
}

/** @param {pb.ClusterMember} member */
const memory = ({ resources: { memory_bytes, memory_limit_bytes } = {} }) =>
    memory_bytes ? [size(memory_bytes), memory_limit_bytes && detail(`of ${size(memory_limit_bytes)}`)] : muted("–")

/** @param {pb.ClusterMember} member */
function certificate({ resources: { certificate_remaining_ms: remaining } = {} }) {
    if (!remaining) return muted("–")
    return int(remaining) < 0 ? badge("bad", "Expired") : `${duration(remaining)} left`
}

/** @param {pb.ClusterMember[]} members */
function memberTable(members) {
    /** @param {pb.ClusterMember} member */
    function store(member) {
        const { value, error } = statusOf(member)
        if (error) return muted(error.isTransient ? "Not reachable from this browser" : "–")
        return value && storeUsage(value.dbSizeInUse, value.dbSizeQuota)
    }
    /** @param {pb.ClusterMember} member */
    function address(member) {
        const origin = originOf(member)
        return origin && !member.responding
            ? h("a", { class: "mono", href: `${origin}/ui/` }, origin)
            : code(member.client_urls?.[0])
    }
    return table("Members", members, member => member.id, [
        {
            title: "Member",
            class: "name",
            cell: member => [
                escapeText(member.name) || hex(member.id),
                h("div", { class: "detail nowrap" }, address(member)),
                member.responding && detail("Serves this page"),
            ],
        },
        { title: "Role", cell: role },
        { title: "Status", cell: status },
        { title: "Lag", class: "number", cell: ({ lag }) => (lag ? number(lag) : muted("–")) },
        { title: "Last contact", class: "number", cell: lastContact },
        { title: "Store", class: "nowrap", cell: store },
        { title: "Memory", class: "minor nowrap", cell: memory },
        { title: "Certificate", class: "minor nowrap", cell: certificate },
        { title: "Version", class: "minor", cell: member => statusOf(member).value?.version },
    ])
}

const reclaimButton = () =>
    dialogButton("Reclaim space", {
        changes: [CLUSTER],
        title: "Compact the store?",
        text: "All earlier versions of all keys are deleted. Reads and watches at an earlier revision fail afterwards.",
        submit: "Compact",
        danger: true,
        async run() {
            const revision = (await call("/v3/maintenance/status", {})).header?.revision
            try {
                await call("/v3/kv/compaction", { revision, physical: true }, BULK)
            } catch (error) {
                if (!toApiError(error).isCompacted) throw error
            }
            return `Compacted the store up to revision ${revision}.`
        },
    })

/**
 * @param {pb.etcd.AlarmMember[]} alarms
 * @param {pb.ClusterMember[]} members
 */
const alarmTable = (alarms, members) =>
    table("Alarms", alarms, ({ alarm, memberID }) => `${alarm} ${memberID}`, [
        { title: "Alarm", class: "name", cell: ({ alarm = "NONE" }) => badge("bad", alarm) },
        { title: "Member", cell: ({ memberID }) => members.find(member => member.id === memberID)?.name ?? hex(memberID) },
        actionsColumn(alarm =>
            dialogButton("Clear", {
                changes: [CLUSTER],
                title: `Clear the ${alarm.alarm} alarm?`,
                text:
                    alarm.alarm === "CORRUPT"
                        ? "Writes resume, although a member's data may differ from that of the others. Replace that member first."
                        : "The alarm is raised again if the store is still over its quota.",
                danger: true,
                async run() {
                    await call("/v3/maintenance/alarm", { ...alarm, action: "DEACTIVATE" })
                    return "Cleared the alarm."
                },
            }),
        ),
    ])

/** @param {pb.Quota[]} quotas */
function quotaTable(quotas) {
    /** @type {(used: string | undefined, limit: string | undefined, format: typeof size) => import("../core/dom.js").Child} */
    const usage = (used, limit, format) =>
        limit ? [meter(int(used), int(limit), "Share of the quota in use"), `${format(used)} of ${format(limit)}`] : format(used)
    const { rows, more } = showMore("quotas", quotas)
    return [
        table("Quotas", rows, ({ prefix, queue, user }) => JSON.stringify([prefix, queue, user]), [
            {
                title: "Applies to",
                class: "name",
                cell: ({ prefix, queue, user }) =>
                    queue ? ["Queue ", nameLink("queue", queue)] : [user ? "User " : "Prefix ", code(user ?? prefix)],
            },
            { title: "Size", cell: quota => !quota.user && usage(quota.used_bytes, quota.max_bytes, size) },
            { title: "Keys or jobs", cell: quota => !quota.user && usage(quota.used_keys, quota.max_keys, number) },
            { title: "Requests per second", class: "number", cell: quota => quota.user && number(quota.rate) },
        ]),
        more,
    ]
}
