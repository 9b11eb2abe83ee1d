// One lock, election or semaphore: why its waiters wait, its wait queue, its write guards and its history.

import { dialogButton } from "../core/actions.js"
import { call } from "../core/api.js"
import { escapeText } from "../core/bytes.js"
import { h } from "../core/dom.js"
import { count, duration, int, number, truncate } from "../core/format.js"
import { query } from "../core/poll.js"
import { route } from "../core/route.js"
import { actionsColumn, PAGE_SIZE, pager, showMore, table } from "../core/table.js"
import { badge, callout, code, empty, keyLink, loaded, muted, pageHeader, pageLink, section, sessionName } from "../core/widgets.js"
import { addGuardButton, guardTable } from "./guards.js"
import { holdHistory } from "./hold-history.js"
import { placeLink, typeOf } from "./locks.js"
import { problemBadges } from "./problems.js"
import { leaseBadge, selector } from "./resources.js"
import { waitGraph } from "./wait-graph.js"
import { deadlockCallouts, waitList } from "./waits.js"

const HOLDER_WAITS_PER_PAGE = 5

/**
 * @param {pb.Resource & { name: string }} resource
 * @param {boolean} [isElection] Whether to show an election, even if the server cannot tell it from a lock.
 */
export function lockPage(resource, isElection) {
    const { name, kind } = resource
    const { after } = route().parameters
    const request = { ...selector(resource), most: PAGE_SIZE }
    // Only the first page has the summary, the wait-for graph and the write guards.
    const result = query("/v1/lock/describe", request)
    const page = after ? query("/v1/lock/describe", { ...request, after }) : result
    const info = { ...result.value?.info, resource, election: isElection ?? result.value?.info?.election }
    return [
        pageHeader(code(name), {
            parent: isElection ? pageLink("elections", "Elections") : pageLink("locks", "Locks"),
            status: result.value && [badge("neutral", typeOf(info)), problemBadges(resource)],
            tools: result.value && [
                kind === "SEMAPHORE" && !!(info.limit || info.holder || info.waiters) && limitButton(name, info),
                info.holder && !info.holder.foreign_key && askButton(resource),
            ],
        }),
        loaded(result, ({ graph = {}, guards = [] }) => [
            deadlockCallouts(graph),
            summary(info),
            loaded(page, ({ places = [], next }) => [
                holderWaits(places, graph),
                places.length > 0 && placeTable(info, places, !after),
                pager(next, places.length === 0),
            ]),
            graph.edges && section("Related waits", waitGraph(graph)),
            kind === "LOCK" && [
                section(
                    "Write guards",
                    guards.length > 0 ? guardTable(guards) : h("p", { class: "muted" }, "No key prefix requires this lock."),
                    addGuardButton(name),
                ),
                holdHistory(name),
            ],
        ]),
    ]
}

/**
 * Lists what the holders' sessions wait for, unless the explanation of a cycle does.
 * @param {pb.Place[]} places
 * @param {pb.WaitGraph} graph
 */
function holderWaits(places, { edges = [], deadlocks = [], possible_deadlocks = [] }) {
    const holders = new Set(places.filter(place => place.holds).map(place => place.session))
    /** @param {pb.WaitEdge} edge */
    const keyOf = ({ waiter, resource }) => `${waiter?.session} ${resource?.kind} ${resource?.name}`
    const waits = new Map(edges.filter(edge => holders.has(edge.waiter?.session)).map(edge => [keyOf(edge), edge]))
    for (const edge of [...deadlocks, ...possible_deadlocks].flatMap(cycle => cycle.edges ?? [])) waits.delete(keyOf(edge))
    const { rows, more } = showMore("holder waits", [...waits.values()], HOLDER_WAITS_PER_PAGE)
    return (
        rows.length > 0 && callout("info", `${holders.size > 1 ? "A" : "The"} holder's session is waiting:`, waitList(rows), more)
    )
}

/** @param {pb.LockInfo} info */
function summary({ resource, holder, holders = 0, waiters, longest_wait_ms, election, permits, limit }) {
    const isSemaphore = resource?.kind === "SEMAPHORE"
    if (holder?.foreign_key) {
        const explanation = holder.session
            ? [
                  " is first in the wait queue until ",
                  placeLink(holder),
                  " releases it. It belongs to a nested name or to another recipe, so rename one of the two.",
              ]
            : " is first in the wait queue until it is deleted, because it belongs to no client."
        return callout("bad", h("strong", null, "Blocked"), ": the key ", keyLink(atob(holder.foreign_key)), explanation)
    }
    if (!holder && !waiters && isSemaphore && !limit) return empty("The semaphore does not exist")
    if (!holder && !waiters && !isSemaphore) return empty(election ? "No leader and no candidates" : "The lock is free")
    const held = isSemaphore
        ? h("strong", null, `${number(permits)} of ${count(limit, "permit")} held.`)
        : holder && [
              h("strong", null, placeLink(holder)),
              holders > 1
                  ? ` and ${count(holders - 1, "other")} hold it in shared mode.`
                  : ` has ${election ? "led" : "held it"} for ${duration(holder.since_ms)}.`,
          ]
    const noun = election ? "candidate" : "client"
    const waiting = waiters
        ? ` ${count(waiters, `${noun} is`, `${noun}s are`)} waiting, for ${waiters > 1 ? "up to " : ""}${duration(longest_wait_ms)}.`
        : ` No ${noun} is waiting.`
    const lease = holder?.lease
    return [
        callout("info", held, waiting),
        lease &&
            !lease.renewing &&
            callout(
                "warn",
                `The holder has not renewed its lease, and may have crashed. Its hold expires in ${duration(lease.remaining_ms)}.`,
            ),
    ]
}

/**
 * @param {pb.LockInfo & { resource: pb.Resource }} info
 * @param {pb.Place[]} places
 * @param {boolean} isFirstPage Positions are only known on the first page.
 */
function placeTable(info, places, isFirstPage) {
    const holders = places.filter(place => place.holds).length
    const [title, holder, waiter] = info.election
        ? ["Leader and candidates", "Leader", "Candidate"]
        : ["Holders and waiters", "Holder", "Waiter"]
    /** @type {(place: pb.Place, index: number) => import("../core/dom.js").Child} */
    function position({ foreign_key, holds, read, priority, release_requested }, index) {
        if (foreign_key) return badge("bad", "Foreign key")
        return [
            holds ? badge("info", holder) : isFirstPage ? `${waiter} ${number(index - holders + 1)}` : waiter,
            read && muted(" shared"),
            priority !== undefined && muted(` priority ${priority}`),
            release_requested && [" ", badge("warn", "Asked to release")],
        ]
    }
    return table(title, places, place => `${place.fencing_token} ${place.session}`, [
        { title: "Position", class: "nowrap", cell: position },
        {
            title: "Client",
            class: "name",
            cell: place => (place.foreign_key ? keyLink(atob(place.foreign_key)) : placeLink(place)),
        },
        places.some(place => place.value && place.label && place.value !== place.label) && {
            title: "Value",
            class: "minor",
            cell: place => code(truncate(place.value ?? "", 200)),
        },
        { title: "Lease", cell: place => leaseBadge(place.lease) },
        info.resource.kind === "SEMAPHORE" && { title: "Permits", class: "number", cell: place => number(place.permits) },
        { title: "Duration", class: "number", cell: place => duration(place.since_ms) },
        { title: "Fencing token", class: "number minor", cell: place => place.fencing_token },
        actionsColumn(place =>
            place.priority !== undefined && !place.holds ? handOverButton(info, place) : releaseButton(info, place),
        ),
    ])
}

/**
 * @param {pb.LockInfo & { resource: pb.Resource }} info
 * @param {pb.Place} place
 */
function releaseButton({ resource, holders = 0 }, { session, label, value, holds, foreign_key, fencing_token }) {
    const client = sessionName(session, label ?? value?.slice(0, 200))
    const run = async () => {
        const { released } = await call("/v1/release", { ...selector(resource), fencing_token, forced: true })
        return !released ? "The entry had already left the wait queue." : foreign_key ? "Deleted the key." : `Removed ${client}.`
    }
    if (foreign_key) {
        const text = [keyLink(atob(foreign_key)), session && ` belongs to ${client}, which may still be working under it.`]
        return dialogButton("Delete key", { changes: [{ resource }], title: "Delete this key?", text, danger: true, run })
    }
    if (!holds)
        return dialogButton("Remove", {
            changes: [{ resource }],
            title: `Remove ${client}?`,
            text: "The waiter loses its position in the wait queue.",
            danger: true,
            run,
        })
    const effect =
        resource.kind === "SEMAPHORE"
            ? "The permits become free at once"
            : holders > 1
              ? `A writer still has to wait for ${count(holders - 1, "other reader")}, but no longer for this one`
              : "The next waiter acquires at once"
    const text = `${effect}, although ${client} may still be working. Only writes that check the fencing token are safe.`
    return dialogButton("Force release", {
        changes: [{ resource }],
        title: `Force the release of ${escapeText(resource.name)}?`,
        text,
        danger: true,
        run,
    })
}

/**
 * @param {pb.LockInfo} info
 * @param {pb.Place} candidate
 */
const handOverButton = ({ resource, holder }, { session, label }) =>
    dialogButton("Make leader", {
        changes: [{ resource }, { session }],
        title: `Transfer the leadership to ${sessionName(session, label)}?`,
        text: "The current leader loses its leadership at once, and may still be working.",
        danger: true,
        async run() {
            await call("/v1/hand-over", { election: resource?.name, fencing_token: holder?.fencing_token, session })
            return "Transferred the leadership."
        },
    })

/** @param {pb.Resource} resource */
const askButton = resource =>
    dialogButton("Ask to release", {
        changes: [{ resource }],
        title: `Ask the holders of ${escapeText(resource.name)} to release?`,
        text: "The request is advisory: each holder decides what to do.",
        fields: [{ name: "reason", label: "Reason", placeholder: "Optional" }],
        async run({ reason }) {
            const { asked } = await call("/v1/ask-to-release", { ...selector(resource), reason })
            return `Asked ${count(asked, "holder")} to release.`
        },
    })

/**
 * @param {string} semaphore
 * @param {pb.LockInfo} info
 */
const limitButton = (semaphore, info) =>
    dialogButton("Set limit", {
        changes: [{ resource: info.resource }],
        title: `Change the limit of ${escapeText(semaphore)}?`,
        text: "Lowering the limit does not revoke permits that are already held.",
        fields: [{ name: "limit", label: "Permits", value: info.limit, min: 1, required: true }],
        async run({ limit }) {
            await call("/v1/semaphore/limit", { semaphore, limit: int(limit) })
            return `The semaphore now has ${count(limit, "permit")}.`
        },
    })
