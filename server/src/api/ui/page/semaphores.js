// Semaphores: how many permits are taken, who has them, and who waits for some.

import { call } from "./api.js"
import { label, prefixEnd, toPath } from "./bytes.js"
import { h } from "./dom.js"
import { hex, number } from "./format.js"
import { versionOf, who } from "./live.js"
import { ask, firstOf, heading, sessionLink, table, timeLeftText } from "./parts.js"
import { every, read } from "./reads.js"
import { mayWrite } from "./rights.js"

const ALL = "baton.recipes/semaphore/"
/** So many keys of semaphores are read. */
const KEYS = 10_000
/** Nobody tells when a limit changes. */
const POLL_SECONDS = 5

const lineOf = name =>
    read(`semaphore ${name}`, `${versionOf(`${ALL}${name}/`)} ${every(POLL_SECONDS)}`, () =>
        call("/v1/line", { semaphore: label(name) }),
    )

const taken = places => places.reduce((sum, place) => sum + (place.holds ? place.permits : 0), 0)

/** All of them, if there are any. */
export function semaphoreList() {
    const all = { key: btoa(ALL), range_end: btoa(prefixEnd(ALL)), limit: KEYS, keys_only: true }
    const { value } = read("semaphores", versionOf(ALL), () => call("kv/range", all))
    const names = new Set((value?.kvs ?? []).map(({ key }) => atob(key).slice(ALL.length).split("/")[0]))
    const { rows, button } = firstOf("semaphores", [...names])
    if (rows.length === 0) return undefined
    const titles = ["Semaphore", heading("Permits taken", "number"), heading("Waiting", "number")]
    return [h("h2", null, "Semaphores"), table(titles, rows.map(semaphoreRow)), button]
}

function semaphoreRow(name) {
    const { value } = lineOf(name)
    const places = value?.places ?? []
    return h(
        "tr",
        { key: name },
        h("th", { scope: "row" }, h("a", { class: "key", href: `#/semaphore/${toPath(name)}` }, label(name))),
        h("td", { class: "number" }, value && `${number(taken(places))} of ${number(value.limit ?? 0)}`),
        h("td", { class: "number" }, value && number(places.filter(place => !place.holds).length)),
    )
}

export function semaphorePage(name) {
    const { value, error } = lineOf(name)
    const places = value?.places ?? []
    const holders = places.filter(place => place.holds).length
    const { rows, button } = firstOf(`semaphore ${name}`, places)
    const titles = ["Place", "Who", "Lease ends in", "Value", heading("Permits", "number"), heading("Token", "minor number"), heading("")]
    return [
        h("header", { class: "title" }, h("h1", { class: "key" }, label(name))),
        error && h("p", { class: "bad", role: "alert" }, error.message),
        value &&
            h("div", { class: "answer" }, h("p", null, `${number(taken(places))} of ${number(value.limit ?? 0)} permits are taken.`)),
        rows.length > 0 && table(titles, rows.map((place, at) => placeRow(name, place, at - holders + 1))),
        button,
    ]
}

function placeRow(name, place, at) {
    const session = hex(place.session)
    const removal = () =>
        ask({
            title: `Remove ${who(session)}?`,
            text: place.holds
                ? "Its permits go to the next in line at once, while this holder may still be working."
                : "It loses its place in the line.",
            button: "Remove",
            isDangerous: true,
            action: () => call("/v1/release", { semaphore: label(name), fencing_token: place.fencing_token }),
        })
    return h(
        "tr",
        { key: place.fencing_token, class: place.holds && "holds" },
        h("td", null, place.holds ? "Holds" : number(at)),
        h("th", { scope: "row" }, sessionLink(session)),
        h("td", null, timeLeftText(session)),
        h("td", { class: "value" }, place.value),
        h("td", { class: "number" }, number(place.permits)),
        h("td", { class: "minor number" }, place.fencing_token),
        h("td", { class: "actions" }, mayWrite(`${ALL}${name}/`) && h("button", { class: "quiet", onclick: removal }, "Remove…")),
    )
}
