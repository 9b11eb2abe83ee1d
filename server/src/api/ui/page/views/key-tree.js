// The keys as a tree whose branches end with "/". Only open branches are read.

import { call } from "../core/api.js"
import { escapeBytes, prefixEnd } from "../core/bytes.js"
import { h } from "../core/dom.js"
import { int, number } from "../core/format.js"
import { poll, redraw } from "../core/poll.js"
import { bytesUrl } from "../core/route.js"
import { limitOf, showMore } from "../core/table.js"
import { loaded, muted } from "../core/widgets.js"

/**
 * @import { Child } from "../core/dom.js"
 * @import { Permissions, Range } from "../core/permissions.js"
 */

/** @typedef {{ name: string, isBranch: boolean, keys: number }} TreeNode `name` is the full key or prefix. */

const [PAGE_MIN, PAGE_MAX] = [10, 200]
/** Below the default of `--max-txn-ops`. */
const COUNTS_PER_TXN = 100

/** @type {Set<string>} */
const openBranches = new Set()
let lastSelected = ""

/**
 * @param {Permissions} permissions
 * @param {string} selected The branches that lead to this key open when it changes.
 */
export function keyTree(permissions, selected) {
    if (selected !== lastSelected) {
        for (let branch = branchOf(selected, ""); branch; branch = branchOf(selected, branch)) openBranches.add(branch)
        lastSelected = selected
    }
    return branchView(permissions, "", selected)
}

/**
 * @param {Permissions} permissions
 * @param {string} prefix
 * @param {string} selected
 * @returns {Child}
 */
function branchView(permissions, prefix, selected) {
    const name = `branch ${prefix}`
    const limit = limitOf(name)
    /** @param {TreeNode} node */
    function item({ name, isBranch, keys }) {
        const text = escapeBytes(name.slice(prefix.length) || name)
        if (!isBranch) {
            const link = { class: "mono", href: bytesUrl("keys", name), "aria-current": name === selected && "true" }
            return h("li", { key: `key ${name}` }, h("a", link, text))
        }
        const isOpen = openBranches.has(name)
        const onclick = () => {
            if (!openBranches.delete(name)) openBranches.add(name)
            redraw()
        }
        const button = h("button", { class: "link mono", "aria-expanded": String(isOpen), onclick }, text)
        return h(
            "li",
            { key: `branch ${name}` },
            button,
            muted(` ${number(keys)}`),
            isOpen && branchView(permissions, name, selected),
        )
    }
    const result = poll(name, () => readBranch(permissions, prefix, limit), { version: String(limit) })
    return loaded(result, nodes => {
        const { rows, more } = showMore(name, nodes)
        return nodes.length === 0 ? h("p", { class: "muted" }, "No keys") : [h("ul", null, rows.map(item)), more]
    })
}

/**
 * Returns the branch directly below `prefix` that contains `key`, or undefined if the key is a leaf of `prefix`.
 * @param {string} key
 * @param {string} prefix
 */
function branchOf(key, prefix) {
    let start = prefix.length
    while (key[start] === "/") start += 1
    const end = key.indexOf("/", start)
    return end < 0 || !key.startsWith(prefix) ? undefined : key.slice(0, end + 1)
}

/**
 * Returns the children of a branch: at most `limit`, and one more if there are more.
 * @param {Permissions} permissions
 * @param {string} prefix
 * @param {number} limit
 */
async function readBranch(permissions, prefix, limit) {
    /** @type {TreeNode[]} */
    const nodes = []
    let pageSize = PAGE_MIN
    for (const range of rangesUnder(permissions, prefix)) {
        while (nodes.length <= limit && (range.end === "\0" || range.key < range.end)) {
            const { keys, more } = await readKeys(range, pageSize)
            const before = nodes.length
            for (const key of keys) {
                const branch = branchOf(key, prefix)
                const last = nodes.at(-1)
                if (!branch || !last?.isBranch || last.name !== branch)
                    nodes.push({ name: branch ?? key, isBranch: !!branch, keys: 0 })
            }
            const last = nodes.at(-1)
            if (!more || !last) break
            // Skip over large branches with small pages, and read leaves and small branches in large pages.
            pageSize = nodes.length - before > pageSize / 4 ? PAGE_MAX : PAGE_MIN
            range.key = last.isBranch ? prefixEnd(last.name) : `${last.name}\0`
        }
    }
    const shown = nodes.slice(0, limit + 1)
    await countKeys(permissions, shown)
    return shown
}

/**
 * Sets the number of readable keys of each branch.
 * @param {Permissions} permissions
 * @param {TreeNode[]} nodes
 */
async function countKeys(permissions, nodes) {
    const counts = nodes.flatMap(node => (node.isBranch ? rangesUnder(permissions, node.name).map(range => ({ node, range })) : []))
    for (let start = 0; start < counts.length; start += COUNTS_PER_TXN) {
        const batch = counts.slice(start, start + COUNTS_PER_TXN)
        const success = batch.map(({ range }) => ({
            request_range: { key: btoa(range.key), range_end: btoa(range.end), count_only: true },
        }))
        const { responses = [] } = await call("/v3/kv/txn", { success })
        batch.forEach(({ node }, index) => (node.keys += int(responses[index]?.response_range?.count)))
    }
}

/**
 * Returns the readable ranges of the keys that start with `prefix`.
 * @param {Permissions} permissions
 * @param {string} prefix
 */
export function rangesUnder(permissions, prefix) {
    const [from, to] = prefix ? [prefix, prefixEnd(prefix)] : ["\0", "\0"]
    return permissions.readable
        .map(({ key, end }) => ({ key: key > from ? key : from, end: end === "\0" || (to !== "\0" && to < end) ? to : end }))
        .filter(({ key, end }) => end === "\0" || key < end)
}

/**
 * @param {Range} range
 * @param {number} limit
 */
export async function readKeys({ key, end }, limit) {
    const request = { key: btoa(key), range_end: btoa(end), limit: String(limit), keys_only: true, serializable: true }
    const { kvs = [], more } = await call("/v3/kv/range", request)
    return { keys: kvs.map(({ key = "" }) => atob(key)), more }
}
