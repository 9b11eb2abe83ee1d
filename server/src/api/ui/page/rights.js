// What the caller may do, as far as the page has to know it beforehand.

import { call, Failure, user } from "./api.js"

const EVERYTHING = { key: "\0", end: "\0", mayRead: true, mayWrite: true }

/** Whether users are on, and the ranges of keys that the caller has rights to. An `end` of "\0" is behind all keys. */
export const rights = { usersAreOn: false, isRoot: true, ranges: [EVERYTHING] }

/** Finds out. Fails if nobody is signed in who has to be. */
export async function findRights() {
    const { enabled } = await call("auth/status")
    Object.assign(rights, { usersAreOn: Boolean(enabled), isRoot: true, ranges: [EVERYTHING] })
    if (!enabled) return
    if (!user.token) throw new Failure("user name is empty")
    const { roles = [] } = await call("auth/user/get", { name: user.name })
    rights.isRoot = roles.includes("root")
    if (rights.isRoot) return
    const found = await Promise.all(roles.map(role => call("auth/role/get", { role })))
    rights.ranges = found
        .flatMap(role => role.perm ?? [])
        .map(({ permType, key = "", range_end = "" }) => ({
            key: atob(key) || "\0",
            end: atob(range_end) || atob(key) + "\0",
            mayRead: permType !== "WRITE",
            mayWrite: permType === "WRITE" || permType === "READWRITE",
        }))
}

export const isIn = (key, range) => key >= range.key && (range.end === "\0" || key < range.end)

export const mayWrite = key => rights.ranges.some(range => range.mayWrite && isIn(key, range))

/** What can be read, each key once. */
export function readable() {
    const ranges = rights.ranges.filter(range => range.mayRead).sort((a, b) => (a.key < b.key ? -1 : 1))
    const merged = []
    for (const { key, end } of ranges) {
        const last = merged.at(-1)
        const touches = last && (last.end === "\0" || key <= last.end)
        if (!touches) merged.push({ key, end })
        else if (last.end !== "\0" && (end === "\0" || end > last.end)) last.end = end
    }
    return merged
}
