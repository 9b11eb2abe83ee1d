// Schedules, and the cron jobs that clients run themselves.

import { actionButton, dialogButton } from "../core/actions.js"
import { call } from "../core/api.js"
import { escapeText } from "../core/bytes.js"
import { contentView, indentJson } from "../core/content.js"
import { h } from "../core/dom.js"
import { capitalize, number, truncate } from "../core/format.js"
import { poll, query } from "../core/poll.js"
import { route } from "../core/route.js"
import { actionsColumn, PAGE_SIZE, pager, table } from "../core/table.js"
import { badge, code, commandHint, detail, empty, facts, loaded, muted, nameLink, pageHeader } from "../core/widgets.js"
import { pageLink, relativeTime, section, tally } from "../core/widgets.js"
import { jobLink, payloadOf, queueTargets, reviveButton } from "./jobs.js"
import { problemCallouts, problemsAt } from "./problems.js"

/** @type {Record<pb.ScheduleRun.Result, import("../core/widgets.js").Tone>} */
const TONES = {
    UNKNOWN: "warn",
    QUEUED: "info",
    RUNNING: "info",
    SUCCEEDED: "good",
    FAILED: "bad",
    SKIPPED: "warn",
    CANCELLED: "neutral",
}

/** @type {Record<pb.Schedule.Missed, string>} */
const MISSED = { SKIP: "Skipped", LAST: "The latest one runs", ALL: "All run" }

/** @type {Record<pb.Schedule.Overlap, string>} */
const OVERLAP = { ALLOW: "Allowed", FORBID: "The tick is skipped", SERIALIZE: "Runs are serialized" }

/** @param {pb.ScheduleRun} run */
const resultBadge = ({ result = "UNKNOWN" }) => badge(TONES[result], capitalize(result.toLowerCase()))

/** @param {pb.ScheduleInfo} info */
const nextRun = ({ schedule, next_run_ms }) => (schedule?.paused ? badge("warn", "Paused") : relativeTime(next_run_ms))

/** @param {pb.Schedule} schedule */
function pauseButton({ queue, name, paused }) {
    const run = async () => {
        await call("/v1/schedule/set", { schedule: { queue, name, paused: !paused } })
        return `${paused ? "Resumed" : "Paused"} ${escapeText(name)}.`
    }
    return queue && actionButton(paused ? "Resume" : "Pause", { changes: queueTargets(queue), run })
}

/**
 * @param {pb.ScheduleInfo[]} schedules
 * @param {boolean} withQueue
 */
export const scheduleTable = (schedules, withQueue) =>
    table("Schedules", schedules, ({ schedule }) => `${schedule?.queue}/${schedule?.name}`, [
        {
            title: "Schedule",
            class: "name",
            cell: ({ schedule }) => nameLink("schedule", schedule?.name, { queue: schedule?.queue }),
        },
        withQueue && {
            title: "Queue",
            cell: ({ schedule }) =>
                schedule?.queue ? nameLink("queue", schedule.queue) : h("span", { class: "muted nowrap" }, "Run by clients"),
        },
        {
            title: "Cron",
            class: "minor nowrap",
            cell: ({ schedule }) => [code(schedule?.cron), detail(escapeText(schedule?.time_zone))],
        },
        { title: "Next run", cell: info => [nextRun(info), h("div", { class: "detail bad" }, info.problem)] },
        {
            title: "Last run",
            cell: ({ last_run: run, skips = 0 }) =>
                run
                    ? [
                          resultBadge(run),
                          " ",
                          relativeTime(run.scheduled_ms),
                          detail(truncate(run.detail ?? "", 100)),
                          skips > 1 && h("div", { class: "detail warn" }, `${number(skips)} ticks skipped in a row`),
                      ]
                    : muted("Never"),
        },
        { title: "Last success", class: "minor", cell: info => relativeTime(info.last_success_ms) },
        actionsColumn(({ schedule = {} }) => pauseButton(schedule)),
    ])

export function schedulesPage() {
    const hint = commandHint("A schedule pushes a job at each tick:", "batonctl schedule set QUEUE NAME --cron '0 3 * * *'")
    return [
        pageHeader("Schedules"),
        loaded(query("/v1/schedule/list", { after: route().parameters.after, most: PAGE_SIZE }), ({ schedules = [], next }) => [
            schedules.length > 0 ? scheduleTable(schedules, true) : empty("No schedules", hint),
            pager(next, schedules.length === 0),
        ]),
    ]
}

/**
 * Returns null if there is no such schedule.
 * @param {string} queue Empty for a cron job that clients run themselves.
 * @param {string} name
 */
async function findSchedule(queue, name) {
    let after = ""
    do {
        const { schedules = [], next = "" } = await call("/v1/schedule/list", { queue, after, most: 1000 })
        const found = schedules.find(({ schedule }) => schedule?.name === name && (schedule.queue ?? "") === queue)
        if (found) return found
        after = next
    } while (after)
    return null
}

/**
 * The job of a schedule that forbids overlap has a deduplication key, so it can be superseded.
 * @param {string} queue
 * @param {string} id
 */
function reviveRunButton(queue, id) {
    const { job = { id } } = query("/v1/queue/job", { queue, id }, { seconds: 5 }).value ?? {}
    return reviveButton("Revive last run", queue, [job])
}

/** @param {pb.ScheduleInfo} info */
function scheduleActions({ schedule = {}, last_run: run }) {
    const { queue, name, text, data, priority, tenant, attempts } = schedule
    const job = run?.result === "FAILED" && run.job
    // After an unknown outcome, the user may confirm the same dialog again.
    const once = { id: crypto.getRandomValues(new BigUint64Array(2)).join() }
    return [
        queue && job && reviveRunButton(queue, job),
        queue &&
            dialogButton("Run now", {
                changes: queueTargets(queue),
                title: `Run ${escapeText(name)} now?`,
                text: "One extra job is pushed, whatever the overlap policy. The job does not count as a run of the schedule.",
                async run() {
                    const { id } = await call("/v1/queue/push", { queue, text, data, priority, tenant, attempts }, once)
                    return `Pushed job ${id}.`
                },
            }),
        pauseButton(schedule),
        dialogButton("Delete", {
            changes: [{ resource: { kind: "SCHEDULE", name, queue } }],
            title: `Delete ${escapeText(name)}?`,
            text: queue
                ? "The schedule pushes no more jobs. Jobs that it has already pushed stay in the queue."
                : "Only the record of the last run is deleted. A client that still runs this cron job creates the record again.",
            danger: true,
            async run() {
                const { deleted } = await call("/v1/schedule/delete", { queue, name })
                return deleted ? `Deleted ${escapeText(name)}.` : "The schedule had already been deleted."
            },
        }),
    ]
}

/** @param {string} name */
export function schedulePage(name) {
    const { queue = "" } = route().parameters
    const result = poll(`schedule ${queue}/${name}`, () => findSchedule(queue, name))
    return [
        pageHeader(code(name), {
            parent: pageLink("schedules", "Schedules"),
            tools: result.value && scheduleActions(result.value),
        }),
        problemCallouts(problemsAt("schedule", name, queue)),
        loaded(result, info => (info ? scheduleDetails(info) : empty("The schedule does not exist"))),
    ]
}

/** @param {pb.ScheduleInfo} info */
function scheduleDetails(info) {
    const { schedule = {}, last_run: run } = info
    const { queue } = schedule
    return [
        facts({
            Queue: queue ? nameLink("queue", queue) : "None: clients run this cron job themselves",
            Cron: schedule.cron && code(schedule.cron),
            "Time zone": escapeText(schedule.time_zone) || "UTC",
            "Next run": nextRun(info),
            "Missed ticks": queue && MISSED[schedule.missed ?? "SKIP"],
            Tenant: schedule.tenant && code(schedule.tenant),
            "Deduplication key": schedule.key && code(schedule.key),
            Attempts: !!schedule.attempts && number(schedule.attempts),
            Overlap: queue && OVERLAP[schedule.overlap ?? "ALLOW"],
            Priority: schedule.priority,
        }),
        section(
            "Last run",
            run
                ? facts({
                      Result: resultBadge(run),
                      Scheduled: relativeTime(run.scheduled_ms),
                      Job: queue && run.job && jobLink(queue, run.job),
                      Detail: run.detail,
                      "Last success": relativeTime(info.last_success_ms),
                      "Failures since then": tally(info.failures, "bad"),
                      "Ticks skipped in a row": tally(info.skips, "warn"),
                  })
                : empty("The schedule has not run yet"),
        ),
        queue && section("Payload", contentView("Payload", payloadOf(schedule), indentJson)),
    ]
}
