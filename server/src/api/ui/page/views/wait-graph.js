// Draws the wait-for graph. Each cycle is a ring of clients and locks. The other waits form trees,
// in which each waiter is right of its blocker, and a client has one box per lock that it waits for.

import { h } from "../core/dom.js"
import { count, hex, int, number, truncate } from "../core/format.js"
import { url } from "../core/route.js"
import { showMore } from "../core/table.js"
import { sessionName } from "../core/widgets.js"
import { nameOf, resourceUrl } from "./resources.js"

/**
 * @typedef {{ title: string, detail: string, href?: string, column: number, row: number, isLock?: boolean }} Box
 * @typedef {{ from: Box, to: Box, offset?: number }} Arrow
 * @typedef {{ boxes: Box[], arrows: Arrow[], rows: number, class?: string, caption?: string }} Figure
 */

const FIGURES_PER_PAGE = 50
/** Waiters of one lock beyond this number share a box, unless they block other clients. */
const WAITERS_SHOWN = 3

const [WIDTH, HEIGHT, GAP_X, GAP_Y] = [260, 44, 56, 14]
const CHARACTERS_PER_BOX = 33
/** Distance between the rows of a ring, which leaves room for an arrow, and between figures. */
const [RING_STEP, FIGURE_GAP] = [1.4, 0.4]
const CAPTION_HEIGHT = 24

/** @param {pb.WaitNode} [node] */
const idOf = node => node?.session ?? "0"

/** @param {pb.WaitEdge} edge */
const lockOf = ({ resource }) => `${resource?.kind} ${resource?.name}`

/** @param {pb.WaitEdge} edge */
const waitOf = edge => `${idOf(edge.waiter)} ${edge.fencing_token} ${lockOf(edge)}`

/** @param {pb.WaitNode} [node] */
const titleOf = node => (node?.session ? sessionName(node.session, node.label) : "A foreign key")

/**
 * @param {pb.WaitNode | undefined} node
 * @param {pb.WaitEdge} [edge] An edge of the node. A foreign key links to its lock.
 */
const client = (node, edge) => ({
    title: titleOf(node),
    href: node?.session ? url("lease", hex(node.session)) : resourceUrl(edge?.resource),
})

/**
 * Returns undefined if the graph is empty.
 * @param {pb.WaitGraph} graph
 */
export function waitGraph({ edges = [], deadlocks = [], possible_deadlocks = [] }) {
    const inRings = new Set([...deadlocks, ...possible_deadlocks].flatMap(cycle => cycle.edges ?? []).map(waitOf))
    const figures = [
        ...deadlocks.map(cycle => ({ ...ring(cycle), class: "deadlock", caption: "Deadlock" })),
        ...possible_deadlocks.map(cycle => ({ ...ring(cycle), class: "possible-deadlock", caption: "Possible deadlock" })),
        ...trees(toHeads(edges).filter(edge => !inRings.has(waitOf(edge)))),
    ]
    if (figures.length === 0) return undefined
    const { rows, more } = showMore("figures", figures, FIGURES_PER_PAGE)
    let height = GAP_Y
    const views = rows.map(figure => {
        const top = height + (figure.caption ? CAPTION_HEIGHT : 0)
        height = top + (figure.rows + FIGURE_GAP) * (HEIGHT + GAP_Y)
        return figureView(figure, top)
    })
    height -= FIGURE_GAP * (HEIGHT + GAP_Y)
    const width = Math.max(...rows.flatMap(figure => figure.boxes).map(xOf)) + WIDTH + 4
    const head = { id: "arrow", viewBox: "0 0 8 8", refX: 8, refY: 4, markerWidth: 8, markerHeight: 8, orient: "auto" }
    const svg = h(
        "svg",
        { class: "graph", width, height, viewBox: `-2 0 ${width} ${height}`, role: "group", "aria-label": "Wait-for graph" },
        h("marker", { ...head, markerUnits: "userSpaceOnUse" }, h("path", { d: "M0 0L8 4L0 8z" })),
        views,
    )
    return [h("div", { class: "card scroll" }, svg), more]
}

/**
 * Arranges a cycle clockwise in two columns.
 * @param {pb.Deadlock} cycle
 * @returns {Figure}
 */
function ring({ edges = [] }) {
    const contents = edges.flatMap(({ waiter, resource, blocker }) => [
        { ...client(waiter), detail: `waits for ${nameOf(resource)}` },
        {
            title: nameOf(resource),
            detail: `blocked by ${titleOf(blocker)}`,
            href: resource?.name && resourceUrl(resource),
            isLock: true,
        },
    ])
    const boxes = contents.map((content, index) => {
        const isRight = index > 0 && index <= edges.length
        const row = isRight ? index - 1 : (contents.length - index) % contents.length
        return { ...content, column: Number(isRight), row: row * RING_STEP }
    })
    // In a ring of one row, the two arrows must not cover each other.
    const offset = edges.length > 1 ? 0 : HEIGHT / 4
    const arrows = boxes.map((from, index) => ({ from, to: boxes[(index + 1) % boxes.length] ?? from, offset }))
    return { boxes, arrows, rows: (edges.length - 1) * RING_STEP + 1 }
}

/**
 * Points each waiter at the head of its wait queue instead of at its predecessor, so that a long queue is not drawn as a chain.
 * @param {pb.WaitEdge[]} edges
 */
function toHeads(edges) {
    /** @type {(node: pb.WaitNode | undefined, edge: pb.WaitEdge) => string} */
    const position = (node, { resource }) => `${node?.session} ${node?.hold} ${resource?.kind} ${resource?.name}`
    const byWaiter = new Map(edges.filter(edge => edge.resource?.name).map(edge => [position(edge.waiter, edge), edge]))
    /** @type {Map<pb.WaitEdge, pb.WaitNode | undefined>} */
    const heads = new Map()
    /** @type {(edge: pb.WaitEdge) => pb.WaitNode | undefined} */
    function headOf(edge) {
        if (!heads.has(edge)) {
            // The provisional entry ends the recursion in a cycle.
            heads.set(edge, edge.blocker)
            const ahead = byWaiter.get(position(edge.blocker, edge))
            if (ahead) heads.set(edge, headOf(ahead))
        }
        return heads.get(edge)
    }
    return edges.map(edge => ({ ...edge, blocker: headOf(edge) })).sort((a, b) => int(a.fencing_token) - int(b.fencing_token))
}

/**
 * @param {pb.WaitEdge[]} edges
 * @param {(edge: pb.WaitEdge) => string} keyOf
 */
function groupBy(edges, keyOf) {
    /** @type {Map<string, pb.WaitEdge[]>} */
    const groups = new Map()
    for (const edge of edges) {
        const group = groups.get(keyOf(edge)) ?? []
        group.push(edge)
        groups.set(keyOf(edge), group)
    }
    return groups
}

/**
 * Arranges waits as trees, first those whose root blocks the most waiters.
 * @param {pb.WaitEdge[]} edges
 */
function trees(edges) {
    // The waits that are not drawn yet, by blocker.
    const blockedBy = groupBy(edges, edge => idOf(edge.blocker))
    const waiting = new Set(edges.filter(edge => idOf(edge.waiter) !== idOf(edge.blocker)).map(edge => idOf(edge.waiter)))

    /** @type {(tree: Figure, blocker: Box, id: string) => void} */
    function addWaiters(tree, blocker, id) {
        const locks = [...groupBy(blockedBy.get(id) ?? [], lockOf).values()].sort((a, b) => b.length - a.length)
        blockedBy.delete(id)
        let children = 0
        /** @type {(content: Omit<Box, "column" | "row">) => Box} */
        function add(content) {
            if (children++ > 0) tree.rows += 1
            const box = { ...content, column: blocker.column + 1, row: tree.rows - 1 }
            tree.boxes.push(box)
            tree.arrows.push({ from: box, to: blocker })
            return box
        }
        for (const waits of locks) {
            const resource = waits[0]?.resource
            const firsts = new Set([...groupBy(waits, edge => idOf(edge.waiter)).values()].map(([first]) => first))
            const rest = waits.slice(WAITERS_SHOWN).filter(edge => !(firsts.has(edge) && blockedBy.has(idOf(edge.waiter))))
            const hidden = new Set(rest.length > 1 ? rest : [])
            for (const { waiter } of waits.filter(edge => !hidden.has(edge)))
                addWaiters(tree, add({ ...client(waiter), detail: `waits for ${nameOf(resource)}` }), idOf(waiter))
            if (hidden.size > 0)
                add({ title: count(hidden.size, "more waiter"), detail: `for ${nameOf(resource)}`, href: resourceUrl(resource) })
        }
    }

    // A client that waits is a root only if it is in a cycle that the server does not report.
    const roots = [...blockedBy].sort(([a, x], [b, y]) => Number(waiting.has(a)) - Number(waiting.has(b)) || y.length - x.length)
    return roots.flatMap(([id, blocked]) => {
        if (!blockedBy.has(id)) return []
        const root = { ...client(blocked[0]?.blocker, blocked[0]), detail: `holds ${namesOf(blocked)}`, column: 0, row: 0 }
        /** @type {Figure} */
        const tree = { boxes: [root], arrows: [], rows: 1 }
        addWaiters(tree, root, id)
        return [tree]
    })
}

/** @param {pb.WaitEdge[]} edges */
function namesOf(edges) {
    const [first, ...others] = new Set(edges.map(edge => nameOf(edge.resource)))
    return others.length > 0 ? `${first} and ${number(others.length)} more` : (first ?? "")
}

const xOf = (/** @type {Box} */ box) => box.column * (WIDTH + GAP_X)
const yOf = (/** @type {Box} */ box) => box.row * (HEIGHT + GAP_Y)

/** @param {Arrow} arrow */
function pathOf({ from, to, offset = 0 }) {
    if (from.column === to.column) {
        const [y, toY] = from.row < to.row ? [yOf(from) + HEIGHT, yOf(to)] : [yOf(from), yOf(to) + HEIGHT]
        return `M${xOf(from) + WIDTH / 2} ${y}V${toY}`
    }
    if (from.column < to.column) return `M${xOf(from) + WIDTH} ${yOf(from) + HEIGHT / 2 - offset}H${xOf(to)}`
    const [x, y, toX, toY] = [xOf(from), yOf(from) + HEIGHT / 2, xOf(to) + WIDTH, yOf(to) + HEIGHT / 2]
    return `M${x} ${y}C${(x + toX) / 2} ${y} ${(x + toX) / 2} ${toY} ${toX + 8} ${toY}H${toX}`
}

/**
 * @param {Figure} figure
 * @param {number} top
 */
const figureView = (figure, top) =>
    h(
        "g",
        { class: figure.class, transform: `translate(0 ${top})` },
        figure.caption && h("text", { class: "caption", y: -10 }, figure.caption),
        figure.arrows.map(arrow => h("path", { d: pathOf(arrow), "marker-end": "url(#arrow)" })),
        figure.boxes.map(boxView),
    )

/** @param {Box} box */
const boxView = box =>
    h(
        "a",
        { href: box.href, transform: `translate(${xOf(box)} ${yOf(box)})` },
        h("title", null, `${box.title} ${box.detail}`),
        h("rect", { width: WIDTH, height: HEIGHT, rx: box.isLock ? HEIGHT / 2 : 6 }),
        h("text", { x: 16, y: 18 }, truncate(box.title, CHARACTERS_PER_BOX)),
        h("text", { class: "detail", x: 16, y: 35 }, truncate(box.detail, CHARACTERS_PER_BOX + 3)),
    )
