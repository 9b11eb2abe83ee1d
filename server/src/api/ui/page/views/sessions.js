// Sessions: every lease, with what it holds and waits for.

import { dialogButton } from "../core/actions.js"
import { call } from "../core/api.js"
import { escapeText } from "../core/bytes.js"
import { h } from "../core/dom.js"
import { duration, fromHex, hex } from "../core/format.js"
import { query } from "../core/poll.js"
import { url } from "../core/route.js"
import { pager, showMore, table } from "../core/table.js"
import { badge, code, commaList, empty, emptyList, facts, keyLink, loaded, muted, pageHeader, pageLink } from "../core/widgets.js"
import { queryList, searchBox, section, sessionName } from "../core/widgets.js"
import { jobLink } from "./jobs.js"
import { kindOf, leaseBadge, resourceLink } from "./resources.js"

export function sessionsPage() {
    const hint = "A session is a lease. Clients open one to hold locks, claim jobs or register instances."
    return [
        pageHeader("Sessions", { tools: searchBox("Search IDs, hosts and commands") }),
        loaded(queryList("/v1/session/list", {}), ({ sessions = [], next }) => [
            sessions.length > 0 ? sessionTable(sessions) : emptyList("sessions", hint),
            pager(next, sessions.length === 0),
        ]),
    ]
}

/**
 * @param {pb.SessionInfo} info
 * @param {boolean} waiting
 */
function resourcesOf({ uses = [] }, waiting) {
    const resources = uses.filter(use => !!use.waits === waiting).map(use => use.resource)
    return commaList([...new Map(resources.map(it => [`${it?.kind} ${it?.name}`, it])).values()].map(resourceLink))
}

/** @param {pb.SessionInfo[]} sessions */
const sessionTable = sessions =>
    table("Sessions", sessions, info => info.session, [
        {
            title: "Session",
            class: "name",
            cell: info => h("a", { class: "mono nowrap", href: url("lease", hex(info.session)) }, hex(info.session)),
        },
        { title: "Client", cell: info => escapeText(info.label) },
        { title: "Holds", cell: info => [resourcesOf(info, false), info.truncated && muted(" and more")] },
        { title: "Waits for", cell: info => resourcesOf(info, true) },
        { title: "Lease", cell: info => leaseBadge(info.lease) },
    ])

/** @param {pb.SessionInfo} info */
export const revokeButton = ({ session, label }) =>
    dialogButton("End session", {
        changes: [{ session }],
        title: `End the session of ${sessionName(session, label)}?`,
        text: "Its lease is revoked. Everything that it holds is released at once, while the client may still be working. A live client may open a new session.",
        danger: true,
        async run() {
            await call("/v3/lease/revoke", { ID: session })
            return "Ended the session."
        },
    })

/** @param {string} id */
export function sessionPage(id) {
    const session = fromHex(id)
    const parent = pageLink("leases", "Sessions")
    if (!session) return [pageHeader(code(id), { parent }), empty("Invalid session ID", "A session ID is a hexadecimal number.")]
    const result = query("/v1/session/describe", { session })
    const header = pageHeader(sessionName(session, result.value?.label), {
        parent,
        tools: result.value && revokeButton(result.value),
    })
    if (result.error?.reason === "NOT_FOUND")
        return [header, empty("No such session", "It has ended, or you may not read any of its keys.")]
    return [
        header,
        loaded(result, ({ lease, uses = [], truncated }) => [
            facts({ ID: code(id), Lease: leaseBadge(lease), TTL: lease && duration(lease.ttl_ms) }),
            section(
                "Holds and waits",
                uses.length > 0 ? useList(id, uses) : empty("The session holds nothing"),
                truncated && muted("Truncated"),
            ),
            keySection(session),
        ]),
    ]
}

/** @param {pb.SessionUse} use */
function role({ resource, waits }) {
    if (waits) return badge("warn", "Waits")
    if (resource?.kind === "QUEUE") return badge("info", "Claims a job")
    return resource?.kind === "LOCK" || resource?.kind === "SEMAPHORE" ? badge("info", "Holds") : badge("neutral", "Member")
}

/**
 * @param {string} id
 * @param {pb.SessionUse[]} uses
 */
function useList(id, uses) {
    const { rows, more } = showMore(`uses ${id}`, uses)
    return [
        table("Holds and waits", rows, use => JSON.stringify(use), [
            { title: "Resource", class: "name", cell: use => resourceLink(use.resource) },
            { title: "Type", cell: use => kindOf(use.resource).title },
            { title: "Role", cell: role },
            uses.some(use => use.id) && {
                title: "ID",
                cell: ({ id, resource }) => (id && resource?.kind === "QUEUE" ? jobLink(resource.name ?? "", id) : code(id)),
            },
            { title: "Fencing token", class: "number minor", cell: use => use.fencing_token },
        ]),
        more,
    ]
}

/**
 * The keys of a lease, if the user may read all of them.
 * @param {string} session
 */
function keySection(session) {
    const { keys = [] } = query("/v3/lease/timetolive", { ID: session, keys: true }, { seconds: 5 }).value ?? {}
    const { rows, more } = showMore(`keys ${session}`, keys)
    return (
        rows.length > 0 &&
        section("Keys", [table("Keys", rows, key => key, [{ title: "Key", class: "name", cell: key => keyLink(atob(key)) }]), more])
    )
}
