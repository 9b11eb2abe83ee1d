// The problems that the server reports. Every page shows those of its own resource.

import { dialogButton } from "../core/actions.js"
import { call } from "../core/api.js"
import { escapeText } from "../core/bytes.js"
import { h } from "../core/dom.js"
import { capitalize, int } from "../core/format.js"
import { poll } from "../core/poll.js"
import { badge, callout } from "../core/widgets.js"
import { kindOf, resourceUrl } from "./resources.js"

/**
 * @type {Record<pb.Problem.Kind, { title: string, remedy?: string, state?: string }>} `state` selects the jobs that the link to a
 *     queue shows.
 */
const KINDS = {
    KIND_UNSPECIFIED: { title: "Problem" },
    NO_QUORUM: { title: "No quorum", remedy: "Restart or reconnect members until a majority is up." },
    ALARM: { title: "Alarm" },
    DEADLOCK: { title: "Deadlock" },
    LOCK_BLOCKED: { title: "Blocked lock" },
    SERVICE_UNHEALTHY: { title: "No healthy instance", remedy: "End a drain, or repair a failing instance." },
    UNOWNED_SHARDS: { title: "Unowned shards", remedy: "Start a worker, or end a drain." },
    MEMBER_UNREACHABLE: { title: "Unreachable member", remedy: "Restart the member, or replace it." },
    STORE_NEARLY_FULL: { title: "Store nearly full", remedy: "Delete keys or jobs and reclaim space, or raise the quota." },
    NO_WORKERS: { title: "No workers", remedy: "Start a worker, or purge the jobs.", state: "available" },
    BACKLOG: { title: "Backlog", remedy: "Add workers, or resume the queue if it is paused.", state: "available" },
    LONG_HOLD: { title: "Long hold" },
    DEAD_JOBS: { title: "Dead jobs", remedy: "Retry or discard them.", state: "dead" },
    SCHEDULE_FAILING: { title: "Failing schedule" },
    SCHEDULE_OVERDUE: { title: "Overdue schedule" },
    MEMBER_UNHEALTHY: { title: "Unhealthy member" },
    CLOCK_SKEW: { title: "Clock skew" },
    DIVERGED_STATE_SAVED: { title: "Diverged state" },
    OVERDUE_CLAIMS: { title: "Overdue claims", state: "claimed" },
    SCHEDULE_SKIPPING: { title: "Skipping schedule" },
    FAILING_SHARDS: { title: "Failing shards" },
    MEMBER_FULL: { title: "Full member" },
}

/** @type {Record<pb.Problem.Severity, import("../core/widgets.js").Tone>} */
const TONES = { CRITICAL: "bad", WARNING: "warn", NOTICE: "neutral" }

const THRESHOLDS = { long_hold_ms: "Long hold (s)", backlog_ms: "Backlog (s)" }

/** @param {pb.Problem} problem */
export const toneOf = ({ severity = "WARNING" }) => TONES[severity]

/** @param {pb.Problem} problem */
const describeKind = ({ kind = "KIND_UNSPECIFIED" }) => KINDS[kind] ?? KINDS.KIND_UNSPECIFIED

/** @param {pb.Problem} problem */
export const titleOf = problem => describeKind(problem).title

/** @param {pb.Problem} problem */
const messageOf = problem => escapeText(problem.message)

/** Polls the overview, which every page needs. It is slow while a member is down, but must then report the recovery soon. */
export function overview() {
    const request = Object.fromEntries(Object.keys(THRESHOLDS).map(name => [name, localStorage.getItem(name) ?? undefined]))
    return poll("overview", () => call("/v1/overview", request, { local: true }), { maxSeconds: 3 })
}

/**
 * Returns the problems whose cause is shown by a page.
 * @param {string} page
 * @param {string} [name] Default: any resource.
 * @param {string} [queue] The queue of a schedule.
 */
export const problemsAt = (page, name, queue = "") =>
    (overview().value?.problems ?? []).filter(
        ({ resource = {} }) =>
            kindOf(resource).page === page && (name === undefined || (resource.name === name && (resource.queue ?? "") === queue)),
    )

/** @param {pb.Resource} [resource] */
export const problemBadges = resource =>
    problemsAt(kindOf(resource).page, resource?.name).map(problem => [
        " ",
        badge(toneOf(problem), titleOf(problem), messageOf(problem)),
    ])

/**
 * Explains problems on the page of their cause.
 * @param {pb.Problem[]} problems
 */
export const problemCallouts = problems =>
    problems.map(problem => {
        const { title, remedy } = describeKind(problem)
        return callout(toneOf(problem), h("strong", null, title), `: ${messageOf(problem).replace(/\.?$/, ".")} `, remedy)
    })

/** @param {pb.Problem[]} problems */
export function problemList(problems) {
    const items = problems.map(problem => {
        const href = resourceUrl(problem.resource, { state: describeKind(problem).state })
        const content = [
            h("span", { class: "hidden" }, `${capitalize((problem.severity ?? "WARNING").toLowerCase())}: `),
            h("strong", null, titleOf(problem)),
            h("span", null, capitalize(messageOf(problem))),
        ]
        return h("li", { key: `${problem.kind} ${href}` }, h("a", { class: toneOf(problem), href }, content))
    })
    return h("ul", { class: "card problems" }, items)
}

export const thresholdsButton = () =>
    dialogButton("Thresholds", {
        title: "Problem thresholds",
        text: "How long a lock may be held while another client waits, and how long a job may wait. Applies only to this browser.",
        fields: Object.entries(THRESHOLDS).map(([name, label]) => {
            const stored = localStorage.getItem(name)
            return { name, label, min: 0, placeholder: "Default", value: stored ? int(stored) / 1000 : undefined }
        }),
        submit: "Save",
        async run(values) {
            for (const [name, seconds] of Object.entries(values)) {
                if (seconds) localStorage.setItem(name, String(1000 * Math.min(int(seconds), 1e9)))
                else localStorage.removeItem(name)
            }
            return "Saved the thresholds."
        },
    })
