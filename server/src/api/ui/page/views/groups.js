// Groups and their members.

import { truncate } from "../core/format.js"
import { query } from "../core/poll.js"
import { route } from "../core/route.js"
import { actionsColumn, PAGE_SIZE, pager, table } from "../core/table.js"
import { code, commandHint, empty, emptyList, loaded, nameLink, pageHeader, pageLink, queryList } from "../core/widgets.js"
import { searchBox, sessionLink, tally } from "../core/widgets.js"
import { leaseBadge } from "./resources.js"
import { revokeButton } from "./sessions.js"

export function groupsPage() {
    const hint = commandHint("A group is listed while it has a member:", "batonctl group join GROUP MEMBER")
    return [
        pageHeader("Groups", { tools: searchBox("Search groups") }),
        loaded(queryList("/v1/groups", {}), ({ groups = [], next }) => [
            groups.length > 0 ? groupTable(groups) : emptyList("groups", hint),
            pager(next, groups.length === 0),
        ]),
    ]
}

/** @param {pb.GroupInfo[]} groups */
const groupTable = groups =>
    table("Groups", groups, info => info.group, [
        { title: "Group", class: "name", cell: info => nameLink("group", info.group) },
        { title: "Members", class: "number", cell: info => tally(info.members) },
    ])

/** @param {string} group */
export const groupPage = group => [
    pageHeader(code(group), { parent: pageLink("groups", "Groups") }),
    loaded(query("/v1/group/describe", { group, after: route().parameters.after, most: PAGE_SIZE }), ({ members = [], next }) => [
        members.length > 0 ? memberTable(members) : empty("The group has no members"),
        pager(next, members.length === 0),
    ]),
]

/** @param {pb.MemberInfo[]} members */
const memberTable = members =>
    table("Members", members, ({ member }) => member?.member, [
        { title: "Member", class: "name", cell: ({ member }) => code(member?.member) },
        { title: "Value", cell: ({ member }) => code(truncate(member?.value ?? "", 200)) },
        { title: "Client", class: "minor", cell: ({ session }) => session && sessionLink(session.session, session.label) },
        { title: "Lease", cell: ({ session }) => leaseBadge(session?.lease) },
        actionsColumn(({ session }) => session && revokeButton(session)),
    ])
