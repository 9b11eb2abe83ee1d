// The list of locks, elections and semaphores.

import { h } from "../core/dom.js"
import { count, duration, number } from "../core/format.js"
import { route, urlWith } from "../core/route.js"
import { pager, table } from "../core/table.js"
import { commandHint, detail, emptyList, loaded, muted, pageHeader, queryList, searchBox } from "../core/widgets.js"
import { keyLink, nameLink, sessionLink, tally } from "../core/widgets.js"
import { problemBadges } from "./problems.js"
import { kindOf, leaseBadge, resourceLink } from "./resources.js"

/** @param {pb.LockInfo} info */
export const typeOf = ({ election, resource }) => (election ? "Election" : kindOf(resource).title)

/** @param {pb.Place} place */
export const placeLink = ({ session, label, value }) => sessionLink(session, label ?? value?.slice(0, 200))

export function locksPage() {
    const byWaiters = route().parameters.order === "waiters"
    const result = queryList("/v1/lock/list", { order: byWaiters ? "WAITERS" : "NAME" })
    /** @type {(text: string, order: string, isCurrent: boolean) => import("../core/dom.js").Child} */
    const sort = (text, order, isCurrent) =>
        h("a", { class: "button", href: urlWith({ order }), "aria-current": isCurrent && "true" }, text)
    const hint = commandHint("Locks and elections are listed while a client holds them:", "batonctl lock NAME -- COMMAND")
    return [
        pageHeader("Locks", {
            status: result.value?.total && muted(number(result.value.total)),
            tools: [
                sort("By name", "", !byWaiters),
                sort("By waiters", "waiters", byWaiters),
                searchBox("Search names, hosts and commands"),
            ],
        }),
        loaded(result, ({ locks = [], next }) => [
            locks.length > 0 ? lockTable(locks) : emptyList("locks, elections or semaphores", hint),
            pager(next, locks.length === 0),
        ]),
    ]
}

/** @param {pb.LockInfo} info */
function nameCell(info) {
    const { resource } = info
    const permits = resource?.kind === "SEMAPHORE" && `, ${number(info.permits)} of ${count(info.limit, "permit")} held`
    const link = info.election ? nameLink("election", resource?.name) : resourceLink(resource)
    return [link, problemBadges(resource), typeOf(info) !== "Lock" && detail(typeOf(info), permits)]
}

/** @param {pb.LockInfo} info */
export function holderCell({ holder, holders = 0 }) {
    if (!holder) return muted("Free")
    if (holder.foreign_key) return [h("span", { class: "bad" }, "Blocked by "), keyLink(atob(holder.foreign_key))]
    return [placeLink(holder), holders > 1 && muted(` and ${count(holders - 1, "other")}`)]
}

/** @param {pb.LockInfo[]} locks */
export const lockTable = locks =>
    table("Locks", locks, ({ resource }) => `${resource?.kind} ${resource?.name}`, [
        { title: "Name", class: "name", cell: nameCell },
        { title: "Holder", cell: holderCell },
        { title: "Lease", class: "minor", cell: ({ holder }) => holder && leaseBadge(holder.lease) },
        { title: "Held for", class: "number", cell: ({ holder }) => holder && duration(holder.since_ms) },
        { title: "Waiters", class: "number", cell: info => tally(info.waiters) },
        {
            title: "Longest wait",
            class: "number minor",
            cell: info => (info.waiters ? duration(info.longest_wait_ms) : muted("–")),
        },
    ])
