// A graph of who waits for whom: holders that nothing keeps waiting are on the left, those who wait for them to their right.

import { h } from "./dom.js"
import { count, number } from "./format.js"
import { lines, live, who } from "./live.js"
import { firstOf, reading } from "./parts.js"
import { deadlocks, heldBy, remembered, wantedBy } from "./waits.js"
import { label, toPath } from "./bytes.js"

/** Trees that are drawn until more are asked for. */
const TREES = 25
/** Waiters of a lock that are drawn, and more of them if others wait for these. */
const WAITERS = 3
const BLOCKERS = 8
const DEPTH_MAX = 50

const WIDTH = 230
const HEIGHT = 42
const [GAP_X, GAP_Y] = [56, 12]
/** How high lines rise above boxes, and a little more. */
const ARC = 22
/** Characters that fit into a box. */
const LETTERS = 29

const blocks = session => heldBy(session).some(place => place.line.waiting > 0)

/** Whom others wait for and who doesn't wait, most waited for first; and one of each ring. */
const roots = remembered(() => {
    const found = new Map()
    for (const line of lines.values()) {
        if (line.waiting === 0) continue
        const { session } = line.holder
        if (wantedBy(session).length === 0) found.set(session, (found.get(session) ?? 0) + line.waiting)
    }
    const rings = deadlocks().map(ring => ring[0].session)
    return [...rings, ...[...found].sort(([, a], [, b]) => b - a).map(([session]) => session)]
})

const layout = remembered(length => {
    const [boxes, edges, placed] = [[], [], new Map()]
    let row = 0
    function visit(session, place, depth) {
        const box = { session, place, depth, row }
        boxes.push(box)
        placed.set(session, box)
        let isFirst = true
        const nextRow = () => {
            if (!isFirst) row += 1
            isFirst = false
        }
        for (const { line } of depth < DEPTH_MAX ? heldBy(session) : []) {
            const { waiters } = line
            const blocking = waiters
                .slice(WAITERS)
                .filter(waiter => blocks(waiter.session))
                .slice(0, BLOCKERS)
            const shown = [...waiters.slice(0, WAITERS), ...blocking]
            for (const waiter of shown) {
                const known = placed.get(waiter.session)
                if (!known) nextRow()
                edges.push({ from: known ?? visit(waiter.session, waiter, depth + 1), to: box })
            }
            if (waiters.length === shown.length) continue
            nextRow()
            const more = { line, more: waiters.length - shown.length, depth: depth + 1, row }
            boxes.push(more)
            edges.push({ from: more, to: box })
        }
        return box
    }
    for (const session of roots().slice(0, length)) {
        if (placed.has(session)) continue
        visit(session, undefined, 0)
        row += 1.5
    }
    return { boxes, edges, height: row }
})

export function waitsPage() {
    const all = roots()
    const { length, button } = firstOf("waits", all, all.length, TREES)
    return [
        h("header", { class: "title" }, h("h1", null, "Who waits for whom")),
        reading(),
        all.length === 0 && live.isComplete && h("p", { class: "empty" }, "Nobody waits for a lock."),
        all.length > 0 && drawing(layout(length)),
        button,
    ]
}

function drawing({ boxes, edges, height }) {
    const columns = 1 + Math.max(...boxes.map(box => box.depth))
    const size = [columns * (WIDTH + GAP_X) - GAP_X + 2, height * (HEIGHT + GAP_Y) + ARC]
    const ring = new Set(
        deadlocks()
            .flat()
            .map(place => place.session),
    )
    return h(
        "div",
        { class: "scroll" },
        h(
            "svg",
            {
                class: "graph",
                width: size[0],
                height: size[1],
                viewBox: `-1 ${-ARC} ${size.join(" ")}`,
                role: "group",
                "aria-label": "Who waits for whom",
            },
            edges.map(({ from, to }) => edge(from, to, ring)),
            boxes.map(box => drawBox(box, ring.has(box.session))),
        ),
    )
}

const xOf = box => box.depth * (WIDTH + GAP_X)
const yOf = box => box.row * (HEIGHT + GAP_Y)

function edge(from, to, ring) {
    return h("path", {
        class: ring.has(from.session) && ring.has(to.session) && "ring",
        d: pathOf(from, to),
        "aria-hidden": "true",
    })
}

function pathOf(from, to) {
    if (from.depth > to.depth) {
        const [x, y, toX, toY] = [xOf(from), yOf(from) + HEIGHT / 2, xOf(to) + WIDTH, yOf(to) + HEIGHT / 2]
        const middle = (x + toX) / 2
        return `M${x} ${y}C${middle} ${y} ${middle} ${toY} ${toX} ${toY}`
    }
    // Above the boxes.
    const [x, toX] = [xOf(from) + WIDTH / 2, xOf(to) + WIDTH / 2]
    return `M${x} ${yOf(from)}C${x} ${yOf(from) - ARC} ${toX} ${yOf(to) - ARC} ${toX} ${yOf(to)}`
}

function drawBox(box, isInRing) {
    const { session, place, line, more } = box
    const text = more ? `${count(more, "other")}` : who(session)
    const held = more || place ? [] : heldBy(session).filter(place => place.line.waiting > 0)
    const names = held.map(place => label(place.line.name))
    const detail = more
        ? `${more === 1 ? "waits" : "wait"} for ${label(line.name)}`
        : place
          ? `waits for ${label(place.line.name)}`
          : `holds ${names[0]}${names.length > 1 ? ` and ${number(names.length - 1)} more` : ""}`
    const href = more ? `#/lock/${toPath(line.name)}` : `#/lease/${session}`
    return h(
        "a",
        {
            key: more ? `more ${line.name}` : session,
            href,
            class: isInRing && "ring",
            transform: `translate(${xOf(box)} ${yOf(box)})`,
        },
        h("title", null, `${text} ${detail}`),
        h("rect", { width: WIDTH, height: HEIGHT, rx: 5 }),
        h("text", { x: 10, y: 17 }, cut(text)),
        h("text", { class: "note", x: 10, y: 33 }, cut(detail)),
    )
}

const cut = text => (text.length > LETTERS ? `${text.slice(0, LETTERS - 1)}…` : text)
