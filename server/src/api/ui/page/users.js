// Users and roles.

import { call } from "./api.js"
import { rangeText } from "./bytes.js"
import { h } from "./dom.js"
import { firstOf, table } from "./parts.js"
import { every, read } from "./reads.js"
import { rights } from "./rights.js"

const POLL_SECONDS = 10
const RIGHTS = { READ: "Read", WRITE: "Write", READWRITE: "Read and write" }

export function usersPage() {
    const users = read("users", every(POLL_SECONDS), () => call("auth/user/list"))
    const roles = read("roles", every(POLL_SECONDS), () => call("auth/role/list"))
    const [userRows, roleRows] = [firstOf("users", users.value?.users ?? []), firstOf("roles", roles.value?.roles ?? [])]
    const error = users.error ?? roles.error
    return [
        h("header", { class: "title" }, h("h1", null, "Users and roles")),
        h(
            "p",
            { class: rights.usersAreOn ? "note" : "warn" },
            rights.usersAreOn ? "Users have to sign in." : "Users are off: everybody may do everything.",
        ),
        error && h("p", { class: "bad", role: "alert" }, error.message),
        userRows.rows.length > 0 && [table(["User", "Roles"], userRows.rows.map(userRow)), userRows.button],
        roleRows.rows.length > 0 && [
            h("h2", null, "Roles"),
            table(["Role", "Rights"], roleRows.rows.map(roleRow)),
            roleRows.button,
        ],
        users.value && !users.value.users && h("p", { class: "empty" }, "There are no users."),
    ]
}

function userRow(name) {
    const { value } = read(`user ${name}`, every(POLL_SECONDS), () => call("auth/user/get", { name }))
    return h("tr", { key: name }, h("th", { scope: "row" }, name), h("td", null, (value?.roles ?? []).join(", ")))
}

function roleRow(role) {
    const { value } = read(`role ${role}`, every(POLL_SECONDS), () => call("auth/role/get", { role }))
    const granted =
        role === "root"
            ? "Everything"
            : (value?.perm ?? []).map((right, at) =>
                  h(
                      "div",
                      { key: at },
                      `${RIGHTS[right.permType ?? "READ"]} `,
                      h("span", { class: "key" }, rangeText(atob(right.key ?? ""), atob(right.range_end ?? ""))),
                  ),
              )
    return h("tr", { key: role }, h("th", { scope: "row" }, role), h("td", null, granted))
}
