// Signing in, and what a user with a narrow role sees.

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { launch, Ui } from "./browser.js"
import { Cluster } from "./cluster.js"

const browser = await launch()
after(() => browser.close())
const cluster = await Cluster.start({ after }, { auth: true })
await cluster.addUser("reader")
await cluster.call("/v3/auth/role/grant", { name: "reader", perm: { key: btoa("team/"), range_end: btoa("team0") } })
const ui = await Ui.open({ after }, browser, cluster, "locks")

test("a wrong password is rejected, and the right one leads to the requested page", async () => {
    await ui.signIn("reader", "wrong")
    await ui.shows("authentication failed")
    await ui.signIn("reader")
    await ui.shows("No locks")
})

test("a user sees only readable locks, and the deadlocks among them", async () => {
    const [first, second] = [await cluster.session("first"), await cluster.session("second")]
    await first.acquire({ lock: "team/a" })
    await second.acquire({ lock: "team/b" })
    await first.acquire({ lock: "team/nested" })
    await assert.rejects(first.acquire({ lock: "team/nested", parent: "2" }), /DEADLOCK/)
    await second.acquire({ lock: "secret" })
    await ui.hasRows("Locks", ["Name"], ["team/a", "team/b", "team/nested Deadlock"])
})

test("an action without permission fails with an explanation", async () => {
    await ui.go("lock/team/a")
    await ui.click("Force release…")
    await ui.click("Force release", ui.page.getByRole("dialog"))
    await ui.shows("Permission denied: the roles of reader do not allow this action.")
})

test("a page without permission says so", async () => {
    await ui.go("queue/mail")
    await ui.shows("The roles of reader do not allow reading this.")
})

test("a user sees only readable keys and its own roles", async () => {
    await ui.go("keys")
    await ui.shows(/Keys team\/ \d+ Select a key/)
    await ui.go("users")
    await ui.hasRows("Roles", ["Role", "Permissions"], ["reader | Read team/*"])
})

test("a deleted user has to sign in again", async () => {
    await cluster.call("/v3/auth/user/delete", { name: "reader" })
    await ui.shows("Sign in to Baton")
})
