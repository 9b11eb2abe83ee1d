// The first page: problems, totals, and the most contended locks.

import { h } from "../core/dom.js"
import { count, duration, int, number, size } from "../core/format.js"
import { query } from "../core/poll.js"
import { url } from "../core/route.js"
import { callout, facts, loaded, meter, muted, pageHeader, pageLink, section, tally, tiles } from "../core/widgets.js"
import { STATES } from "./jobs.js"
import { lockTable } from "./locks.js"
import { overview, problemList, thresholdsButton } from "./problems.js"

const CONTENDED_LOCKS = 5

export function overviewPage() {
    const locks = query("/v1/lock/list", { order: "WAITERS", most: CONTENDED_LOCKS }).value?.locks ?? []
    const contended = locks.filter(lock => lock.waiters)
    return [
        pageHeader("Overview", { tools: thresholdsButton() }),
        loaded(overview(), ({ totals = {}, ...cluster }) => [
            section("Problems", problems(cluster)),
            section("Resources", resourceTiles(totals)),
            section(
                "Jobs",
                tiles(
                    "Jobs",
                    // Only retained jobs are counted, and a 0 would say that no job has completed.
                    STATES.filter(({ state }) => state !== "COMPLETED" || totals.jobs?.completed).map(({ title, stat, state }) => ({
                        title,
                        value: tally(totals.jobs?.[stat], state === "DEAD" ? "bad" : undefined),
                        href: url("queues"),
                    })),
                ),
            ),
            contended.length > 0 && section("Most contended locks", lockTable(contended)),
            section("Cluster", clusterFacts(cluster), pageLink("cluster", "Members and storage")),
        ]),
    ]
}

/** @param {pb.Overview} overview */
function problems({ problems = [], problems_omitted }) {
    return [
        problems.every(({ severity }) => severity === "NOTICE") &&
            callout("good", h("strong", null, "No problems."), " The cluster has quorum, and nothing is stuck."),
        problems.length > 0 && problemList(problems),
        problems_omitted && muted(`${count(problems_omitted, "more problem")} not shown.`),
    ]
}

/** @param {pb.Totals} totals */
const resourceTiles = totals =>
    tiles("Resources", [
        { title: "Locks", value: tally(totals.locks), href: url("locks") },
        { title: "Waiters", value: tally(totals.waiters), href: url("waits") },
        { title: "Queues", value: tally(totals.queues), href: url("queues") },
        { title: "Schedules", value: tally(totals.schedules), href: url("schedules") },
        { title: "Services", value: tally(totals.services), href: url("services") },
        { title: "Groups", value: tally(totals.groups), href: url("groups") },
        { title: "Shard groups", value: tally(totals.shard_groups), href: url("shards") },
    ])

/**
 * @param {string | undefined} used
 * @param {string | undefined} quota
 */
export const storeUsage = (used, quota) =>
    int(quota) > 0 ? [meter(int(used), int(quota), "Share of the quota in use"), `${size(used)} of ${size(quota)}`] : size(used)

/** @param {pb.Overview} overview */
export function clusterFacts(overview) {
    const { members = [], version, etcd_version, store_bytes, quota_bytes, backup_age_ms } = overview
    const reachable = members.filter(member => member.reachable).length
    return facts({
        Members: h(
            "span",
            { class: reachable < members.length && "bad" },
            `${number(reachable)} of ${number(members.length)} reachable`,
        ),
        Leader: members.find(member => member.leader && member.reachable)?.name ?? h("span", { class: "bad" }, "None"),
        "Failure tolerance": count(overview.failure_tolerance, "member"),
        "Expected size": overview.expected_size,
        "Last backup": backup_age_ms ? `${duration(backup_age_ms)} ago` : muted("None recorded"),
        Store: storeUsage(store_bytes, quota_bytes),
        "Baton version": version,
        "etcd API": etcd_version,
    })
}
