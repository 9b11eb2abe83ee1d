// Queues of jobs: which jobs wait, who has which, and which workers are idle.

import { label } from "./bytes.js"
import { h } from "./dom.js"
import { count, duration, number } from "./format.js"
import { live, queues } from "./live.js"
import { firstOf, heading, keyLink, queueLink, reading, sessionLink, table, timeLeft, timeLeftText } from "./parts.js"
import { remembered } from "./waits.js"

const sorted = remembered(() => [...queues.values()].sort((a, b) => (a.name < b.name ? -1 : 1)))

export function queuesPage() {
    const { rows, button } = firstOf("queues", sorted())
    return [
        h("header", { class: "title" }, h("h1", null, "Queues")),
        reading(),
        rows.length > 0 &&
            table(
                [
                    "Queue",
                    heading("Free jobs", "number"),
                    heading("Taken", "number"),
                    heading("Idle workers", "number"),
                    "State",
                ],
                rows.map(queueRow),
            ),
        rows.length === 0 && live.isComplete && h("p", { class: "empty" }, "No queue has jobs or workers."),
        button,
    ]
}

function queueRow(queue) {
    const { claims, idle } = queue
    return h(
        "tr",
        { key: queue.name },
        h("th", { scope: "row" }, queueLink(queue.name)),
        [free(queue), claims.places.size, idle.places.size].map(value => h("td", { class: "number" }, number(value))),
        h("td", null, state(queue)),
    )
}

const free = ({ jobs, claims }) => Math.max(0, jobs.places.size - claims.places.size)

/** Why free jobs aren't worked on. */
function state(queue) {
    const [first] = queue.idle.order.values()
    if (free(queue) === 0) return queue.jobs.places.size === 0 ? "No jobs" : "All jobs are taken"
    if (first) {
        const time = timeLeft(first.session)
        if (!time?.isLate) return "A worker takes the next job"
        return h(
            "span",
            { class: "warn" },
            `The first idle worker hasn't renewed its lease: the others wait for ${duration(time.left)}`,
        )
    }
    if (queue.claims.places.size > 0)
        return `${queue.claims.places.size === 1 ? "The only worker is" : "All workers are"} busy`
    return h("span", { class: "bad" }, "No worker is there")
}

/** Taken jobs first, then the others in the order in which they go out: by priority, then by age. */
const jobsOf = remembered(queue => {
    const position = job => [queue.claims.places.has(job.who) ? 0 : 1, Number(job.who.slice(0, 5)), job.token]
    const jobs = Array.from(queue.jobs.places.values(), job => ({ job, position: position(job) }))
    jobs.sort(({ position: a }, { position: b }) => a[0] - b[0] || a[1] - b[1] || a[2] - b[2])
    return jobs.map(({ job }) => job)
})

export function queuePage(name) {
    const queue = queues.get(name)
    const title = h("header", { class: "title" }, h("h1", { class: "key" }, label(name)))
    if (!queue) return [title, reading() || h("p", { class: "empty" }, "This queue has no jobs and no workers.")]
    const { rows, button } = firstOf(`queue ${name}`, jobsOf(queue))
    const taken = queue.claims.places.size
    const idle = firstOf(`idle ${name}`, [...queue.idle.order.values()])
    return [
        title,
        h(
            "div",
            { class: "answer" },
            h("p", null, h("strong", null, state(queue)), `. ${count(free(queue), "job")} free, ${number(taken)} taken.`),
        ),
        rows.length > 0 &&
            table(
                ["Place", "Job", heading("Priority", "minor"), "Taken by", "Lease ends in"],
                rows.map((job, at) => jobRow(queue, job, at - taken + 1)),
            ),
        button,
        idle.rows.length > 0 && [
            h("h2", null, "Idle workers"),
            table(
                ["Place", "Who", "Lease ends in"],
                idle.rows.map((place, at) =>
                    h(
                        "tr",
                        { key: place.session },
                        h("td", null, at + 1),
                        h("th", { scope: "row" }, sessionLink(place.session)),
                        h("td", null, timeLeftText(place.session)),
                    ),
                ),
            ),
            idle.button,
        ],
    ]
}

function jobRow(queue, job, place) {
    const claim = queue.claims.places.get(job.who)
    const [priority, id] = [job.who.slice(0, 5), job.who.slice(6)]
    return h(
        "tr",
        { key: job.who, class: claim && "holds" },
        h("td", null, claim ? "Taken" : number(place)),
        h("th", { scope: "row" }, keyLink(`baton.recipes/queue/${queue.name}/job/${job.who}`, id)),
        h("td", { class: "minor" }, number(Number(priority))),
        h("td", null, claim && sessionLink(claim.session)),
        h("td", null, claim && timeLeftText(claim.session)),
    )
}
