// Locks and elections: all of them, and each with its line.

import { call } from "./api.js"
import { label, prefixEnd } from "./bytes.js"
import { h } from "./dom.js"
import { count, duration, hex, number } from "./format.js"
import { lines, live, versionOf, who } from "./live.js"
import {
    ago,
    ask,
    firstOf,
    heading,
    keyLink,
    lockLink,
    reading,
    ROWS,
    sessionLink,
    table,
    timeLeft,
    timeLeftText,
} from "./parts.js"
import { changed, read } from "./reads.js"
import { mayWrite } from "./rights.js"
import { semaphoreList } from "./semaphores.js"
import { actorOf, chain, deadlocks, isDeadlock, match, remembered } from "./waits.js"

let filter = ""
let order = "name"

/** As many lines does the overview show. */
const LONGEST = 10

const ORDERS = {
    name: (a, b) => (a.name < b.name ? -1 : 1),
    waiting: (a, b) => b.waiting - a.waiting || ORDERS.name(a, b),
}

const found = remembered((filter, order) => {
    const matches = []
    for (const line of lines.values()) {
        const found = filter ? match(line, filter) : {}
        if (found) matches.push({ line, ...found })
    }
    return matches.sort((a, b) => ORDERS[order](a.line, b.line))
})

export function locksPage() {
    const all = found(filter.toLowerCase(), order)
    const { rows, button } = firstOf("locks", all)
    const search = event => {
        filter = event.target.value
        changed()
    }
    return [
        h(
            "header",
            { class: "title" },
            h("h1", null, "Locks and elections ", h("span", { class: "note" }, all.length > 0 && number(all.length))),
            h("input", {
                type: "search",
                class: "search",
                placeholder: "Lock, host, command…",
                "aria-label": "Find by name, holder or waiter",
                value: filter,
                oninput: search,
            }),
        ),
        deadlockList(),
        reading(),
        all.length > 0 && lockTable(rows, readFronts(rows.map(({ line }) => line)), true),
        all.length === 0 && live.isComplete && h("p", { class: "empty" }, filter ? "Nothing matches." : "No lock is held."),
        button,
        semaphoreList(),
    ]
}

/** The locks that nobody can get, and those that most wait for. */
export function longestLines() {
    const longest = found("", "waiting").slice(0, ROWS)
    const fronts = readFronts(longest.map(({ line }) => line))
    const blocked = longest.filter(({ line }) => isBlocked(line, fronts))
    const busy = longest.filter(({ line }) => line.waiting > 0 && !isBlocked(line, fronts))
    const rows = [...blocked, ...busy].slice(0, LONGEST)
    return rows.length > 0 && lockTable(rows, fronts, false)
}

function lockTable(rows, fronts, canSort) {
    const title = (by, text, kind) => {
        if (!canSort) return h("th", { scope: "col", class: kind }, text)
        const sort = () => {
            order = by
            changed()
        }
        const sorted = by === "name" ? "ascending" : "descending"
        return h(
            "th",
            { scope: "col", class: kind, "aria-sort": order === by ? sorted : "none" },
            h("button", { class: "sort", onclick: sort }, text),
        )
    }
    const titles = [title("name", "Lock"), "Held by", "Lease ends in", title("waiting", "Waiting", "number")]
    return table(
        titles,
        rows.map(row => lockRow(row, fronts)),
    )
}

/** Whether a key stands first that is no session's. */
function isBlocked({ name }, fronts) {
    const front = fronts?.get(name)
    return Boolean(front) && !isPlaceOf(front, name)
}

function lockRow({ line, place, at }, fronts) {
    const { holder } = line
    const front = fronts?.get(line.name)
    const cannotMove = isBlocked(line, fronts)
    const waiting = line.waiting + (cannotMove ? 1 : 0)
    return h(
        "tr",
        { key: line.name },
        h(
            "th",
            { scope: "row" },
            lockLink(line.name),
            at > 0 && h("div", { class: "note" }, sessionLink(place.session), ` waits, place ${number(at)}`),
        ),
        cannotMove
            ? h("td", { colspan: 2, class: "bad" }, "Blocked by the key ", keyLink(atob(front.key)))
            : [
                  h(
                      "td",
                      null,
                      sessionLink(holder.session, valueOf(front)),
                      line.reading > 1 && ` and ${count(line.reading - 1, "other")}`,
                      line.since && h("span", { class: "note" }, ` ${ago(line.since)}`),
                  ),
                  h("td", null, timeLeftText(holder.session)),
              ],
        h("td", { class: waiting === 0 ? "number note" : "number" }, number(waiting)),
    )
}

/** The oldest key under the names of some lines. Mostly it is the holder's; anything else there is in everybody's way. */
function readFronts(shown) {
    const version = shown.map(line => `${line.name} ${line.version}`).join("\0")
    const { value } = read("fronts", version, async () => {
        const success = shown.map(line => ({ request_range: { ...inLine(line.name), limit: 1 } }))
        const { responses = [] } = await call("kv/txn", { success })
        return new Map(responses.map(({ response_range }, at) => [shown[at].name, response_range.kvs?.[0]]))
    })
    return value
}

const inLine = name => ({
    key: btoa(`${name}/`),
    range_end: btoa(prefixEnd(`${name}/`)),
    sort_target: "CREATE",
    sort_order: "ASCEND",
})

const isReader = (pair, name) => /^\+readers\/\d+\/[^/]+$/.test(atob(pair.key).slice(name.length + 1))

const isPlaceOf = (pair, name) =>
    Boolean(pair.lease) &&
    atob(pair.key).slice(name.length + 1).replace(/^\+(readers|writers)\/\d+\//, "") === hex(pair.lease)

const valueOf = pair => pair?.value && label(atob(pair.value)).slice(0, 200)

export function lockPage(name) {
    const line = lines.get(name)
    const { length } = firstOf(name, [])
    const { value, error } = read(`line ${name}`, `${length} ${line?.version ?? versionOf(`${name}/`)}`, () =>
        call("kv/range", { ...inLine(name), limit: length }),
    )
    const all = value?.kvs ?? []
    // Who writes may have a place among the readers, too, made at the same time.
    const writers = new Set(all.filter(pair => !isReader(pair, name)).map(pair => pair.create_revision))
    const pairs = all.filter(pair => !isReader(pair, name) || !writers.has(pair.create_revision))
    const alone = pairs.findIndex(pair => !isReader(pair, name))
    const holders = alone < 0 ? pairs.length : Math.max(alone, 1)
    const waiting = Math.max(0, Number(value?.count ?? 0) - (all.length - pairs.length) - holders)
    const { button } = firstOf(name, pairs, Number(value?.count ?? 0))
    const hasValues = pairs.some(pair => pair.value)
    const titles = ["Place", "Who", "Lease ends in", hasValues && "Value", heading("Token", "minor number"), heading("")]
    return [
        h("header", { class: "title" }, h("h1", { class: "key" }, label(name))),
        error && h("p", { class: "bad", role: "alert" }, error.message),
        value && h("div", { class: "answer" }, explain(name, line, [pairs[0], pairs[holders]], holders, waiting)),
        pairs.length > 0 &&
            table(
                titles.filter(Boolean),
                pairs.map((pair, at) => placeRow(name, pair, Math.max(0, at - holders + 1), hasValues)),
            ),
        button,
    ]
}

function placeRow(name, pair, at, hasValues) {
    const key = atob(pair.key)
    const session = isPlaceOf(pair, name) && hex(pair.lease)
    const removal = () =>
        ask({
            title: session ? `Remove ${who(session)}?` : "Delete this key?",
            text:
                session && at > 0
                    ? "It loses its place in the line."
                    : session
                      ? "The next in line gets the lock at once, while this holder may still be working: only writes with a fencing token are safe from the two."
                      : `${label(key)} and its value are deleted.`,
            button: session ? "Remove" : "Delete",
            isDangerous: true,
            action: () =>
                call("kv/txn", {
                    compare: [{ target: "CREATE", key: pair.key, create_revision: pair.create_revision }],
                    success: [{ request_delete_range: { key: pair.key } }],
                }),
        })
    return h(
        "tr",
        { key, class: at === 0 && "holds" },
        h("td", null, !session ? h("span", { class: "bad" }, "Blocks") : at === 0 ? (isReader(pair, name) ? "Reads" : "Holds") : number(at)),
        h("th", { scope: "row" }, session ? sessionLink(session) : keyLink(key)),
        h("td", null, session && timeLeftText(session)),
        hasValues && h("td", { class: "value" }, valueOf(pair)),
        h("td", { class: "minor number" }, pair.create_revision),
        h("td", { class: "actions" }, mayWrite(key) && h("button", { class: "quiet", onclick: removal }, "Remove…")),
    )
}

/** Why those who wait for a lock wait. */
function explain(name, line, [first, second], holders, waiting) {
    if (!first) return h("p", null, "Nobody holds it.")
    if (!isPlaceOf(first, name)) {
        return h(
            "p",
            null,
            h("strong", { class: "bad" }, "Nobody can get it. "),
            "The key ",
            keyLink(atob(first.key)),
            " stands first in the line, and belongs to nobody who waits. The line moves on when it is deleted.",
        )
    }
    const session = hex(first.lease)
    const next = second?.lease && hex(second.lease)
    const holds = h(
        "p",
        null,
        h("strong", null, sessionLink(session, valueOf(first))),
        holders > 1 ? ` and ${count(holders - 1, "other")} read it. ` : line?.since ? ` has held it ${ago(line.since)}. ` : " holds it. ",
        waiting > 0 ? `${count(waiting, "other")} ${waiting === 1 ? "waits" : "wait"}` : "Nobody waits",
        next && ["; next is ", sessionLink(next)],
        ".",
    )
    return [holds, lateness(session, next), steps(actorOf({ session, token: Number(first.create_revision) }))]
}

function lateness(session, next) {
    const time = timeLeft(session)
    if (!time?.isLate) return undefined
    return h(
        "p",
        { class: "warn" },
        `The holder hasn't renewed its lease: it may have died. ${next ? "The next gets the lock" : "The lock is free"} in ${duration(time.left)}, unless it does.`,
    )
}

function steps(actor) {
    const { places: found, isCycle } = chain(actor)
    if (found.length === 0) return undefined
    const isRing = isCycle && isDeadlock(found)
    return [
        h("p", null, "The holder itself waits:"),
        h(
            "ul",
            null,
            found
                .slice(0, 10)
                .map(place =>
                    h(
                        "li",
                        { key: place.line.name },
                        sessionLink(place.session),
                        " waits for ",
                        lockLink(place.line.name),
                        ", which ",
                        sessionLink(place.line.holder.session),
                        " holds",
                    ),
                ),
        ),
        isRing &&
            h("p", { class: "bad" }, "They wait for each other: a deadlock. None of them goes on until one is stopped."),
    ]
}

export function deadlockList() {
    return deadlocks()
        .slice(0, 5)
        .map(ring =>
            h(
                "div",
                { class: "problem", role: "alert", key: ring[0].line.name },
                h("strong", null, "Deadlock. "),
                ring.map((place, at) => [
                    at > 0 && "; ",
                    sessionLink(place.session),
                    " waits for ",
                    lockLink(place.line.name),
                    ", which ",
                    sessionLink(place.line.holder.session),
                    " holds",
                ]),
                ". None of them goes on until one is stopped.",
            ),
        )
}
