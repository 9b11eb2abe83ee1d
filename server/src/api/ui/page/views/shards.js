// Shard groups: their workers, and the owner of each shard.

import { actionButton, dialogButton } from "../core/actions.js"
import { call } from "../core/api.js"
import { escapeText } from "../core/bytes.js"
import { h } from "../core/dom.js"
import { count, exactDuration, int, number } from "../core/format.js"
import { poll, query } from "../core/poll.js"
import { route } from "../core/route.js"
import { actionsColumn, pager, showMore, table } from "../core/table.js"
import { badge, code, commandHint, empty, loaded, muted, nameLink, pageHeader, pageLink, searchBox } from "../core/widgets.js"
import { detail, facts, section, sessionLink, tally, tiles } from "../core/widgets.js"
import { problemCallouts, problemsAt } from "./problems.js"

/** @type {(name: string) => pb.PermissionTarget[]} */
const groupTargets = name => [{ resource: { kind: "SHARD_GROUP", name } }]

export function shardGroupsPage() {
    const hint = commandHint("A shard group divides work among live workers:", "batonctl shard --help")
    return [
        pageHeader("Shard groups"),
        loaded(query("/v1/shards/list", { after: route().parameters.after, with_summaries: true }), ({ summaries = [], next }) => [
            summaries.length > 0 ? groupTable(summaries) : empty("No shard groups", hint),
            pager(next, summaries.length === 0),
        ]),
    ]
}

/** @param {pb.ShardGroupSummary[]} groups */
const groupTable = groups =>
    table("Shard groups", groups, row => row.group, [
        { title: "Group", class: "name", cell: row => nameLink("shard-group", row.group) },
        { title: "Shards", class: "number", cell: row => tally(row.shards) },
        { title: "Unowned", class: "number", cell: row => tally(row.unowned, "bad") },
        { title: "Failing", class: "number", cell: row => tally(row.failing, "warn") },
        { title: "Workers", class: "number", cell: row => tally(row.workers) },
        { title: "Status", cell: groupStatus },
    ])

/** @param {{ unowned?: number, failing?: number }} group */
const groupStatus = ({ unowned, failing }) =>
    unowned ? badge("bad", "Unowned shards") : failing ? badge("warn", "Failing shards") : badge("good", "Assigned")

/** @param {pb.ShardGroupInfo} info */
const failingCount = ({ failures = [] }) => new Set(failures.map(failure => failure.shard)).size

/** @param {string} group */
export function shardGroupPage(group) {
    const result = query("/v1/shards/get", { group, with_owners: true })
    return [
        pageHeader(code(group), {
            parent: pageLink("shards", "Shard groups"),
            status: result.value && groupStatus({ ...result.value, failing: failingCount(result.value) }),
            tools: result.value && groupActions(group, result.value),
        }),
        problemCallouts(problemsAt("shard-group", group)),
        loaded(result, info => [
            tiles("Totals", [
                { title: "Shards", value: number(info.config?.count ?? info.config?.names?.length) },
                { title: "Unowned", value: tally(info.unowned, "bad") },
                { title: "Failing", value: tally(failingCount(info), "warn") },
                { title: "Moving", value: tally(info.owners?.filter(owner => owner.state).length, "warn") },
                { title: "Workers", value: tally(info.workers?.filter(worker => worker.session).length) },
            ]),
            info.failures && section("Recent failures", failureList(group, info.failures)),
            section("Workers", workerList(group, info.workers ?? [])),
            section("Shards", shardList(group, info), searchBox("Search shards and owners")),
            section(
                "Configuration",
                facts({
                    "Drain timeout": setting(info.config?.drain_timeout_ms, "30 s"),
                    "Rejoin delay": setting(info.config?.rejoin_delay_ms, "None"),
                }),
            ),
        ]),
    ]
}

/**
 * @param {number | undefined} milliseconds
 * @param {string} unset
 */
const setting = (milliseconds, unset) => (milliseconds === undefined ? muted(`${unset} (default)`) : exactDuration(milliseconds))

/**
 * Returns the label of a worker's session, if the user may read it. Labels do not change, so they are rarely fetched again.
 * @param {string | undefined} session
 */
function labelOf(session) {
    const fetch = () => call("/v1/session/describe", { session }).catch(() => undefined)
    return session && poll(`label ${session}`, fetch, { seconds: 60, optional: true }).value?.label
}

/**
 * @param {string} group
 * @param {pb.ShardGroupInfo} info
 */
const groupActions = (group, { config }) => [
    !!config?.count &&
        dialogButton("Resize", {
            changes: groupTargets(group),
            title: `Change the number of shards of ${escapeText(group)}?`,
            text: "Owners are asked to release removed shards. Some application keys map to other shards afterwards.",
            fields: [{ name: "shards", label: "Shards", value: config.count, min: 1, required: true }],
            async run({ shards }) {
                await call("/v1/shards/set", { group, config: { count: int(shards) } })
                return `The group now has ${count(shards, "shard")}.`
            },
        }),
    dialogButton("Delete", {
        changes: groupTargets(group),
        title: `Delete ${escapeText(group)}?`,
        text: "The group's configuration is deleted. A group that has workers cannot be deleted.",
        danger: true,
        async run() {
            await call("/v1/shards/delete", { group })
            return `Deleted ${escapeText(group)}.`
        },
    }),
]

/**
 * @param {string} group
 * @param {pb.ShardFailure[]} failures
 */
function failureList(group, failures) {
    const { rows, more } = showMore(`failures ${group}`, failures, 10)
    return [
        table("Recent failures", rows, ({ shard, worker }) => JSON.stringify([shard, worker]), [
            { title: "Shard", class: "name", cell: ({ shard }) => code(shard) },
            { title: "Worker", cell: ({ worker }) => code(worker) },
            { title: "Failures in a row", class: "number", cell: failure => tally(failure.count) },
            { title: "Error", class: "wide", cell: ({ error }) => h("span", { class: "bad" }, code(error)) },
        ]),
        more,
    ]
}

/**
 * @param {string} group
 * @param {pb.ShardWorkerInfo[]} workers
 */
function workerList(group, workers) {
    if (workers.length === 0) return empty("No workers", "Shards are assigned as soon as a worker joins the group.")
    /** @param {pb.ShardWorkerInfo} info */
    const status = ({ draining, session, shards }) =>
        draining ? badge("warn", shards ? "Draining" : "Drained") : session ? badge("good", "Active") : badge("neutral", "Left")
    const { rows, more } = showMore(`workers ${group}`, workers)
    return [
        table("Workers", rows, info => info.worker?.id, [
            { title: "Worker", class: "name", cell: info => [code(info.worker?.id), detail(escapeText(labelOf(info.session)))] },
            { title: "Status", cell: status },
            { title: "Address", class: "minor", cell: info => code(info.worker?.address) },
            { title: "Session", class: "minor", cell: info => info.session && sessionLink(info.session) },
            { title: "Weight", class: "number minor", cell: info => info.session && number(info.worker?.weight ?? 1) },
            { title: "Shards", class: "number", cell: info => tally(info.shards) },
            actionsColumn(info => drainButton(group, info)),
        ]),
        more,
    ]
}

/**
 * @param {string} group
 * @param {pb.ShardWorkerInfo} info
 */
function drainButton(group, { worker: { id } = {}, draining }) {
    const run = async () => {
        await call("/v1/shards/drain", { group, worker: id, undo: draining })
        return `${draining ? "Ended the drain of" : "Draining"} ${escapeText(id)}.`
    }
    if (draining) return actionButton("End drain", { changes: groupTargets(group), run })
    const text = "Its shards move to the other workers. The drain outlasts a restart of the worker."
    return dialogButton("Drain", { changes: groupTargets(group), title: `Drain ${escapeText(id)}?`, text, run })
}

/**
 * Lists unowned shards first.
 * @param {string} group
 * @param {pb.ShardGroupInfo} info
 */
function shardList(group, { config = {}, owners = [] }) {
    const search = (route().parameters.q ?? "").toLowerCase()
    const ownerOf = new Map(owners.map(owner => [owner.shard ?? "", owner]))
    const configured = config.names ?? Array.from({ length: config.count ?? 0 }, (_, index) => String(index))
    // A removed shard keeps its owner until the owner releases it.
    const shards = [...new Set([...configured, ...ownerOf.keys()])]
        .map(shard => ({ shard, owner: ownerOf.get(shard) }))
        .filter(({ shard, owner }) => shard.toLowerCase().includes(search) || owner?.worker?.toLowerCase().includes(search))
        .sort((a, b) => Number(!!a.owner) - Number(!!b.owner))
    if (shards.length === 0) return empty("No shard matches the search")
    const states = { OWNED: badge("good", "Owned"), RELEASING: badge("warn", "Releasing"), REVOKED: badge("bad", "Revoked") }
    const { rows, more } = showMore(`shards ${group}`, shards)
    return [
        table("Shards", rows, row => row.shard, [
            { title: "Shard", class: "name", cell: ({ shard }) => code(shard) },
            { title: "State", cell: ({ owner }) => (owner ? states[owner.state ?? "OWNED"] : badge("bad", "Unowned")) },
            {
                title: "Owner",
                cell: ({ owner }) =>
                    owner && [sessionLink(owner.session, owner.worker), detail(escapeText(labelOf(owner.session)))],
            },
            { title: "Address", class: "minor", cell: ({ owner }) => code(owner?.address) },
            { title: "Fencing token", class: "number minor", cell: ({ owner }) => owner?.fencing_token },
        ]),
        more,
    ]
}
