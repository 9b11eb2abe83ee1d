// Finds keys by a part of their name, among all there are.

import { encode } from "./bytes.js"
import { h } from "./dom.js"
import { count, number } from "./format.js"
import { firstOf, keyLink } from "./parts.js"
import { changed } from "./reads.js"
import { readableUnder, readNames } from "./tree.js"

const PAGE = 1000
/** So many are enough to see that the text has to be longer. */
const ENOUGH = 1000
/** Whoever types is not done yet, in milliseconds. */
const PAUSE = 200

export const search = { text: "", found: [], seen: 0, isDone: true, error: undefined }
let attempt = 0

export function searchFor(text) {
    const own = ++attempt
    Object.assign(search, { text, found: [], seen: 0, isDone: text === "", error: undefined })
    changed()
    if (text) setTimeout(() => run(own, encode(text).toLowerCase()), PAUSE)
}

async function run(own, text) {
    try {
        for (const range of readableUnder("")) {
            for (let more = true; more && own === attempt && search.found.length < ENOUGH;) {
                const page = await readNames(range, PAGE)
                if (own !== attempt) return
                const keys = (page.kvs ?? []).map(pair => atob(pair.key))
                search.found.push(...keys.filter(key => key.toLowerCase().includes(text)))
                search.seen += keys.length
                range.key = `${keys.at(-1)}\0`
                more = page.more
                changed()
            }
        }
    } catch (error) {
        search.error = error.message
    }
    if (own === attempt) search.isDone = true
    changed()
}

export function results() {
    const { found, seen, isDone, error } = search
    const { rows, button } = firstOf(`search ${search.text}`, found)
    const isCut = found.length >= ENOUGH
    return h(
        "div",
        { class: "tree" },
        error && h("p", { class: "bad", role: "alert" }, error),
        h(
            "p",
            { class: "note", role: "status" },
            isDone ? `${isCut ? "More than " : ""}${count(found.length, "key")}` : `Looked at ${number(seen)} keys…`,
        ),
        h(
            "ul",
            null,
            rows.map(key => h("li", { key }, keyLink(key))),
        ),
        button,
    )
}
