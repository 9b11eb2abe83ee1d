// The URL, which holds all state that is worth sharing: `#/PAGE/NAME?PARAMETERS`.

import { decode, encode, percentDecode, percentEncode } from "./bytes.js"
import { redraw } from "./poll.js"

/** @typedef {Record<string, string | undefined>} Parameters Empty and undefined parameters are omitted. */

/** Parses the current URL. `bytes` is the name as a byte string, because a key need not be valid UTF-8. */
export function route() {
    const [, page = "", path = "", search] = /^#?\/?([^/?]*)\/?([^?]*)\??(.*)$/s.exec(location.hash) ?? []
    const bytes = percentDecode(path)
    /** @type {Parameters} */
    const parameters = Object.fromEntries(new URLSearchParams(search))
    return { page, bytes, name: decode(bytes) ?? bytes, parameters }
}

/**
 * @param {string} page
 * @param {string} bytes
 * @param {Parameters} [parameters]
 */
export function bytesUrl(page, bytes, parameters = {}) {
    const search = String(
        new URLSearchParams(Object.entries(parameters).flatMap(([name, value]) => (value ? [[name, value]] : []))),
    )
    return `#/${page}${bytes && `/${percentEncode(bytes)}`}${search && `?${search}`}`
}

/**
 * @param {string} page
 * @param {string} [name]
 * @param {Parameters} [parameters]
 */
export const url = (page, name = "", parameters = {}) => bytesUrl(page, encode(name), parameters)

/**
 * Returns the current URL with some parameters changed. Any change returns to the first page of a list, unless it sets `after`.
 * @param {Parameters} changes
 */
export function urlWith(changes) {
    const { page, bytes, parameters } = route()
    return bytesUrl(page, bytes, { ...parameters, after: undefined, ...changes })
}

/**
 * Changes parameters of the current URL without adding an entry to the browser's history.
 * @param {Parameters} changes
 */
export function setParameters(changes) {
    history.replaceState(history.state, "", urlWith(changes))
    redraw()
}
