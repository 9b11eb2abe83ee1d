// The policy of a queue.

import { dialogButton } from "../core/actions.js"
import { call, toApiError } from "../core/api.js"
import { escapeText } from "../core/bytes.js"
import { count, exactDuration, int, number } from "../core/format.js"
import { facts, muted, section } from "../core/widgets.js"
import { queueTargets } from "./jobs.js"

/** @type {{ name: keyof pb.QueuePolicy, title: string, unit?: string, unset: string }[]} */
const SETTINGS = [
    { name: "attempts", title: "Attempts", unset: "25" },
    { name: "concurrency", title: "Concurrency", unset: "Unlimited" },
    { name: "tenant_concurrency", title: "Tenant concurrency", unset: "Unlimited" },
    { name: "capacity", title: "Capacity", unset: "Unlimited" },
    { name: "time_limit_ms", title: "Time limit", unit: "ms", unset: "Set by the worker" },
    { name: "backoff_ms", title: "Backoff", unit: "ms", unset: "1 s" },
    { name: "backoff_max_ms", title: "Maximum backoff", unit: "ms", unset: "24 h" },
    { name: "jitter_percent", title: "Jitter", unit: "%", unset: "25%" },
    { name: "dead_retention_ms", title: "Dead job retention", unit: "ms", unset: "Forever" },
    { name: "completed_retention_ms", title: "Completed job retention", unit: "ms", unset: "None" },
    { name: "unique_for_ms", title: "Unique for", unit: "ms", unset: "None" },
    { name: "rate_limit", title: "Rate limit", unset: "Unlimited" },
    { name: "rate_period_ms", title: "Rate period", unit: "ms", unset: "1 s" },
]

const JOBS_PER_PAGE = 1000
/** Bounds the wait for the warning. Jobs are not listed by age, so any later job may expire. */
const COUNTED_PAGES_MAX = 10

/**
 * For each state whose jobs expire: how long a policy keeps them, and since when.
 * @type {{ state: pb.JobState, stat: "dead" | "completed", since: "died_ms" | "completed_ms", retention: (policy: pb.QueuePolicy) => number }[]}
 */
const EXPIRIES = [
    { state: "DEAD", stat: "dead", since: "died_ms", retention: policy => Number(policy.dead_retention_ms ?? Infinity) },
    {
        state: "COMPLETED",
        stat: "completed",
        since: "completed_ms",
        retention: policy => Math.max(int(policy.completed_retention_ms), int(policy.unique_for_ms)),
    },
]

/**
 * Describes the jobs in one state that a new policy deletes at once, if there may be any.
 * @param {pb.QueueInfo} info
 * @param {pb.QueuePolicy} policy
 * @param {(typeof EXPIRIES)[number]} expiry
 */
async function expiringJobs({ queue, stats, policy: before = {} }, policy, { state, stat, since, retention }) {
    if (retention(policy) >= retention(before)) return undefined
    const cutoff = Date.now() - retention(policy)
    let [checked, expired, parts, after] = [0, 0, 0, ""]
    for (let page = 0; page === 0 || (after && page < COUNTED_PAGES_MAX); page++) {
        const { jobs = [], next = "" } = await call("/v1/queue/jobs", {
            queue,
            state,
            after,
            most: JOBS_PER_PAGE,
            without_content: true,
        })
        const old = jobs.filter(info => int(info[since]) <= cutoff)
        checked += jobs.length
        expired += old.length
        // A dead part stays for as long as a job waits for its set.
        if (state === "DEAD") parts += old.filter(info => info.job?.part_of).length
        after = next
    }
    const unchecked = after ? Math.max(0, int(stats?.[stat]) - checked) : 0
    const [min, max] = [expired - parts, expired + unchecked]
    if (max === 0) return undefined
    const jobs = count(max, `${stat} job`)
    const range = min === max ? jobs : `between ${number(min)} and ${jobs}`
    return unchecked > 0 ? `${range} (only ${number(checked)} of ${number(stats?.[stat])} were checked)` : range
}

/**
 * Replaces the API's field names and milliseconds in an error with what the form shows.
 * @param {string} message
 */
const inFormTerms = message =>
    message
        .replace(/(_ms is |_ms \()(\d+)/g, (_, before, value) => before + exactDuration(value))
        .replace(/\b[a-z]+(?:_[a-z]+)+\b/g, word => SETTINGS.find(({ name }) => name === word)?.title ?? word)

/**
 * @param {string} queue
 * @param {pb.QueuePolicy} policy
 */
function editButton(queue, policy) {
    // Only the changes are sent, so that a concurrent change of another setting survives.
    const changed = (/** @type {Record<string, string>} */ values) =>
        SETTINGS.map(({ name }) => name).filter(name => values[name] !== String(policy[name] ?? ""))
    return dialogButton("Edit", {
        changes: queueTargets(queue),
        title: `Policy of ${escapeText(queue)}`,
        text:
            "Changes also apply to jobs that are already queued. Durations need a unit, such as 14 d, 12 h, 30 min or 5 s. " +
            "An empty field restores the default. 0 attempts means unlimited.",
        fields: SETTINGS.map(({ name, title, unit, unset }) => ({
            name,
            label: unit === "%" ? `${title} (%)` : title,
            value: policy[name],
            placeholder: `${unset} (default)`,
            ...(unit === "ms" ? { isDuration: true } : { min: 0 }),
        })),
        submit: "Save",
        async warn(values) {
            const info = await call("/v1/queue/get", { queue })
            const next = { ...info.policy, ...Object.fromEntries(changed(values).map(name => [name, values[name] || undefined])) }
            const losses = (await Promise.all(EXPIRIES.map(expiry => expiringJobs(info, next, expiry)))).filter(Boolean)
            return losses.length > 0 ? `This policy deletes ${losses.join(" and ")} at once. They cannot be recovered.` : undefined
        },
        async run(values) {
            const names = changed(values)
            if (names.length === 0) return "The policy is unchanged."
            const set = Object.fromEntries(names.filter(name => values[name]).map(name => [name, values[name]]))
            await call("/v1/queue/policy", { queue, policy: set, unset: names.filter(name => !values[name]) }).catch(error => {
                throw Object.assign(toApiError(error), { message: inFormTerms(toApiError(error).message) })
            })
            return "Saved the policy."
        },
    })
}

/**
 * @param {string} queue
 * @param {pb.QueuePolicy} policy
 */
export function policySection(queue, policy) {
    const values = SETTINGS.map(({ name, title, unit = "", unset }) => {
        const value = policy[name]
        if (name === "attempts" && value === 0) return [title, "Unlimited"]
        return [
            title,
            value === undefined ? muted(`${unset} (default)`) : unit === "ms" ? exactDuration(value) : number(value) + unit,
        ]
    })
    return section("Policy", facts(Object.fromEntries(values)), editButton(queue, policy))
}
