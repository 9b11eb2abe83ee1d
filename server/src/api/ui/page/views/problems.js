// The problems that the server reports. Every page shows those of its own resource.

import { dialogButton } from "../core/actions.js"
import { call } from "../core/api.js"
import { escapeText } from "../core/bytes.js"
import { h } from "../core/dom.js"
import { capitalize, count, truncate } from "../core/format.js"
import { poll } from "../core/poll.js"
import { badge, callout, code, detail } from "../core/widgets.js"
import { kindOf, resourceUrl } from "./resources.js"

/** @type {Partial<Record<pb.Problem.Kind, string>>} The state of the jobs that the link to a queue shows. */
const JOB_STATES = {
    NO_WORKERS: "available",
    BACKLOG: "available",
    JOBS_FAILING: "delayed",
    DEAD_JOBS: "dead",
    OVERDUE_CLAIMS: "claimed",
    ISOLATED_JOBS: "claimed",
}

/** Number of similar problems from which the list collapses them into one row. */
const COLLAPSED_MIN = 5

/** @type {Record<pb.Problem.Severity, import("../core/widgets.js").Tone>} */
const TONES = { CRITICAL: "bad", WARNING: "warn", NOTICE: "neutral" }

const THRESHOLDS = { long_hold_ms: "Long hold", backlog_ms: "Backlog" }

/** @param {pb.Problem} problem */
export const toneOf = ({ severity = "WARNING" }) => TONES[severity]

/** @param {pb.Problem} problem */
export const titleOf = problem => problem.title ?? "Problem"

/**
 * Returns the message, without a prefix that repeats the title.
 * @param {pb.Problem} problem
 */
const messageOf = problem => escapeText(problem.message).replace(/^(no quorum|deadlock|possible deadlock): /, "")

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
 * Groups problems by kind, severity and remedy, and keeps their order.
 * @param {pb.Problem[]} problems
 */
function grouped(problems) {
    /** @type {Map<string, { key: string, first: pb.Problem, all: pb.Problem[] }>} */
    const groups = new Map()
    for (const problem of problems) {
        const key = `${problem.severity} ${titleOf(problem)} ${problem.remedy}`
        const group = groups.get(key) ?? { key, first: problem, all: [] }
        group.all.push(problem)
        groups.set(key, group)
    }
    return [...groups.values()]
}

/**
 * Explains problems on the page of their cause.
 * @param {pb.Problem[]} problems
 */
export const problemCallouts = problems =>
    grouped(problems).map(({ first, all }) => {
        const items = all.map(problem => h("li", null, capitalize(messageOf(problem))))
        const messages = all.length > 1 ? h("ul", null, items) : `: ${messageOf(first).replace(/\.?$/, ".")} `
        return callout(toneOf(first), h("strong", null, titleOf(first)), messages, remedyOf(first))
    })

/**
 * Shows the commands in a remedy, which are in backticks, as code.
 * @param {pb.Problem} problem
 */
const remedyOf = ({ remedy = "" }) => remedy.split("`").map((part, index) => (index % 2 ? code(part) : part))

/**
 * @param {pb.Problem} problem
 * @param {import("../core/dom.js").Child[]} content
 */
const cells = (problem, ...content) => [
    h("span", { class: "hidden" }, `${capitalize((problem.severity ?? "WARNING").toLowerCase())}: `),
    h("strong", null, titleOf(problem)),
    h("span", null, content),
]

/** @param {pb.Problem[]} problems */
export function problemList(problems) {
    const items = grouped(problems).map(({ key, first, all }) => {
        const isCollapsed = all.length >= COLLAPSED_MIN
        const remedy = detail(remedyOf(first))
        const links = all.map(problem => {
            const href = resourceUrl(problem.resource, { state: problem.kind && JOB_STATES[problem.kind] })
            return h(
                "a",
                { class: toneOf(problem), href, key: href },
                cells(problem, capitalize(messageOf(problem)), !isCollapsed && remedy),
            )
        })
        if (!isCollapsed) return h("li", { key }, links)
        const names = [...new Set(all.map(problem => escapeText(problem.resource?.name)))].join(", ")
        const summary = cells(first, `${count(all.length, "problem")}: ${truncate(names, 80)}`, remedy)
        return h("li", { key }, h("details", null, h("summary", { class: toneOf(first) }, summary), links))
    })
    return h("ul", { class: "card problems" }, items)
}

export const thresholdsButton = () =>
    dialogButton("Thresholds", {
        changes: [],
        title: "Problem thresholds",
        text: "How long a lock may be held while another client waits, and how long a job may wait. Applies only to this browser.",
        fields: Object.entries(THRESHOLDS).map(([name, label]) => {
            return { name, label, isDuration: true, placeholder: "1 min (default)", value: localStorage.getItem(name) ?? undefined }
        }),
        submit: "Save",
        async run(values) {
            for (const [name, milliseconds] of Object.entries(values)) {
                if (milliseconds) localStorage.setItem(name, milliseconds)
                else localStorage.removeItem(name)
            }
            return "Saved the thresholds."
        },
    })
