// The list of elections.

import { h } from "../core/dom.js"
import { duration, number, truncate } from "../core/format.js"
import { pager, table } from "../core/table.js"
import { code, commandHint, detail, emptyList, loaded, muted, nameLink, pageHeader, pageLink } from "../core/widgets.js"
import { queryList, searchBox, tally } from "../core/widgets.js"
import { holderCell } from "./locks.js"
import { problemBadges } from "./problems.js"
import { leaseBadge } from "./resources.js"

export function electionsPage() {
    const result = queryList("/v1/lock/list", { elections_only: true })
    const hint = commandHint("An election is listed while it has a candidate:", "batonctl elect NAME -- COMMAND")
    return [
        pageHeader("Elections", {
            status: result.value?.total && muted(number(result.value.total)),
            tools: searchBox("Search names, hosts and commands"),
        }),
        loaded(result, ({ locks = [], next }) => [
            locks.length > 0 ? electionTable(locks) : emptyList("elections", hint),
            pager(next, locks.length === 0),
            h(
                "p",
                { class: "muted" },
                "Only the SDKs record that a hold is a leadership. For other clients, this page lists every lock whose ",
                "holder publishes a value or that has a candidate with a priority. Any other election is under ",
                pageLink("locks", "Locks"),
                ". A tenure is a lower bound: it restarts when this member does.",
            ),
        ]),
    ]
}

/**
 * A foreign key blocks an election without leading it.
 * @param {pb.LockInfo} info
 */
const leaderOf = ({ holder }) => (holder?.foreign_key ? undefined : holder)

/** @param {pb.LockInfo} info */
function leaderCell(info) {
    if (!info.holder) return muted("No leader")
    const { label, value } = leaderOf(info) ?? {}
    return [holderCell(info), label && value && value !== label && detail(code(truncate(value, 200)))]
}

/** @param {pb.LockInfo[]} elections */
const electionTable = elections =>
    table("Elections", elections, ({ resource }) => resource?.name, [
        { title: "Name", class: "name", cell: ({ resource }) => [nameLink("election", resource?.name), problemBadges(resource)] },
        { title: "Leader", cell: leaderCell },
        { title: "Lease", class: "minor", cell: info => leaseBadge(leaderOf(info)?.lease) },
        { title: "Tenure", class: "number", cell: info => (leaderOf(info) ? duration(info.holder?.since_ms) : muted("–")) },
        { title: "Fencing token", class: "number minor", cell: info => leaderOf(info)?.fencing_token ?? muted("–") },
        { title: "Other candidates", class: "number", cell: info => tally(info.waiters) },
    ])
