// The page of the wait-for graph, and the explanations of its cycles.

import { dialogButton } from "../core/actions.js"
import { call } from "../core/api.js"
import { h } from "../core/dom.js"
import { count } from "../core/format.js"
import { query } from "../core/poll.js"
import { showMore } from "../core/table.js"
import { callout, empty, loaded, pageHeader, pageLink, sessionLink, sessionName } from "../core/widgets.js"
import { nameOf, resourceLink, selector } from "./resources.js"
import { waitGraph } from "./wait-graph.js"

const DEADLOCKS_PER_PAGE = 5

/** @param {pb.WaitNode} [node] */
const nodeLink = node => (node?.session ? sessionLink(node.session, node.label) : "a foreign key")

/** @param {pb.WaitEdge[]} edges */
export const waitList = edges =>
    h(
        "ul",
        null,
        edges.map(({ waiter, resource, blocker }) =>
            h("li", null, nodeLink(waiter), " waits for ", resourceLink(resource), " behind ", nodeLink(blocker)),
        ),
    )

export function waitsPage() {
    const content = loaded(query("/v1/waits", {}), graph => [
        deadlockCallouts(graph),
        graph.incomplete &&
            callout("warn", "The graph is too large to search, so deadlocks are not detected. Search the list of locks instead."),
        graph.truncated && callout("warn", `Only ${count(graph.edges?.length, "wait")} are shown, from the front of each queue.`),
        waitGraph(graph) ?? (!graph.incomplete && empty("No client is waiting for a lock")),
        h(
            "p",
            { class: "muted" },
            "The standbys of ",
            pageLink("elections", "elections"),
            " and ",
            pageLink("schedules", "cron jobs"),
            " are not shown.",
        ),
    ])
    return [pageHeader("Wait-for graph"), content]
}

/** @param {pb.WaitGraph} graph */
export function deadlockCallouts({ deadlocks = [], possible_deadlocks = [] }) {
    const { rows, more } = showMore("deadlocks", [...deadlocks, ...possible_deadlocks], DEADLOCKS_PER_PAGE)
    return [rows.map(({ edges = [] }, index) => (index < deadlocks.length ? deadlock(edges) : possibleDeadlock(edges))), more]
}

/** @param {pb.WaitEdge[]} edges */
function deadlock(edges) {
    return callout(
        "bad",
        h("strong", null, "Deadlock"),
        ": no client proceeds until one gives up.",
        waitList(edges),
        edges.map(edge => edge.resource?.name && breakButton(edge)).find(Boolean),
    )
}

/** @param {pb.WaitEdge[]} edges */
const possibleDeadlock = edges =>
    callout(
        "warn",
        h("strong", null, "Possible deadlock"),
        ": these sessions wait for each other, and their locks do not change hands.",
        waitList(edges),
        "If the clients are stuck, restart one of them, and make them acquire locks in one order. ",
        "If their holders and waiters are independent tasks, the cycle is harmless.",
    )

/** @param {pb.WaitEdge} edge */
const breakButton = ({ waiter, resource = {}, fencing_token }) =>
    dialogButton("Break deadlock", {
        changes: [{ resource }],
        title: "Break the deadlock?",
        text: `The request of ${sessionName(waiter?.session, waiter?.label)} for ${nameOf(resource)} fails. The client keeps what it holds.`,
        danger: true,
        async run() {
            const { released } = await call("/v1/release", { ...selector(resource), fencing_token, forced: true })
            return released ? "Removed the waiter." : "The waiter had already left the wait queue."
        },
    })
