// The past holders of a lock.

import { dialogButton } from "../core/actions.js"
import { call } from "../core/api.js"
import { h } from "../core/dom.js"
import { count, duration, int } from "../core/format.js"
import { CLUSTER } from "../core/permissions.js"
import { query } from "../core/poll.js"
import { showMore, table } from "../core/table.js"
import { badge, loaded, relativeTime, section, sessionName } from "../core/widgets.js"

const HOLDS_PER_PAGE = 10

/** @type {Record<pb.PastHold.End, import("../core/dom.js").Child>} */
const ENDS = {
    NONE: badge("info", "Active"),
    RELEASED: "Released",
    EXPIRED: badge("warn", "Lease expired"),
    REVOKED: "Session closed",
    FORCED: badge("warn", "Released by force"),
    HANDED_OVER: "Handed over",
}

/** @param {string} lock */
export function holdHistory(lock) {
    const result = query("/v1/history", { lock, newest_first: true }, { seconds: 5 })
    const content = loaded(result, ({ holds = [], count }) => {
        if (holds.length === 0)
            return h("p", { class: "muted" }, count ? "No hold has been recorded." : "The cluster does not record holds.")
        const { rows, more } = showMore(`holds ${lock}`, holds, HOLDS_PER_PAGE)
        return [holdTable(rows), more]
    })
    return section("History", content, result.value && !result.value.count && enableButton())
}

/** @param {pb.PastHold[]} holds */
const holdTable = holds =>
    table("History", holds, hold => hold.number, [
        { title: "Holder", class: "name", cell: hold => sessionName(hold.session, hold.label ?? hold.value) },
        { title: "Acquired", cell: hold => relativeTime(hold.from_ms) },
        { title: "End", cell: hold => ENDS[hold.end ?? "NONE"] },
        { title: "Held for", class: "number", cell: hold => duration((int(hold.until_ms) || Date.now()) - int(hold.from_ms)) },
        { title: "Fencing token", class: "number minor", cell: hold => hold.fencing_token },
    ])

const enableButton = () =>
    dialogButton("Record holds", {
        changes: [CLUSTER],
        title: "Record the history of all locks?",
        text: "The cluster records every exclusive hold and leadership from now on, and drops the oldest records first.",
        fields: [{ name: "holds", label: "Holds to retain", value: 10_000, min: 1, required: true }],
        async run({ holds }) {
            await call("/v1/history/keep", { count: int(holds) })
            return `The cluster retains the last ${count(holds, "hold")}.`
        },
    })
