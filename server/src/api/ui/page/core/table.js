// Tables and their pagination.

import { h } from "./dom.js"
import { redraw } from "./poll.js"
import { route, urlWith } from "./route.js"

/** @import { Child } from "./dom.js" */

/**
 * @template Row
 * @typedef {object} Column
 * @property {Child} title
 * @property {(row: Row, index: number) => Child} cell
 * @property {string} [class] "name" marks the row header, "number" aligns right, and narrow windows hide "minor".
 */

export const PAGE_SIZE = 50

/**
 * @template Row
 * @param {string} label Accessible name.
 * @param {Row[]} rows
 * @param {(row: Row) => unknown} key
 * @param {(Column<Row> | false | undefined)[]} columns
 */
export function table(label, rows, key, columns) {
    const shown = columns.filter(column => !!column)
    const head = shown.map(column => h("th", { scope: "col", class: column.class }, column.title))
    const body = rows.map((row, index) =>
        h(
            "tr",
            { key: key(row) },
            shown.map(({ title, cell, class: kind }) => {
                const attributes = {
                    class: kind,
                    scope: kind === "name" && "row",
                    "data-title": typeof title === "string" && title,
                }
                return h(kind === "name" ? "th" : "td", attributes, cell(row, index))
            }),
        ),
    )
    const content = h("table", { "aria-label": label }, h("thead", null, h("tr", null, head)), h("tbody", null, body))
    return h("div", { class: "card scroll", key: label }, content)
}

/**
 * The last column of a table, with each row's buttons.
 * @template Row
 * @param {(row: Row) => Child} cell
 * @returns {Column<Row>}
 */
export const actionsColumn = cell => ({ title: h("span", { class: "hidden" }, "Actions"), class: "actions", cell })

/** @type {Map<string, string>} The URL of the previous page, by the URL of a page. Cursors only lead forward. */
const previousPages = new Map()

/**
 * Links to the neighbouring pages of a list that the server paginates. The cursor is the `after` parameter of the URL.
 * @param {string | undefined} next
 * @param {boolean} isEmpty If the last page has lost all its rows, the list turns back.
 */
export function pager(next, isEmpty) {
    const { after } = route().parameters
    if (!after && !next) return undefined
    const current = urlWith({ after })
    const previous = previousPages.get(current)
    if (isEmpty && !next) {
        history.replaceState(history.state, "", previous ?? urlWith({}))
        redraw()
    }
    const remember = () => void previousPages.set(urlWith({ after: next }), current)
    /** @type {(label: string, href: string | false | undefined, onclick?: () => void) => Child} */
    const link = (label, href, onclick) =>
        h("a", { class: "button", href: href || undefined, "aria-disabled": !href && "true", onclick }, label)
    return h(
        "nav",
        { class: "pager", key: "pager", "aria-label": "Pagination" },
        link("First", after && urlWith({})),
        link("Previous", after && previous),
        link("Next", next && urlWith({ after: next }), remember),
    )
}

/** @type {Map<string, number>} */
const limits = new Map()

/**
 * Returns how many rows of a list to show, which `showMore` raises.
 * @param {string} name
 */
export const limitOf = (name, step = PAGE_SIZE) => limits.get(name) ?? step

/**
 * Truncates a list that the server does not paginate. Returns the visible rows, and a button that shows more.
 * @template Row
 * @param {string} name
 * @param {Row[]} all
 */
export function showMore(name, all, step = PAGE_SIZE) {
    const limit = limitOf(name, step)
    const onclick = () => {
        limits.set(name, limit + step)
        redraw()
    }
    const more = all.length > limit && h("button", { class: "more", key: `more ${name}`, onclick }, "Show more")
    return { rows: all.slice(0, limit), more }
}
