// Small components that several views share.

import { user } from "./api.js"
import { escapeBytes, escapeText } from "./bytes.js"
import { h } from "./dom.js"
import { capitalize, dateTime, duration, hex, int, number } from "./format.js"
import { query } from "./poll.js"
import { bytesUrl, route, setParameters, url } from "./route.js"
import { PAGE_SIZE } from "./table.js"

/**
 * @import { Child } from "./dom.js"
 * @import { Integer } from "./format.js"
 * @import { Result } from "./poll.js"
 */

/** @typedef {"good" | "warn" | "bad" | "info" | "neutral"} Tone */

/**
 * The title of a page.
 * @param {Child} title
 * @param {{ parent?: Child, status?: Child, tools?: Child }} [parts]
 */
export const pageHeader = (title, { parent, status, tools } = {}) =>
    h(
        "header",
        { class: "page-header", key: "header" },
        parent && h("div", { class: "breadcrumb" }, parent),
        h("div", { class: "heading" }, h("h1", null, title), status),
        h("div", { class: "buttons" }, tools),
    )

/**
 * @param {string} title
 * @param {Child} content
 * @param {Child} [tools]
 */
export const section = (title, content, tools) =>
    h(
        "section",
        { key: title, "aria-label": title },
        h("header", null, h("h2", null, title), h("div", { class: "buttons" }, tools)),
        content,
    )

/**
 * Renders polled data, or else its error or a placeholder.
 * @template T
 * @param {Result<T>} result
 * @param {(value: T) => Child} view
 */
export function loaded({ value, error }, view) {
    if (value !== undefined) return view(value)
    if (!error) return h("p", { class: "loading" }, "Loading…")
    if (error.reason === "PERMISSION_DENIED" && user.name)
        return empty("Permission denied", `The roles of ${user.name} do not allow reading this.`)
    return empty(error.reason === "NOT_FOUND" ? "Not found" : "Cannot load this data", `${capitalize(error.message)}.`)
}

/**
 * The placeholder of an empty list.
 * @param {string} title
 * @param {Child} [hint]
 */
export const empty = (title, hint) => h("div", { class: "card empty" }, h("strong", null, title), hint && h("p", null, hint))

/**
 * A hint that names the command that would fill an empty list.
 * @param {string} text
 * @param {string} command
 */
export const commandHint = (text, command) => [`${text} `, h("code", null, command)]

/**
 * @param {Tone} tone
 * @param {Child[]} content
 */
export const callout = (tone, ...content) => h("div", { class: `callout ${tone}` }, content)

/**
 * @param {Tone} tone
 * @param {string} text
 * @param {string} [title]
 */
export const badge = (tone, text, title) => h("span", { class: `badge ${tone}`, title }, text)

/** @param {Child[]} content */
export const muted = (...content) => h("span", { class: "muted" }, content)

/** A secondary line in a table cell. */
export const detail = (/** @type {Child[]} */ ...content) => h("div", { class: "detail" }, content)

/** A name or other user data in a fixed-width font. */
export const code = (text = "") => h("span", { class: "mono" }, escapeText(text))

/**
 * A count that recedes if it is zero.
 * @param {Integer} value
 * @param {Tone} [tone]
 */
export const tally = (value, tone) => h("span", { class: int(value) === 0 ? "muted" : tone }, number(value))

/**
 * A point in time, relative to now.
 * @param {Integer} unixMs 0 if unknown.
 */
export function relativeTime(unixMs) {
    if (!int(unixMs)) return muted("–")
    const ahead = int(unixMs) - Date.now()
    const text = Math.abs(ahead) < 1000 ? "now" : ahead > 0 ? `in ${duration(ahead)}` : `${duration(-ahead)} ago`
    return h("span", { class: "nowrap", title: dateTime(int(unixMs)) }, text)
}

/**
 * A list of properties. Properties without a value are omitted.
 * @param {Record<string, Child>} properties
 */
export const facts = properties =>
    h(
        "dl",
        { class: "card facts" },
        Object.entries(properties).map(
            ([name, value]) => (value || value === 0) && h("div", { key: name }, h("dt", null, name), h("dd", null, value)),
        ),
    )

/**
 * A row of large figures, each of which may be a link or the selected tab.
 * @param {string} label
 * @param {{ title: string, value: Child, href?: string, current?: boolean }[]} figures
 */
export const tiles = (label, figures) =>
    h(
        "div",
        { class: "tiles", key: label, role: "group", "aria-label": label },
        figures.map(({ title, value, href, current }) =>
            h(
                href ? "a" : "div",
                { class: "card", href, "aria-current": current && "true" },
                h("span", null, title),
                " ",
                h("strong", null, value),
            ),
        ),
    )

/**
 * @param {number} used
 * @param {number} limit
 * @param {string} label
 */
export const meter = (used, limit, label) => h("meter", { max: limit, high: 0.8 * limit, value: used, "aria-label": label })

/**
 * A search field that is bound to the `q` parameter of the URL.
 * @param {string} label
 */
export function searchBox(label) {
    const oninput = (/** @type {{ target: HTMLInputElement }} */ { target }) => setParameters({ q: target.value })
    const value = route().parameters.q ?? ""
    return h("input", {
        type: "search",
        key: "search",
        placeholder: label,
        "aria-label": label,
        "aria-keyshortcuts": "/",
        value,
        oninput,
    })
}

/**
 * Polls the page of a list that the URL's search text and cursor select.
 * @template {import("./api.js").Path} P
 * @param {P} path
 * @param {pb.Routes[P]["request"]} request Further fields.
 */
export function queryList(path, request) {
    const { q: filter, after } = route().parameters
    return query(path, { filter, after, most: PAGE_SIZE, ...request }, { name: `${path} ${after}` })
}

/**
 * The placeholder of a searchable list without rows.
 * @param {string} things
 * @param {Child} [hint]
 */
export const emptyList = (things, hint) =>
    route().parameters.q ? empty(`No ${things} match the search`) : empty(`No ${things}`, hint)

/**
 * @param {string} page
 * @param {string} text
 */
export const pageLink = (page, text) => h("a", { href: url(page) }, text)

/**
 * A link to the page of a lock, queue or other named resource.
 * @param {string} page
 * @param {string | undefined} name
 * @param {Record<string, string | undefined>} [parameters]
 */
export const nameLink = (page, name, parameters) => h("a", { class: "mono", href: url(page, name, parameters) }, escapeText(name))

/**
 * @param {string} key A byte string.
 * @param {Record<string, string | undefined>} [parameters]
 */
export const keyLink = (key, parameters) => h("a", { class: "mono", href: bytesUrl("keys", key, parameters) }, escapeBytes(key))

/**
 * @param {string | undefined} session
 * @param {string | undefined} label
 */
export const sessionName = (session, label) => escapeText(label) || `session ${hex(session)}`

/**
 * @param {string | undefined} session
 * @param {string} [label]
 */
export const sessionLink = (session, label) => h("a", { href: url("lease", hex(session)) }, sessionName(session, label))

/**
 * Joins items with commas.
 * @param {Child[]} items
 */
export const commaList = items => items.map((item, index) => [index > 0 && ", ", item])
