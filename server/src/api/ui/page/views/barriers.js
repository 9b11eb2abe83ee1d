// Barriers. A simple barrier is an ordinary key with the barrier's name, so it can be looked up but not listed.

import { dialogButton } from "../core/actions.js"
import { call } from "../core/api.js"
import { encode, escapeText } from "../core/bytes.js"
import { h } from "../core/dom.js"
import { count, int, number } from "../core/format.js"
import { query } from "../core/poll.js"
import { route } from "../core/route.js"
import { pager, table } from "../core/table.js"
import {
    badge,
    callout,
    code,
    commaList,
    emptyList,
    keyLink,
    loaded,
    muted,
    nameLink,
    pageHeader,
    pageLink,
} from "../core/widgets.js"
import { queryList, searchBox, section, sessionLink } from "../core/widgets.js"

export function barriersPage() {
    const { q } = route().parameters
    const list = loaded(queryList("/v1/barrier/list", {}), ({ barriers = [], next }) => [
        barriers.length > 0
            ? doubleBarrierTable(barriers)
            : emptyList("double barriers", "A double barrier is listed while it has a participant."),
        pager(next, barriers.length === 0),
    ])
    return [
        pageHeader("Barriers", { tools: searchBox("Name of a barrier") }),
        q ? barrierState(q) : h("p", { class: "muted" }, "Enter the name of a simple barrier to see whether it is closed."),
        section("Double barriers", list),
    ]
}

/** @param {string} name */
export const barrierPage = name => [pageHeader(code(name), { parent: pageLink("barriers", "Barriers") }), barrierState(name)]

/** @param {string} barrier */
function barrierState(barrier) {
    const open = dialogButton("Open", {
        changes: [{ key: btoa(encode(barrier)) }],
        title: `Open ${escapeText(barrier)}?`,
        text: "All clients that wait at the barrier proceed. The key with the barrier's name is deleted.",
        danger: true,
        async run() {
            await call("/v1/barrier/open", { barrier })
            return `Opened ${escapeText(barrier)}.`
        },
    })
    return loaded(query("/v3/kv/range", { key: btoa(encode(barrier)) }), ({ kvs }) => {
        const pair = kvs?.[0]
        const link = nameLink("barrier", barrier)
        if (pair?.value) return callout("neutral", keyLink(encode(barrier)), " has a value, so it is not a barrier.")
        return pair
            ? callout("warn", link, " is closed: clients wait until it is opened. ", open)
            : callout("good", link, " is open.")
    })
}

/** @param {pb.DoubleBarrierInfo[]} barriers */
const doubleBarrierTable = barriers =>
    table("Double barriers", barriers, info => info.barrier, [
        { title: "Barrier", class: "name", cell: info => code(info.barrier) },
        {
            title: "State",
            cell: ({ ready, size, present }) =>
                ready
                    ? badge("good", "All have arrived")
                    : badge("warn", `Waits for ${count(int(size) - int(present), "more participant")}`),
        },
        { title: "Present", class: "number", cell: ({ present, size }) => `${number(present)} of ${number(size)}` },
        {
            title: "Participants",
            cell: ({ members = [], present }) => [
                commaList(members.map(({ session, member }) => sessionLink(session, member))),
                int(present) > members.length && muted(` and ${number(int(present) - members.length)} more`),
            ],
        },
    ])
