// The keys as a tree, read branch by branch as they are opened. A "/" in a key ends the name of a branch.

import { call } from "./api.js"
import { label, prefixEnd, toPath } from "./bytes.js"
import { h } from "./dom.js"
import { number } from "./format.js"
import { versionOf } from "./live.js"
import { firstOf, ROWS } from "./parts.js"
import { changed, read } from "./reads.js"
import { readable } from "./rights.js"

const [PAGE_MIN, PAGE_MAX] = [10, 200]
/** Branches in which much happens aren't read more often, in milliseconds. */
const PAUSE = 1000

const open = new Set()
let last

/** The tree, opened so that the selected key can be seen. */
export function tree(selected) {
    if (selected !== last) {
        for (let branch = branchOf(selected, ""); branch; branch = branchOf(selected, branch)) open.add(branch)
        last = selected
    }
    return h("nav", { class: "tree", "aria-label": "Keys" }, branch("", selected))
}

function branch(prefix, selected) {
    const name = `branch ${prefix}`
    const { length } = firstOf(name, [])
    const isFresh = value => value && Date.now() - value.at < PAUSE
    const version = entry =>
        isFresh(entry.value) && entry.value.length === length ? entry.version : `${length} ${versionOf(prefix)}`
    const { value, error } = read(name, version, () => readBranch(prefix, length))
    if (error) return h("p", { class: "bad", role: "alert" }, error.message)
    if (!value) return h("p", { class: "note" }, "Reading…")
    if (value.nodes.length === 0) return h("p", { class: "note" }, "No keys.")
    const { rows, button } = firstOf(name, value.nodes, value.nodes.length)
    return [
        h(
            "ul",
            null,
            rows.map(node => item(node, prefix, selected, value.counts)),
        ),
        button,
    ]
}

function item({ name, isBranch }, prefix, selected, counts) {
    const text = label(name.slice(prefix.length)) || label(name)
    if (!isBranch) {
        const link = { class: "key", href: `#/keys/${toPath(name)}`, "aria-current": name === selected && "true" }
        return h("li", { key: `key ${name}` }, h("a", link, text))
    }
    const isOpen = open.has(name)
    const toggle = () => {
        if (!open.delete(name)) open.add(name)
        changed()
    }
    return h(
        "li",
        { key: name },
        h("button", { class: "branch key", "aria-expanded": String(isOpen), onclick: toggle }, text),
        h("span", { class: "note" }, ` ${number(counts.get(name) ?? 0)}`),
        isOpen && branch(name, selected),
    )
}

/** The branch of a key that is next under a prefix, if the key isn't there itself. */
function branchOf(key, prefix) {
    let at = prefix.length
    while (key[at] === "/") at += 1
    const end = key.indexOf("/", at)
    return end < 0 || !key.startsWith(prefix) ? undefined : key.slice(0, end + 1)
}

/** Keys and branches under a prefix, by their whole names: one more than `length` if there are more. */
async function readBranch(prefix, length) {
    const nodes = []
    let limit = PAGE_MIN
    for (const range of readableUnder(prefix)) {
        for (let more = true; more && nodes.length <= length;) {
            const page = await readNames(range, limit)
            const before = nodes.length
            for (const pair of page.kvs ?? []) {
                const key = atob(pair.key)
                const branch = branchOf(key, prefix)
                const last = nodes.at(-1)
                if (!branch || !last?.isBranch || last.name !== branch)
                    nodes.push({ name: branch ?? key, isBranch: Boolean(branch) })
            }
            more = page.more
            if (!more) break
            // Large branches are jumped over, small ones and keys read together.
            limit = nodes.length - before > limit / 4 ? PAGE_MAX : PAGE_MIN
            const { name, isBranch } = nodes.at(-1)
            range.key = isBranch ? prefixEnd(name) : `${name}\0`
            more = range.end === "\0" || range.key < range.end
        }
    }
    nodes.length = Math.min(nodes.length, length + 1)
    return { nodes, counts: await countKeys(nodes.filter(node => node.isBranch)), length, at: Date.now() }
}

async function countKeys(branches) {
    const counts = new Map()
    for (let at = 0; at < branches.length; at += ROWS) {
        const some = branches.slice(at, at + ROWS).flatMap(({ name }) =>
            readableUnder(name)
                .slice(0, 1)
                .map(range => ({ name, range })),
        )
        const success = some.map(({ range }) => ({
            request_range: { key: btoa(range.key), range_end: btoa(range.end), count_only: true },
        }))
        const { responses = [] } = await call("kv/txn", { success })
        responses.forEach(({ response_range }, index) => counts.set(some[index].name, Number(response_range.count ?? 0)))
    }
    return counts
}

/** What the caller may read under a prefix. */
export function readableUnder(prefix) {
    const [from, to] = prefix ? [prefix, prefixEnd(prefix)] : ["\0", "\0"]
    const clipped = readable().map(({ key, end }) => ({
        key: key > from ? key : from,
        end: end === "\0" || (to !== "\0" && to < end) ? to : end,
    }))
    return clipped.filter(({ key, end }) => end === "\0" || key < end)
}

export const readNames = ({ key, end }, limit) =>
    call("kv/range", { key: btoa(key), range_end: btoa(end), limit, keys_only: true, serializable: true })
