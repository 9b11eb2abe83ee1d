// The members, as they say themselves, and what is wrong with them.

import { call, Failure } from "./api.js"
import { h } from "./dom.js"
import { count, number, size } from "./format.js"
import { heading, table } from "./parts.js"
import { every, read } from "./reads.js"

/** Nobody tells of these changes. */
const POLL_SECONDS = 3
const STATUS_TIMEOUT = 2500
/** Members are asked one after the other, so the last always seems to be ahead. */
const BEHIND = 5000

const ALARMS = {
    NOSPACE: "The store is full, so puts and pushes are refused. Delete keys, compact, or raise the quota; the alarm then clears itself.",
    CORRUPT: "The data of a member differs from that of the others, so writes are refused.",
}

/** `{ members, leader, problems, error }`, as much as is known. */
export function cluster() {
    const list = read("members", every(POLL_SECONDS), () => call("cluster/member/list"))
    const own = list.value?.header.member_id
    const members = (list.value?.members ?? []).map(member => {
        const [url] = member.clientURLs ?? []
        const isOwn = member.ID === own
        const status = read(`status ${member.ID}`, every(POLL_SECONDS), async () => {
            if (!isOwn && !url) throw new Failure("It hasn't started yet.")
            return call("maintenance/status", {}, { url: isOwn ? "" : url, timeout: STATUS_TIMEOUT })
        })
        const name = member.name || member.peerURLs?.[0] || member.ID
        return { ...member, name, url, isOwn, isAway: Boolean(status.error), status: status.value }
    })
    const heard = members.filter(member => member.status && !member.isAway)
    const newest = Math.max(...heard.map(member => Number(member.status.raftIndex ?? 0)))
    for (const member of heard) member.behind = newest - Number(member.status.raftAppliedIndex ?? 0)
    const leader = heard.map(member => member.status.leader).find(Boolean)
    return { members, leader, problems: problems(members, heard, leader, list.error), isKnown: heard.length > 0 }
}

function problems(members, heard, leader, error) {
    if (error) return [error.message]
    const found = []
    if (heard.length > 0 && !leader)
        found.push("There is no leader: nothing can be written until a majority of the members is back.")
    const alarms = new Set(heard.flatMap(({ status }) => status.errors ?? []).map(text => /alarm:(\w+)/.exec(text)?.[1]))
    for (const alarm of alarms) if (alarm) found.push(`${alarm}: ${ALARMS[alarm] ?? "A member can't go on as usual."}`)
    for (const member of members) {
        if (member.isAway) found.push(`${member.name} doesn't answer this browser.`)
        else if (member.behind > BEHIND) found.push(`${member.name} is ${number(member.behind)} entries behind.`)
    }
    return found
}

/** In a few words, for every page. */
export function summary({ members, leader, problems, isKnown }) {
    if (problems.length > 0)
        return h(
            "a",
            { class: "state bad", href: "#/" },
            problems.length === 1 ? "1 problem" : `${problems.length} problems`,
        )
    if (!isKnown) return h("span", { class: "state" }, "Connecting…")
    const name = members.find(member => member.ID === leader)?.name
    return h("a", { class: "state good", href: "#/" }, `${count(members.length, "member")}, ${name} leads`)
}

export function memberTable({ members, leader }) {
    const row = member => {
        const { status } = member
        const role = member.ID === leader ? "Leader" : member.isLearner ? "Learner" : "Follower"
        const state = member.isAway
            ? h("span", { class: "bad" }, "No answer")
            : !status
              ? "…"
              : member.behind > BEHIND
                ? h("span", { class: "warn" }, `${number(member.behind)} entries behind`)
                : "Up to date"
        return h(
            "tr",
            { key: member.ID },
            h("th", { scope: "row" }, member.name, member.isOwn && h("span", { class: "note" }, " this member")),
            h("td", null, role),
            h("td", null, state),
            h("td", null, status && space(status)),
            h("td", { class: "minor" }, status?.version),
            h(
                "td",
                { class: "minor key" },
                member.isOwn || !member.url?.startsWith("http")
                    ? member.url
                    : h("a", { href: `${member.url}/ui/` }, member.url),
            ),
        )
    }
    return table(
        ["Member", "Role", "State", "Data", heading("Version", "minor"), heading("Address", "minor")],
        members.map(row),
    )
}

function space({ dbSizeInUse = 0, dbSizeQuota = 0 }) {
    const [used, quota] = [Number(dbSizeInUse), Number(dbSizeQuota)]
    if (!quota) return size(used)
    return [
        h("meter", { max: quota, high: quota * 0.8, value: used, "aria-label": "Part of the quota in use" }),
        ` ${size(used)} of ${size(quota)}`,
    ]
}
