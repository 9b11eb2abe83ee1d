// The list of queues, and one queue with its charts, jobs, workers, schedules and policy.

import { actionButton, dialogButton } from "../core/actions.js"
import { call } from "../core/api.js"
import { escapeText } from "../core/bytes.js"
import { chart } from "../core/chart.js"
import { h } from "../core/dom.js"
import { duration, int, number } from "../core/format.js"
import { poll, query } from "../core/poll.js"
import { route, url } from "../core/route.js"
import { actionsColumn, pager, showMore, table } from "../core/table.js"
import {
    badge,
    code,
    commandHint,
    empty,
    emptyList,
    loaded,
    muted,
    nameLink,
    pageHeader,
    pageLink,
    queryList,
} from "../core/widgets.js"
import { searchBox, section, tally, tiles } from "../core/widgets.js"
import { jobLink, jobList, jobLookup, queueTargets, shortId, STATES } from "./jobs.js"
import { placeLink } from "./locks.js"
import { policySection } from "./policy.js"
import { problemCallouts, problemsAt, titleOf, toneOf } from "./problems.js"
import { scheduleTable } from "./schedules.js"

/** @import { State } from "./jobs.js" */

/** The state that a queue's page shows if the URL names none. It is chosen once, so that the page does not switch by itself. */
let initial = { queue: "", state: STATES[0] }

/**
 * @param {pb.QueueInfo} info
 * @param {State} state
 */
function jobCount({ stats, policy }, { stat, state }) {
    // Only retained jobs are counted, and a 0 would say that no job has completed.
    if (state === "COMPLETED" && !stats?.completed) {
        return muted(policy?.completed_retention_ms || policy?.unique_for_ms ? "None kept" : "Not kept")
    }
    return tally(stats?.[stat], state === "DEAD" ? "bad" : undefined)
}

/** @param {pb.QueueInfo} info */
const oldestAge = ({ oldest_age_ms }) => (oldest_age_ms === undefined ? muted("–") : duration(oldest_age_ms))

/** @param {pb.QueueInfo} info */
function status({ queue, paused, stats, held_back_by }) {
    if (paused) return badge("warn", "Paused")
    if (held_back_by) {
        const why = "This queue's follow-ups have filled another queue. The tenants whose follow-ups wait there are held back."
        return h("span", null, badge("warn", "Held back", why), " by ", nameLink("queue", held_back_by))
    }
    const problem = problemsAt("queue", queue).find(problem => problem.kind !== "DEAD_JOBS")
    if (problem) return badge(toneOf(problem), titleOf(problem))
    return stats?.taken ? badge("good", "Working") : badge("neutral", stats?.free ? "Pending" : "Idle")
}

/** @param {pb.QueueInfo} info */
function pauseButton({ queue, paused }) {
    const run = async () => {
        await call(paused ? "/v1/queue/resume" : "/v1/queue/pause", { queue })
        return `${paused ? "Resumed" : "Paused"} ${escapeText(queue)}.`
    }
    const text = "Workers receive no more jobs until the queue is resumed. Pushes are still accepted, and claimed jobs can finish."
    const changes = queueTargets(queue)
    return paused
        ? actionButton("Resume", { changes, run })
        : dialogButton("Pause", { changes, title: `Pause ${escapeText(queue)}?`, text, run })
}

export function queuesPage() {
    const hint = commandHint("A queue is created by its first job:", "batonctl queue push QUEUE PAYLOAD")
    return [
        pageHeader("Queues", { tools: searchBox("Search queues") }),
        loaded(queryList("/v1/queue/list", {}), ({ queues = [], next }) => [
            queues.length > 0 ? queueTable(queues) : emptyList("queues", hint),
            pager(next, queues.length === 0),
        ]),
    ]
}

/** @param {pb.QueueInfo[]} queues */
const queueTable = queues =>
    table("Queues", queues, info => info.queue, [
        { title: "Queue", class: "name", cell: info => nameLink("queue", info.queue) },
        ...STATES.map(state => ({
            title: state.title,
            class: "number nowrap",
            cell: (/** @type {pb.QueueInfo} */ info) =>
                info.stats?.[state.stat]
                    ? h("a", { href: url("queue", info.queue, { state: state.title.toLowerCase() }) }, jobCount(info, state))
                    : jobCount(info, state),
        })),
        { title: "Oldest job", class: "number", cell: oldestAge },
        { title: "Idle workers", class: "number minor", cell: info => tally(info.stats?.waiting) },
        { title: "Status", cell: status },
        actionsColumn(pauseButton),
    ])

/**
 * Returns null if there is no such queue. GetQueue reports it as empty, and only the list tells the two apart.
 * @param {string} queue
 */
async function findQueue(queue) {
    const info = await call("/v1/queue/get", { queue })
    if (Object.keys(info.stats ?? {}).length > 0) return info
    let after = ""
    do {
        const { queues = [], next = "" } = await call("/v1/queue/list", { filter: queue, after })
        const found = queues.find(other => other.queue === queue)
        if (found) return found
        after = next
    } while (after)
    return null
}

/** @param {string} queue */
export function queuePage(queue) {
    const result = poll(`queue ${queue}`, () => findQueue(queue))
    const { schedules = [] } = query("/v1/schedule/list", { queue }, { seconds: 5 }).value ?? {}
    const { places = [] } = query("/v1/why", { queue }, { seconds: 5 }).value ?? {}
    const idle = places.filter(place => !place.holds)
    return [
        pageHeader(code(queue), {
            parent: pageLink("queues", "Queues"),
            status: result.value && status(result.value),
            tools: result.value && [jobLookup(queue), pauseButton(result.value)],
        }),
        problemCallouts(problemsAt("queue", queue)),
        loaded(result, info => {
            if (!info) {
                const hint = "A queue exists while it has jobs, workers, schedules or settings."
                return [charts(queue, true), empty("The queue does not exist", hint)]
            }
            if (initial.queue !== queue) initial = { queue, state: STATES.find(({ stat }) => info.stats?.[stat]) ?? STATES[0] }
            const current = STATES.find(({ title }) => title.toLowerCase() === route().parameters.state) ?? initial.state
            return [
                charts(queue),
                tiles("Job counts", [
                    ...STATES.map(state => ({
                        title: state.title,
                        value: jobCount(info, state),
                        href: url("queue", queue, { state: state.title.toLowerCase() }),
                        current: state === current,
                    })),
                    { title: "Oldest job", value: oldestAge(info) },
                    { title: "Idle workers", value: tally(info.stats?.waiting) },
                ]),
                current && jobList(queue, current, int(info.stats?.[current.stat])),
                info.sets && section("Awaited sets", setTable(queue, info.sets)),
                info.tenants && section("Largest tenants", tenantTable(info.tenants)),
                idle.length > 0 && section("Idle workers", workerList(queue, idle)),
                schedules.length > 0 && section("Schedules", scheduleTable(schedules, false)),
                policySection(queue, info.policy ?? {}),
            ]
        }),
    ]
}

/** @param {pb.TenantInfo[]} tenants */
const tenantTable = tenants =>
    table("Largest tenants", tenants, info => info.tenant, [
        { title: "Tenant", class: "name", cell: info => code(info.tenant) },
        { title: "Available", class: "number", cell: info => tally(info.available) },
        { title: "Claimed", class: "number", cell: info => tally(info.claimed) },
    ])

/**
 * @param {string} queue
 * @param {pb.JobSetInfo[]} sets
 */
const setTable = (queue, sets) =>
    table("Awaited sets", sets, set => set.name, [
        { title: "Set", class: "name", cell: set => code(set.name) },
        { title: "Parts", class: "number", cell: set => tally(set.total) },
        { title: "Finished", class: "number", cell: set => tally(set.finished) },
        { title: "Parts left", class: "number", cell: set => tally(set.parts) },
        {
            title: "Dead parts",
            class: "number",
            cell: ({ dead }) => (dead ? h("a", { href: url("queue", queue, { state: "dead" }) }, tally(dead, "bad")) : tally(0)),
        },
        { title: "Waiting job", cell: ({ waiting_job = "" }) => jobLink(queue, waiting_job, shortId(waiting_job)) },
    ])

/** @param {string} queue */
function charts(queue, onlyIfActive = false) {
    const { samples = [], step_ms = 1 } = query("/v1/queue/activity", { queue }, { seconds: 5 }).value ?? {}
    if (onlyIfActive && !samples.some(sample => sample.pushed || sample.depth)) return undefined
    // The interval of the last sample has not ended, so its rates would be too low.
    const complete = samples.slice(0, -1)
    const rate = (/** @type {keyof pb.QueueSample} */ field) => column(complete, field).map(jobs => (jobs * 60_000) / step_ms)
    return h(
        "div",
        { class: "columns", key: "charts" },
        chart("Jobs per minute", column(complete, "time_ms"), [
            { name: "Completed", tone: "good", values: rate("completed") },
            { name: "Failed", tone: "bad", values: rate("failed") },
            { name: "Pushed", tone: "info", values: rate("pushed") },
        ]),
        chart("Depth", column(samples, "time_ms"), [
            { name: "Queued", tone: "info", values: column(samples, "depth") },
            { name: "Dead", tone: "bad", values: column(samples, "dead") },
        ]),
    )
}

/**
 * @param {pb.QueueSample[]} samples
 * @param {keyof pb.QueueSample} field
 */
const column = (samples, field) => samples.map(sample => int(sample[field]))

/**
 * @param {string} queue
 * @param {pb.Place[]} workers
 */
function workerList(queue, workers) {
    const { rows, more } = showMore(`idle ${queue}`, workers, 10)
    return [
        table("Idle workers", rows, place => place.fencing_token, [
            { title: "Position", class: "check", cell: (_, index) => number(index + 1) },
            { title: "Worker", class: "name", cell: placeLink },
            { title: "Idle for", class: "number", cell: place => duration(place.since_ms) },
        ]),
        more,
    ]
}
