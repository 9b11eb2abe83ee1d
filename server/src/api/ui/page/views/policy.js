// The policy of a queue.

import { dialogButton } from "../core/actions.js"
import { call } from "../core/api.js"
import { escapeText } from "../core/bytes.js"
import { exactDuration, number } from "../core/format.js"
import { facts, muted, section } from "../core/widgets.js"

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
    const edit = dialogButton("Edit", {
        title: `Policy of ${escapeText(queue)}`,
        text: "Changes also apply to jobs that are already queued. An empty field restores the default. 0 attempts means unlimited.",
        fields: SETTINGS.map(({ name, title, unit, unset }) => ({
            name,
            label: unit ? `${title} (${unit})` : title,
            value: policy[name],
            placeholder: `${unset} (default)`,
            min: 0,
        })),
        submit: "Save",
        async run(values) {
            // Send only the changes, so that a concurrent change of another setting survives.
            const changes = SETTINGS.map(({ name }) => name).filter(name => values[name] !== String(policy[name] ?? ""))
            const set = Object.fromEntries(changes.filter(name => values[name]).map(name => [name, values[name]]))
            await call("/v1/queue/policy", { queue, policy: set, unset: changes.filter(name => !values[name]) })
            return "Saved the policy."
        },
    })
    return section("Policy", facts(Object.fromEntries(values)), edit)
}
