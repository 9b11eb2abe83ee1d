// The jobs of a queue: the list of one state, the lookup by ID, and the actions on jobs.

import { actionButton, dialogButton, formValues } from "../core/actions.js"
import { BULK, call } from "../core/api.js"
import { encode, escapeBytes, escapeText } from "../core/bytes.js"
import { h } from "../core/dom.js"
import { count, duration, int, number, truncate } from "../core/format.js"
import { mayChange } from "../core/permissions.js"
import { query, redraw } from "../core/poll.js"
import { route, url } from "../core/route.js"
import { actionsColumn, PAGE_SIZE, pager, table } from "../core/table.js"
import { badge, code, detail, empty, loaded, muted, relativeTime, searchBox, section, sessionLink } from "../core/widgets.js"

/** @import { Tone } from "../core/widgets.js" */

/** @typedef {{ state: pb.JobState, title: string, stat: keyof pb.QueueStatsResponse, tone: Tone, meaning: string }} State */

/** @type {State[]} */
export const STATES = [
    { state: "AVAILABLE", title: "Available", stat: "free", tone: "info", meaning: "Available jobs wait for a worker." },
    { state: "CLAIMED", title: "Claimed", stat: "taken", tone: "good", meaning: "Claimed jobs are being processed." },
    {
        state: "DELAYED",
        title: "Delayed",
        stat: "delayed",
        tone: "warn",
        meaning: "Delayed jobs are not due yet, are in retry backoff, or wait for isolation or for a job with their key.",
    },
    {
        state: "BLOCKED",
        title: "Blocked",
        stat: "behind",
        tone: "neutral",
        meaning: "Blocked jobs wait for an earlier job of their group, or for the parts of a set.",
    },
    { state: "DEAD", title: "Dead", stat: "dead", tone: "bad", meaning: "Dead jobs have exhausted their attempts." },
    {
        state: "COMPLETED",
        title: "Completed",
        stat: "completed",
        tone: "good",
        meaning: "Completed jobs are kept only for the retention that the queue's policy sets.",
    },
]

const PREVIEW_LENGTH = 160

/** The IDs of the checked rows, and the URL of their list. */
let selection = { url: "", ids: /** @type {Set<string>} */ (new Set()) }

/**
 * @param {string} queue
 * @param {string} id
 */
export const jobLink = (queue, id, text = id) =>
    h("a", { class: "mono nowrap", href: url("job", `${queue}/${id}`) }, escapeText(text))

/** @type {(name: string | undefined) => pb.PermissionTarget[]} */
export const queueTargets = name => [{ resource: { kind: "QUEUE", name } }]

/** Returns a payload as a byte string. */
export const payloadOf = (/** @type {{ text?: string, data?: string }} */ { text = "", data }) => (data ? atob(data) : encode(text))

/** @param {pb.JobProgress} progress */
export const progressView = ({ percent = 0, message }) => [
    h("span", { class: "nowrap" }, h("progress", { max: 100, value: percent, "aria-label": "Progress" }), `${percent}%`),
    message && h("div", { class: "detail message" }, escapeText(message)),
]

/** @param {pb.JobInfo} info */
export const timeLeft = ({ time_left_ms }) =>
    time_left_ms !== undefined && (int(time_left_ms) > 0 ? duration(time_left_ms) : h("span", { class: "bad" }, "Expired"))

/**
 * A delayed job without a due time is a successor, which has never run, or a suspect.
 * @param {pb.JobInfo} info
 */
export function dueTime({ due_ms, job }) {
    if (due_ms) return relativeTime(due_ms)
    return job?.key && !job.attempt ? "Waits for a job with its key" : "Waits for isolation"
}

/** @param {pb.Job | undefined} job */
export const supersededBadge = job =>
    job?.superseded && badge("neutral", "Superseded", "A newer job with its key was pushed. Reviving it runs the older payload.")

/**
 * A form that opens the page of a job.
 * @param {string} queue
 */
export function jobLookup(queue) {
    const onsubmit = (/** @type {SubmitEvent} */ event) => {
        location.hash = url("job", `${queue}/${formValues(event).id?.trim()}`)
    }
    const input = h("input", { name: "id", placeholder: "Job ID", "aria-label": "Job ID", required: true, autocomplete: "off" })
    return h("form", { class: "buttons", key: "lookup", onsubmit }, input, h("button", null, "Find job"))
}

/** @param {pb.JobInfo} info */
const idOf = info => info.job?.id ?? ""

/**
 * Describes the outcome of an action on jobs, some of which may have changed their state in the meantime.
 * @param {string} verb
 * @param {number | undefined} done
 * @param {string[] | undefined} ids
 * @param {string} why The reason for which the action skips a job.
 */
function outcome(verb, done, ids, why) {
    const skipped = (ids?.length ?? 0) - int(done)
    return `${verb} ${count(done, "job")}.${skipped > 0 ? ` Skipped ${number(skipped)}: ${why}.` : ""}`
}

/**
 * @param {string} queue
 * @param {string[]} [ids] Default: all dead jobs.
 * @param {true} [force] Also revives the superseded jobs in `ids`.
 */
async function reviveJobs(queue, ids, force) {
    const { revived } = await call("/v1/queue/revive", { queue, ids, all: !ids, force }, BULK)
    return outcome("Revived", revived, ids, "no longer dead, or another job has the same deduplication key")
}

/**
 * A button that revives dead jobs. If any of them is superseded, it asks for confirmation and then sends `force`.
 * @param {string} label
 * @param {string} queue
 * @param {pb.Job[]} jobs
 */
export function reviveButton(label, queue, jobs) {
    const ids = jobs.map(({ id = "" }) => id)
    const superseded = jobs.filter(job => job.superseded).length
    const changes = queueTargets(queue)
    if (superseded === 0) return actionButton(label, { changes, run: () => reviveJobs(queue, ids) })
    const title =
        jobs.length === 1
            ? "Revive a superseded job?"
            : `Revive ${count(jobs.length, "job")}, including ${number(superseded)} superseded?`
    return dialogButton(label, {
        changes,
        title,
        text: "A superseded job has an older payload than another job with its deduplication key. Running it can overwrite newer data.",
        submit: "Revive anyway",
        danger: true,
        run: () => reviveJobs(queue, ids, true),
    })
}

/**
 * @param {string} queue
 * @param {string[]} [ids] Default: all dead jobs.
 */
async function discardJobs(queue, ids) {
    const { discarded } = await call("/v1/queue/discard", { queue, ids, all: !ids }, BULK)
    return outcome("Discarded", discarded, ids, "no longer dead")
}

/**
 * The buttons for some jobs in one state.
 * @param {string} queue
 * @param {pb.JobState | undefined} state
 * @param {pb.JobInfo[]} infos
 */
export function jobActions(queue, state, infos, suffix = "") {
    if (state === "COMPLETED") return undefined
    const [ids, changes] = [infos.map(idOf), queueTargets(queue)]
    const jobs = ids.length === 1 ? "this job" : count(ids.length, "job")
    if (state === "DEAD") {
        const discard = { changes, title: `Discard ${jobs}?`, text: "Discarded jobs cannot be recovered.", danger: true }
        const dead = infos.map(({ job = {} }) => job)
        return [
            reviveButton(`Revive${suffix}`, queue, dead),
            dialogButton(`Discard${suffix}`, { ...discard, run: () => discardJobs(queue, ids) }),
        ]
    }
    const runNow = async () =>
        outcome(
            "Promoted",
            (await call("/v1/queue/run-now", { queue, ids })).promoted,
            ids,
            "no longer delayed, or waiting for another job",
        )
    const cancel = {
        changes,
        title: `Cancel ${jobs}?`,
        text: "Cancelled jobs are deleted. The worker of a claimed job loses its claim, and its acknowledgement fails.",
        submit: `Cancel ${ids.length === 1 ? "job" : "jobs"}`,
        danger: true,
        run: async () =>
            outcome("Cancelled", (await call("/v1/queue/cancel", { queue, ids })).cancelled, ids, "already completed or deleted"),
    }
    return [
        state === "DELAYED" && actionButton(`Run${suffix} now`, { changes, run: runNow }),
        dialogButton(`Cancel${suffix}`, cancel),
    ]
}

/**
 * The buttons for all jobs in one state.
 * @param {string} queue
 * @param {State} state
 * @param {number} total
 */
function bulkActions(queue, { state, title }, total) {
    const changes = queueTargets(queue)
    const jobs = `all ${title.toLowerCase()} jobs of ${escapeText(queue)}`
    const text = `The queue has ${number(total)} at present. Deleted jobs cannot be recovered.`
    if (state === "DEAD") {
        const revive = `The queue has ${number(total)} at present. Each job is requeued with its attempt count reset, unless it is superseded or its key is in use.`
        return [
            dialogButton("Revive all", { changes, title: `Revive ${jobs}?`, text: revive, run: () => reviveJobs(queue) }),
            dialogButton("Discard all", { changes, title: `Discard ${jobs}?`, text, danger: true, run: () => discardJobs(queue) }),
        ]
    }
    const run = async () => {
        const { purged } = await call("/v1/queue/purge", { queue, states: [state] }, BULK)
        return `Deleted ${count(purged, "job")}.`
    }
    return dialogButton("Purge", { changes, title: `Delete ${jobs}?`, text, danger: true, run })
}

/**
 * @param {string} label
 * @param {string[]} ids
 */
function checkbox(label, ids) {
    const checked = ids.every(id => selection.ids.has(id))
    const onchange = (/** @type {{ target: HTMLInputElement }} */ { target }) => {
        for (const id of ids) selection.ids[target.checked ? "add" : "delete"](id)
        redraw()
    }
    return h("input", { type: "checkbox", "aria-label": label, checked, onchange })
}

/**
 * One page of a queue's jobs in one state.
 * @param {string} queue
 * @param {State} state
 * @param {number} total
 */
export function jobList(queue, state, total) {
    if (selection.url !== location.hash) selection = { url: location.hash, ids: new Set() }
    const { after, q: error } = route().parameters
    const request = { queue, state: state.state, after, most: PAGE_SIZE }
    const result = query("/v1/queue/jobs", { ...request, error }, { name: `jobs ${JSON.stringify(request)}` })
    const selected = (result.value?.jobs ?? []).filter(info => selection.ids.has(idOf(info)))
    // A bulk action would also affect the jobs that the filter hides.
    const tools =
        selected.length > 0
            ? [muted(`${number(selected.length)} selected`), jobActions(queue, state.state, selected, " selected")]
            : total > 0 && !error && bulkActions(queue, state, total)
    const title = `${state.title} jobs`
    const none = (/** @type {string | undefined} */ next) =>
        error
            ? empty(
                  `No ${after ? "more " : ""}${title.toLowerCase()} match the filter`,
                  next && "The search has not reached the end. Next continues it.",
              )
            : empty(`No ${title.toLowerCase()}`, state.meaning)
    const list = loaded(result, ({ jobs = [], next }) => [
        jobs.length > 0 ? jobTable(title, queue, state.state, jobs) : none(next),
        // A search continues from page to page, so its last page may never have had a match.
        pager(next, jobs.length === 0 && !error),
    ])
    return section(title, list, [(total > 0 || error) && searchBox("Filter by error"), tools])
}

/**
 * @param {string} label
 * @param {string} queue
 * @param {pb.JobState} state
 * @param {pb.JobInfo[]} jobs
 */
function jobTable(label, queue, state, jobs) {
    const hasOutput = jobs.some(info => info.output)
    /** @param {pb.JobInfo} info */
    const summary = ({ job = {} }) => [
        previewLine(job),
        supersededBadge(job),
        job.last_error && h("div", { class: "detail bad clamp" }, truncate(job.last_error, PREVIEW_LENGTH)),
    ]
    const hasActions = state !== "COMPLETED" && mayChange(queueTargets(queue))
    return table(label, jobs, idOf, [
        hasActions && {
            title: checkbox("Select all", jobs.map(idOf)),
            class: "check",
            cell: info => checkbox(`Select ${idOf(info)}`, [idOf(info)]),
        },
        {
            title: "Job",
            class: "name",
            cell: info => [
                jobLink(queue, idOf(info), shortId(idOf(info))),
                info.job?.group && detail("Group ", code(info.job.group)),
                info.job?.tenant && detail("Tenant ", code(info.job.tenant)),
                info.job?.part_of && detail("Part of ", code(info.job.part_of)),
                info.job?.after && detail("After ", code(info.job.after)),
            ],
        },
        { title: "Payload", class: hasOutput ? "half" : "wide", cell: summary },
        hasOutput && { title: "Output", class: "half", cell: ({ output }) => output && previewLine(output) },
        state === "CLAIMED" && { title: "Worker", class: "label", cell: info => sessionLink(info.session, info.worker) },
        jobs.some(info => info.progress) && {
            title: "Progress",
            class: "half",
            cell: ({ progress }) => progress && progressView(progress),
        },
        jobs.some(timeLeft) && { title: "Time left", class: "number", cell: timeLeft },
        { title: "Attempts", class: "number minor", cell: info => number(info.job?.attempt) },
        state === "DELAYED" && { title: "Due", cell: dueTime },
        state === "DEAD" || state === "COMPLETED"
            ? { title: state === "DEAD" ? "Died" : "Completed", cell: info => relativeTime(info.died_ms ?? info.completed_ms) }
            : { title: "Enqueued", class: "minor", cell: info => relativeTime(info.job?.enqueued_ms) },
        hasActions && actionsColumn(info => jobActions(queue, state, [info])),
    ])
}

/** The IDs of neighbouring jobs differ at their end, before the hashes of a tenant or set. */
export function shortId(/** @type {string} */ id) {
    const name = id.replace(/\..*/, "…")
    return name.length > 16 ? `…${name.slice(-15)}` : name
}

/** @param {pb.Job | pb.JobOutput} content */
const previewLine = content => h("div", { class: "mono clamp" }, truncate(preview(content), PREVIEW_LENGTH) || muted("(empty)"))

/** @param {pb.Job | pb.JobOutput} content */
const preview = ({ text = "", data }) =>
    data ? escapeBytes(atob(data.slice(0, 4 * PREVIEW_LENGTH))) : escapeText(text.slice(0, 4 * PREVIEW_LENGTH).replace(/\s+/g, " "))
