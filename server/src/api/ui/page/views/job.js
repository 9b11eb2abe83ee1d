// The page of one job.

import { escapeText } from "../core/bytes.js"
import { contentView, indentJson } from "../core/content.js"
import { h } from "../core/dom.js"
import { exactDuration, number } from "../core/format.js"
import { query } from "../core/poll.js"
import { showMore, table } from "../core/table.js"
import { badge, code, empty, facts, loaded, muted, nameLink, pageHeader, pageLink } from "../core/widgets.js"
import { relativeTime, section, sessionLink } from "../core/widgets.js"
import { dueTime, jobActions, jobLink, payloadOf, progressView, STATES, supersededBadge, timeLeft } from "./jobs.js"

/** @param {string} path The queue and the ID, separated by "/". */
export function jobPage(path) {
    const [, queue = "", id = ""] = /^([^/]*)\/?(.*)$/s.exec(path) ?? []
    const result = query("/v1/queue/job", { queue, id })
    const state = STATES.find(({ state }) => state === result.value?.state)
    const header = pageHeader(code(id), {
        parent: [pageLink("queues", "Queues"), " / ", nameLink("queue", queue, { state: state?.title.toLowerCase() })],
        status: state && [badge(state.tone, state.title), supersededBadge(result.value?.job)],
        tools: state && result.value && jobActions(queue, state.state, [result.value]),
    })
    if (result.error?.reason === "NOT_FOUND") {
        const hint = "It was deleted, was never pushed, or has completed and is not retained by the queue's policy."
        return [header, empty("The job is not in the queue", hint)]
    }
    return [header, loaded(result, info => jobDetails(queue, info))]
}

/**
 * @param {string} queue
 * @param {pb.JobInfo} info
 */
function jobDetails(queue, info) {
    const { job = {}, output, failures = [], follow_ups = [] } = info
    const headers = Object.entries(job.headers ?? {}).sort(([a], [b]) => (a < b ? -1 : 1))
    const payload = payloadOf(job)
    return [
        jobFacts(info),
        info.progress && section("Progress", h("div", { class: "card padded" }, progressView(info.progress))),
        output && section("Output", contentView("Output", payloadOf(output), indentJson)),
        follow_ups.length > 0 && section("Follow-ups", followUpList(`${queue}/${job.id}`, follow_ups)),
        // A job that failed under an earlier release has no failures.
        job.last_error &&
            job.last_error !== failures.at(-1)?.error &&
            section("Last error", h("pre", { class: "bad", tabindex: 0 }, job.last_error)),
        failures.length > 0 && section("Last failures", [...failures].reverse().map(failureView)),
        section(
            "Payload",
            info.state === "COMPLETED" && !payload
                ? empty("No payload", "The payload was empty, or too large to retain.")
                : contentView("Payload", payload, indentJson),
        ),
        headers.length > 0 &&
            section(
                "Headers",
                table("Headers", headers, ([name]) => name, [
                    { title: "Name", class: "name", cell: ([name]) => code(name) },
                    { title: "Value", cell: ([, value]) => code(value) },
                ]),
            ),
    ]
}

/** @param {pb.JobInfo} info */
const jobFacts = ({ job = {}, ...info }) =>
    facts({
        Enqueued: relativeTime(job.enqueued_ms),
        Due: info.state === "DELAYED" && dueTime(info),
        Died: info.died_ms && relativeTime(info.died_ms),
        Completed: info.completed_ms && relativeTime(info.completed_ms),
        Attempts: [number(job.attempt), !!job.max_attempts && ` of ${number(job.max_attempts)}`],
        "Time limit": job.time_limit_ms && exactDuration(job.time_limit_ms),
        "Time left": timeLeft(info),
        Priority: number(info.priority),
        Group: job.group && code(job.group),
        Tenant: job.tenant && code(job.tenant),
        "Part of set": job.part_of && code(job.part_of),
        "After set": job.after && code(job.after),
        Batch:
            job.batch &&
            `${number(job.batch.finished)} of ${number(job.batch.total)} parts finished, ${number(job.batch.dead)} dead`,
        "Deduplication key": job.key && code(job.key),
        Worker: info.session ? sessionLink(info.session, info.worker) : escapeText(info.worker),
        "Fencing token": job.fencing_token,
        Isolation: job.isolated && "Isolated for a limited time, because its workers have crashed",
    })

/**
 * @param {string} parent
 * @param {pb.JobReference[]} followUps
 */
function followUpList(parent, followUps) {
    // Deduplication can list one job twice, so the position identifies a row.
    const { rows, more } = showMore(`follow-ups ${parent}`, [...followUps.entries()], 10)
    return [
        table("Follow-ups", rows, ([index]) => index, [
            { title: "Job", class: "name", cell: ([, { queue = "", id = "" }]) => jobLink(queue, id) },
            { title: "Queue", cell: ([, { queue }]) => nameLink("queue", queue) },
        ]),
        more,
    ]
}

/**
 * @param {pb.JobFailure} failure
 * @param {number} index The stack trace of the first failure starts expanded.
 */
const failureView = ({ attempt, error, stack_trace, failed_ms, worker }, index) =>
    h(
        "article",
        { class: "card padded failure", key: `${attempt} ${failed_ms}` },
        h(
            "div",
            null,
            h("strong", null, `Attempt ${number(attempt)}`),
            muted(" · ", relativeTime(failed_ms), worker && ` · ${escapeText(worker)}`),
        ),
        h("div", { class: "mono bad lines" }, error || muted("(no reason)")),
        stack_trace &&
            h("details", { open: index === 0 }, h("summary", null, "Stack trace"), h("pre", { tabindex: 0 }, stack_trace)),
    )
