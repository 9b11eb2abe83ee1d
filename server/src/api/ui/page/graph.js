// A graph of who waits for whom: holders that nothing keeps waiting are on the left, those who wait for them to their right.

import { h } from "./dom.js"
import { count, number } from "./format.js"
import { lines, live, who } from "./live.js"
import { firstOf, reading } from "./parts.js"
import { actorOf, awaitedBy, cycles, deadlocks, remembered, retainedBy, sessionOf } from "./waits.js"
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

const blocks = actor => retainedBy(actor).some(place => place.line.waiting > 0)

/** Whom others wait for and who doesn't wait, most waited for first; and one of each ring. */
const roots = remembered(() => {
    const found = new Map()
    for (const line of lines.values()) {
        if (line.waiting === 0) continue
        const actor = actorOf(line.holder)
        if (awaitedBy(actor).length === 0) found.set(actor, (found.get(actor) ?? 0) + line.waiting)
    }
    const rings = cycles().map(ring => actorOf(ring[0]))
    return [...rings, ...[...found].sort(([, a], [, b]) => b - a).map(([actor]) => actor)]
})

const layout = remembered(length => {
    const [boxes, edges, placed] = [[], [], new Map()]
    let row = 0
    function visit(actor, place, depth) {
        const box = { actor, place, depth, row }
        boxes.push(box)
        placed.set(actor, box)
        let isFirst = true
        const nextRow = () => {
            if (!isFirst) row += 1
            isFirst = false
        }
        for (const { line } of depth < DEPTH_MAX ? retainedBy(actor) : []) {
            const { waiters } = line
            const blocking = waiters
                .slice(WAITERS)
                .filter(waiter => blocks(actorOf(waiter)))
                .slice(0, BLOCKERS)
            const shown = [...waiters.slice(0, WAITERS), ...blocking]
            for (const waiter of shown) {
                const known = placed.get(actorOf(waiter))
                if (!known) nextRow()
                edges.push({ from: known ?? visit(actorOf(waiter), waiter, depth + 1), to: box })
            }
            if (waiters.length === shown.length) continue
            nextRow()
            const more = { line, more: waiters.length - shown.length, depth: depth + 1, row }
            boxes.push(more)
            edges.push({ from: more, to: box })
        }
        return box
    }
    for (const actor of roots().slice(0, length)) {
        if (placed.has(actor)) continue
        visit(actor, undefined, 0)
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
    const ring = new Set(deadlocks().flat().map(actorOf))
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
            boxes.map(box => drawBox(box, ring.has(box.actor))),
        ),
    )
}

const xOf = box => box.depth * (WIDTH + GAP_X)
const yOf = box => box.row * (HEIGHT + GAP_Y)

function edge(from, to, ring) {
    return h("path", {
        class: ring.has(from.actor) && ring.has(to.actor) && "ring",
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
    const { actor, place, line, more } = box
    const session = actor && sessionOf(actor)
    const text = more ? `${count(more, "other")}` : who(session)
    const held = more || place ? [] : retainedBy(actor).filter(place => place.line.waiting > 0)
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
            key: more ? `more ${line.name}` : actor,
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
