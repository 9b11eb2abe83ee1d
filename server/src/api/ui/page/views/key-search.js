// Substring search over all readable keys. The server has no such call, so the browser scans the names page by page.

import { decode } from "../core/bytes.js"
import { h } from "../core/dom.js"
import { count, number } from "../core/format.js"
import { poll } from "../core/poll.js"
import { showMore } from "../core/table.js"
import { keyLink, loaded } from "../core/widgets.js"
import { rangesUnder, readKeys } from "./key-tree.js"

/** @import { Permissions } from "../core/permissions.js" */

/** @typedef {{ found: string[], scanned: number, isDone?: boolean }} Search */

const PAGE_SIZE = 1000
const MATCHES_MAX = 1000
const DEBOUNCE_MS = 200

/**
 * @param {Permissions} permissions
 * @param {string} text In lower case.
 * @param {(partial: Search) => boolean} progress
 * @returns {Promise<Search>}
 */
async function scan(permissions, text, progress) {
    await new Promise(resolve => setTimeout(resolve, DEBOUNCE_MS))
    /** @type {Search} */
    const search = { found: [], scanned: 0 }
    for (const range of rangesUnder(permissions, "")) {
        while (progress(search) && search.found.length < MATCHES_MAX) {
            const { keys, more } = await readKeys(range, PAGE_SIZE)
            search.found.push(...keys.filter(key => (decode(key) ?? key).toLowerCase().includes(text)))
            search.scanned += keys.length
            if (!more) break
            range.key = `${keys.at(-1)}\0`
        }
    }
    return { ...search, isDone: true }
}

/**
 * @param {Permissions} permissions
 * @param {string} text
 */
export function searchResults(permissions, text) {
    const name = `search ${text}`
    /** @type {import("../core/poll.js").Fetch<Search>} */
    const fetch = progress => scan(permissions, text.toLowerCase(), progress)
    // A scan may be slow without any fault, and then repeats less often.
    return loaded(poll(name, fetch, { maxSeconds: Infinity, optional: true }), ({ found, scanned, isDone }) => {
        const { rows, more } = showMore(name, found)
        const total = `${found.length >= MATCHES_MAX ? "At least " : ""}${count(found.length, "key")}`
        const items = rows.map(key => h("li", { key }, keyLink(key, { q: text })))
        const status = h("p", { class: "muted", role: "status" }, isDone ? total : `Scanned ${number(scanned)} keys…`)
        return [status, h("ul", null, items), more]
    })
}
