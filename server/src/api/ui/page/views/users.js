// Users and roles.

import { user } from "../core/api.js"
import { escapeBytes, escapeText, prefixEnd } from "../core/bytes.js"
import { h } from "../core/dom.js"
import { permissions } from "../core/permissions.js"
import { query } from "../core/poll.js"
import { showMore, table } from "../core/table.js"
import { callout, code, empty, loaded, muted, pageHeader, section } from "../core/widgets.js"

const POLLING = { seconds: 10 }
const ACCESS = { READ: "Read", WRITE: "Write", READWRITE: "Read and write" }

/** @param {string} name */
const rolesOf = name => query("/v3/auth/user/get", { name }, POLLING).value?.roles ?? []

export function usersPage() {
    const content = loaded(permissions(), ({ isRoot }) => {
        if (!isRoot) {
            const name = user.name ?? ""
            const note = callout("info", "Only the root role can list all users. These are your own roles.")
            return [note, section("Users", userList([name])), section("Roles", roleList(rolesOf(name)))]
        }
        const [users, roles] = [query("/v3/auth/user/list", {}, POLLING), query("/v3/auth/role/list", {}, POLLING)]
        const status = query("/v3/auth/status", {}, POLLING).value
        return [
            status && !status.enabled && callout("warn", "Authentication is disabled: every client has full access."),
            section(
                "Users",
                loaded(users, ({ users = [] }) => userList(users)),
            ),
            section(
                "Roles",
                loaded(roles, ({ roles = [] }) => roleList(roles)),
            ),
        ]
    })
    return [pageHeader("Users and roles"), content]
}

/** @param {string[]} users */
function userList(users) {
    if (users.length === 0) return empty("No users")
    const { rows, more } = showMore("users", users)
    return [
        table("Users", rows, name => name, [
            { title: "User", class: "name", cell: name => escapeText(name) },
            { title: "Roles", cell: name => escapeText(rolesOf(name).join(", ")) },
        ]),
        more,
    ]
}

/** @param {string[]} roles */
function roleList(roles) {
    if (roles.length === 0) return empty("No roles")
    const { rows, more } = showMore("roles", roles)
    return [
        table("Roles", rows, role => role, [
            { title: "Role", class: "name", cell: role => escapeText(role) },
            { title: "Permissions", cell: role => (role === "root" ? "Full access" : permissionList(role)) },
        ]),
        more,
    ]
}

/** @param {string} role */
const permissionList = role =>
    query("/v3/auth/role/get", { role }, POLLING).value?.perm?.map(({ permType = "READ", key = "", range_end = "" }) =>
        h("div", null, muted(`${ACCESS[permType]} `), code(rangeText(atob(key), atob(range_end)))),
    )

/**
 * @param {string} key
 * @param {string} end Empty for a single key, and "\0" for no upper bound.
 */
function rangeText(key, end) {
    if (end === "") return escapeBytes(key)
    if (end === "\0") return key === "\0" || key === "" ? "all keys" : `${escapeBytes(key)} and all later keys`
    return end === prefixEnd(key) ? `${escapeBytes(key)}*` : `${escapeBytes(key)} to ${escapeBytes(end)}`
}
