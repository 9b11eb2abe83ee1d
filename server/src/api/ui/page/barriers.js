// Barriers: the simple ones, by their names, and the double ones with whoever has come.

import { call } from "./api.js"
import { encode, label, prefixEnd, toPath } from "./bytes.js"
import { h } from "./dom.js"
import { count, hex, number } from "./format.js"
import { versionOf } from "./live.js"
import { ask, firstOf, keyLink, table } from "./parts.js"
import { changed, every, read } from "./reads.js"
import { isIn, mayWrite, readable } from "./rights.js"

const DOUBLE = "baton.recipes/double-barrier/"
const KEY = /^baton\.recipes\/double-barrier\/([^]+)\/(generation|ready|member\/[^/]+|left\/[^/]+)$/
/** So many keys of double barriers are read. */
const KEYS = 10_000

let typed = ""

export function barriersPage() {
    const type = event => {
        typed = event.target.value
        changed()
    }
    const name = encode(typed)
    return [
        h(
            "header",
            { class: "title" },
            h("h1", null, "Barriers"),
            h("input", {
                type: "search",
                class: "search",
                placeholder: "Name of a barrier…",
                "aria-label": "Name of a barrier",
                value: typed,
                oninput: type,
            }),
        ),
        name ? answer(name) : h("p", { class: "note" }, "Type the name of a barrier to see whether it is closed."),
        doubleBarriers(),
    ]
}

export const barrierPage = name => [h("header", { class: "title" }, h("h1", { class: "key" }, label(name))), answer(name)]

/** Whether a barrier is closed. It is while there is a key of its name. */
function answer(name) {
    const { value, error } = read(`barrier ${name}`, versionOf(name), () => call("kv/range", { key: btoa(name) }))
    if (error) return h("p", { class: "bad", role: "alert" }, error.message)
    if (!value) return undefined
    const [pair] = value.kvs ?? []
    if (pair?.value) return h("p", { class: "note" }, keyLink(name), " has a value, so it is no barrier.")
    const link = h("a", { class: "key", href: `#/barrier/${toPath(name)}` }, label(name))
    const open = () =>
        ask({
            title: `Open ${label(name)}?`,
            text: "Everyone who waits at this barrier goes on. The key of its name is deleted.",
            button: "Open",
            isDangerous: true,
            action: () =>
                call("kv/txn", {
                    compare: [{ target: "CREATE", key: pair.key, create_revision: pair.create_revision }],
                    success: [{ request_delete_range: { key: pair.key } }],
                }),
        })
    return h(
        "div",
        { class: "answer" },
        h(
            "p",
            null,
            link,
            " is ",
            h("strong", null, pair ? "closed" : "open"),
            pair ? ": whoever comes to it waits until it is opened. " : ": nobody waits at it. ",
            pair && mayWrite(name) && h("button", { class: "quiet", onclick: open }, "Open…"),
        ),
    )
}

function doubleBarriers() {
    if (!readable().some(range => isIn(DOUBLE, range))) return undefined
    const { value, error } = read("double barriers", `${versionOf(DOUBLE)} ${every(60)}`, async () => {
        const { kvs = [] } = await call("kv/range", { key: btoa(DOUBLE), range_end: btoa(prefixEnd(DOUBLE)), limit: KEYS })
        return grouped(kvs)
    })
    if (error) return h("p", { class: "bad", role: "alert" }, error.message)
    if (!value) return undefined
    const { rows, button } = firstOf("double barriers", value)
    return [
        h("h2", null, "Double barriers"),
        rows.length === 0 && h("p", { class: "empty" }, "Nobody is at a double barrier."),
        rows.length > 0 && table(["Barrier", "State", "Who is there"], rows.map(doubleRow)),
        button,
    ]
}

/** Those that somebody is at, in the order of their names. */
function grouped(pairs) {
    const found = new Map()
    for (const pair of pairs) {
        const [, name, part] = KEY.exec(atob(pair.key)) ?? []
        if (!name) continue
        if (!found.has(name)) found.set(name, { name, members: [], left: 0 })
        const barrier = found.get(name)
        if (part === "ready") barrier.isReady = true
        else if (part.startsWith("left/")) barrier.left += 1
        else if (part.startsWith("member/"))
            barrier.members.push({
                name: part.slice("member/".length),
                lease: pair.lease,
                size: Number(atob(pair.value ?? "")),
            })
    }
    return [...found.values()].filter(({ members }) => members.length > 0)
}

function doubleRow({ name, members, isReady, left }) {
    const missing = members[0].size - members.length
    const state = isReady
        ? left > 0
            ? "They are leaving"
            : "All have come"
        : h("span", { class: "warn" }, `Waits for ${count(missing, "more member")}`)
    return h(
        "tr",
        { key: name },
        h("th", { scope: "row", class: "key" }, label(name)),
        h("td", null, state),
        h(
            "td",
            null,
            members
                .slice(0, 20)
                .map((member, at) => [
                    at > 0 && ", ",
                    h("a", { href: `#/lease/${hex(member.lease ?? 0)}` }, label(member.name)),
                ]),
            members.length > 20 && ` and ${number(members.length - 20)} more`,
        ),
    )
}
