// What the signed-in user may do. The server decides; a view only names what each action changes.

import { call } from "./api.js"
import { poll, redraw } from "./poll.js"

/**
 * @typedef {{ key: string, end: string }} Range An `end` of "\0" means no upper bound.
 * @typedef {{ isRoot: boolean, readable: Range[], changeable: Set<string> }} Permissions `changeable` has targets as JSON.
 */

const POLL_SECONDS = 15
/** The limit of one call. */
const TARGETS_MAX = 1000

/** The target of the actions that need the root role. */
export const CLUSTER = /** @type {pb.PermissionTarget} */ ({ resource: { kind: "CLUSTER" } })

/** @type {Set<string>} The targets of this render. */
let wanted = new Set()
/** @type {Set<string>} The targets of the previous render, which are being polled. */
let polled = new Set()
/** @type {import("./poll.js").Result<Permissions>} */
let current = {}

/**
 * @param {string[]} targets
 * @returns {Promise<Permissions>}
 */
async function fetchPermissions(targets) {
    const request = { targets: targets.map(target => JSON.parse(target)) }
    const { root = false, readable = [], may_change = [] } = await call("/v1/auth/permissions", request, { local: true })
    return {
        isRoot: root,
        readable: readable.map(({ key = "", range_end = "" }) => ({ key: atob(key), end: atob(range_end) })),
        changeable: new Set(targets.filter((_, index) => may_change[index])),
    }
}

/** Asks for all of a page's targets in one call. Call it at the start of each render. */
export function pollPermissions() {
    polled = wanted
    wanted = new Set()
    const targets = [...polled].slice(0, TARGETS_MAX).sort()
    const options = { seconds: POLL_SECONDS, optional: true, version: targets.join() }
    current = poll("permissions", () => fetchPermissions(targets), options)
}

export const permissions = () => current

/**
 * Whether the user may change all targets. False until the server has responded.
 * @param {pb.PermissionTarget[]} targets
 */
export function mayChange(targets) {
    if (current.value?.isRoot) return true
    const names = targets.map(target => JSON.stringify(target))
    for (const name of names) wanted.add(name)
    if (names.some(name => !polled.has(name))) redraw()
    return names.every(name => current.value?.changeable.has(name))
}
