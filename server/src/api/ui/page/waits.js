// The wait-for graph across all locks.
//
// Its nodes are *actors*. An ordinary lease is one actor. A client-renewed session is shared by many threads, so each of its holds
// is an actor of its own, named `<lease>/<fencing token>`, which waits only for its own locks and for its nested holds.

import { call } from "./api.js"
import { decode } from "./bytes.js"
import { hasLabel, lines, live, placesOf, sessionKeys, who } from "./live.js"
import { every, read } from "./reads.js"
import { rights } from "./rights.js"

/** Maximum number of cycles that the server is asked to confirm, and the seconds between two such requests. */
const CONFIRMED_MAX = 5
const CONFIRM_SECONDS = 2

/** Remembers the last result of `make` for as long as its arguments and what is known stay the same. */
export function remembered(make) {
    let last, result
    return (...args) => {
        const now = [live.version, ...args]
        if (!last || now.some((value, at) => value !== last[at])) [last, result] = [now, make(...args)]
        return result
    }
}

/** The locks a session holds, and those it waits for. */
export const heldBy = session => locksOf(session).filter(place => !place.line.isWaiting(place))
export const wantedBy = session => locksOf(session).filter(place => place.line.isWaiting(place))

const locksOf = session => placesOf(session).filter(place => !place.queue && (!place.isReader || place.line.isRead(place)))

/** The actor that a place belongs to. */
export const actorOf = ({ session, token }) => (sessionKeys.get(session)?.has("ended") ? `${session}/${token}` : session)

export const sessionOf = actor => actor.split("/")[0]

/** The actors of the sessions that have been visited, each with its places, its parent and its children. */
const visited = remembered(() => ({ sessions: new Set(), nodes: new Map() }))

function nodeOf(actor) {
    const { sessions, nodes } = visited()
    const node = actor => nodes.get(actor) ?? nodes.set(actor, { places: [], children: [] }).get(actor)
    const session = sessionOf(actor)
    if (!sessions.has(session)) {
        sessions.add(session)
        for (const place of locksOf(session)) node(actorOf(place)).places.push(place)
        const keys = sessionKeys.get(session) ?? new Map()
        for (const [name, token] of keys) {
            // A link is created together with the child, which is always newer than its parent.
            const parentToken = name.startsWith("links/") && keys.get(`holds/${name.split(/[/-]/)[1]}`)
            if (!parentToken || parentToken >= token) continue
            const [parent, child] = [node(`${session}/${parentToken}`), node(`${session}/${token}`)]
            child.parent = parent
            parent.children.push(child)
        }
    }
    return node(actor)
}

const isWaiting = place => place.line.isWaiting(place)

/** The places at which an actor or one of its nested holds waits. */
export function awaitedBy(actor) {
    const nodes = new Set([nodeOf(actor)])
    for (const node of nodes) node.children.forEach(child => nodes.add(child))
    return [...nodes].flatMap(node => node.places.filter(isWaiting))
}

/** The places that an actor holds. While it waits, these include the places of its enclosing holds. */
export function retainedBy(actor) {
    const nodes = [nodeOf(actor)]
    if (nodes[0].places.some(isWaiting)) while (nodes.at(-1).parent) nodes.push(nodes.at(-1).parent)
    return nodes.flatMap(node => node.places.filter(place => !isWaiting(place)))
}

/** The cycles of the graph, as lists of places: the holder of each place's lock waits at the next place. */
export const cycles = remembered(() => {
    const done = new Set()
    const found = []
    for (const line of lines.values()) {
        if (line.waiting > 0 && !done.has(actorOf(line.holder))) search(actorOf(line.holder), done, found)
    }
    return found
})

/** The cycles that are deadlocks. */
export const deadlocks = () => (rights.isRoot ? cycles() : cycles().slice(0, CONFIRMED_MAX).filter(isDeadlock))

/**
 * Whether a cycle is a deadlock. Other users than root may be unable to read the keys that tell a session's holds apart, so the
 * server has to confirm their cycles.
 */
export function isDeadlock(cycle) {
    if (rights.isRoot) return true
    const lock = decode(cycle.at(-1).line.name)
    const { value } = read(`why ${lock}`, every(CONFIRM_SECONDS), () => call("/v1/why", { lock }))
    return Boolean(value?.deadlock?.some(wait => wait.name === lock))
}

function search(start, done, found) {
    const path = [{ actor: start, left: awaitedBy(start) }]
    const at = new Map([[start, 0]])
    while (path.length > 0) {
        const last = path.at(-1)
        const place = last.left.pop()
        last.place = place
        if (!place) {
            at.delete(last.actor)
            done.add(last.actor)
            path.pop()
            continue
        }
        const actor = actorOf(place.line.holder)
        if (at.has(actor)) found.push(path.slice(at.get(actor)).map(step => step.place))
        else if (!done.has(actor)) {
            at.set(actor, path.length)
            path.push({ actor, left: awaitedBy(actor) })
        }
    }
}

/** Follows the waits of an actor from holder to holder. Returns the places of the waiters, and whether they end in a cycle. */
export function chain(actor) {
    const places = []
    const seen = new Set([actor])
    for (let [place] = awaitedBy(actor); place; [place] = awaitedBy(actor)) {
        places.push(place)
        actor = actorOf(place.line.holder)
        if (seen.has(actor)) return { places, isCycle: true }
        seen.add(actor)
    }
    return { places, isCycle: false }
}

/** Whether a line's name, or anybody in it, has a text in it: `{ place, at }`, if it is the one at that place. */
export function match(line, text) {
    if (line.name.toLowerCase().includes(text)) return {}
    let at = 0
    for (const place of line.order.values()) {
        const name = hasLabel(place.session) ? who(place.session) : place.session
        if (name.toLowerCase().includes(text)) return { place, at }
        at += 1
    }
    return undefined
}
