// Who waits for whom, across all locks.

import { hasLabel, lines, live, placesOf, who } from "./live.js"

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

/** Rings of sessions that wait for each other, as lists of places: each waits for the holder that is next in the list. */
export const deadlocks = remembered(() => {
    const done = new Set()
    const found = []
    for (const line of lines.values()) {
        if (line.waiting > 0 && !done.has(line.holder.session)) search(line.holder.session, done, found)
    }
    return found
})

function search(start, done, found) {
    const path = [{ session: start, left: wantedBy(start) }]
    const at = new Map([[start, 0]])
    while (path.length > 0) {
        const last = path.at(-1)
        const place = last.left.pop()
        last.place = place
        if (!place) {
            at.delete(last.session)
            done.add(last.session)
            path.pop()
            continue
        }
        const { session } = place.line.holder
        if (at.has(session)) found.push(path.slice(at.get(session)).map(step => step.place))
        else if (!done.has(session)) {
            at.set(session, path.length)
            path.push({ session, left: wantedBy(session) })
        }
    }
}

/** Whom a holder waits for, and so on to the one who could go on: places, each in the line of another lock. */
export function chain(session) {
    const steps = []
    const seen = new Set([session])
    for (let [place] = wantedBy(session); place; [place] = wantedBy(session)) {
        steps.push(place)
        session = place.line.holder.session
        if (seen.has(session)) break
        seen.add(session)
    }
    return steps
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
