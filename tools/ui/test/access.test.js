// Signing in and out, and what a user with a narrow role sees.

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { launch, Ui } from "./browser.js"
import { Cluster, eventually } from "./cluster.js"

const browser = await launch()
after(() => browser.close())
const cluster = await Cluster.start({ after }, { auth: true })
await cluster.addUser("reader")
await cluster.grant("reader", "READ", "team/")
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

test("a user who signs in after another's token has expired starts afresh", async () => {
    await ui.signIn("root")
    await ui.shows("Overview Thresholds")
})

test("a page offers exactly the actions that the roles allow, and follows a change of the roles", async () => {
    const name = "operator"
    await cluster.addUser(name)
    for (const prefix of ["ops/", "baton.recipes/"]) await cluster.grant(name, "READ", prefix)
    const { session, acquire } = await cluster.session("client")
    await acquire({ lock: "ops/lock" })
    await acquire({ semaphore: "pool", limit: 1 })
    await acquire({ service: "ops/api", instance: { address: "a:1" } })
    await cluster.put("ops/key")
    await cluster.push("jobs", 1, () => ({ delay_ms: "3600000" }))
    await cluster.call("/v1/schedule/set", { schedule: { queue: "yearly", name: "audit", cron: "@yearly" } })
    await cluster.call("/v1/shards/set", { group: "shards", config: { count: 1 } })
    await cluster.call("/v1/barrier/close", { barrier: "ops/gate" })
    /** @type {[route: string, loaded: string, actions: string[]][]} */
    const pages = [
        ["lock/ops/lock", "does not record", ["Ask to release…", "Force release…"]],
        ["semaphore/pool", "Renewing", ["Set limit…", "Ask to release…", "Force release…"]],
        ["service/ops/api", "a:1", ["Drain…", "End session…"]],
        [`lease/${BigInt(session).toString(16)}`, "Holds and waits", ["End session…"]],
        ["queue/jobs", "Attempts Due", ["Pause…", "Purge…", "Run now", "Cancel…", "Edit…"]],
        ["schedule/audit?queue=yearly", "Next run", ["Run now…", "Pause", "Delete…"]],
        ["shard-group/shards", "Configuration", ["Resize…", "Delete…"]],
        ["barrier/ops/gate", "is closed", ["Open…"]],
        ["keys/ops/key", "Mod revision", ["Edit", "Delete…"]],
        ["cluster", "Serves this page", []],
    ]
    await ui.signOut()
    await ui.signIn(name)
    await ui.shows("Sign out")
    for (const mayWrite of [false, true]) {
        for (const [route, loaded, actions] of pages) {
            await ui.go(route)
            await ui.shows(loaded)
            await ui.hasActions(mayWrite ? actions : [])
        }
        for (const prefix of ["ops/", "baton.recipes/"]) await cluster.grant(name, "READWRITE", prefix)
    }
})

test("a draft survives the loss of the token", async () => {
    await ui.go("keys/ops/draft")
    await ui.click("Create…")
    await ui.editor.fill("half a thought")
    await cluster.call("/v1/auth/revoke", { token: await ui.token() })
    await ui.shows("Your sign-in has expired")
    await ui.signIn("operator")
    await ui.confirm("Write")
    assert.equal(await cluster.get("ops/draft"), "half a thought")
})

test("the input of a dialog survives the loss of the token", async () => {
    await ui.go("queue/jobs")
    await ui.click("Edit…")
    await ui.dialog.getByLabel("Attempts").fill("7")
    await cluster.call("/v1/auth/revoke", { token: await ui.token() })
    await ui.shows("Your sign-in has expired")
    await ui.signIn("operator")
    await ui.submit()
    await ui.shows("Policy Edit… Attempts 7")
})

test("signing out revokes the token", async () => {
    const token = await ui.token()
    assert.ok(await cluster.accepts(token))
    await ui.signOut()
    assert.ok(!(await cluster.accepts(token)))
})

test("the next user sees no search, draft or notice of the previous one", async () => {
    await cluster.put("payroll/plan")
    await ui.signIn("root")
    await ui.shows("Sign out")
    await ui.go("keys/ops/key?q=payroll")
    await ui.shows("1 key payroll/plan")
    await ui.click("Edit")
    await ui.editor.fill("private draft")
    await ui.click("Sign out", ui.page.getByRole("complementary"))
    await ui.shows("Your drafts are discarded: ops/key")
    await ui.submit()
    await ui.signIn("operator")
    await ui.shows("Overview Thresholds")
    await ui.go("keys/ops/key?q=payroll")
    await ui.shows(/0 keys ops\/key Size .* Show history$/)
})

test("Back and Forward keep a user's URLs, also after a reload", async () => {
    for (const route of ["keys?q=first", "locks"]) await ui.go(route)
    await ui.page.reload()
    await ui.page.goBack()
    await ui.shows("0 keys")
    assert.equal(ui.page.url(), `${cluster.url}/ui/#/keys?q=first`)
})

test("after a sign-out, Back shows no URL of the previous user", async t => {
    const ui = await Ui.open(t, browser, cluster, "lock/merger")
    await ui.signIn("root")
    await ui.shows("The lock is free")
    // The entries before this one belong to another document.
    await ui.page.goto(`${cluster.url}/version`)
    await ui.go("keys")
    await ui.main.getByRole("searchbox").fill("payroll")
    await ui.main.getByRole("link", { name: "payroll/plan" }).click()
    await ui.shows("Mod revision")
    assert.doesNotMatch(await ui.page.title(), /payroll/)
    await ui.go("locks")
    await ui.signOut()
    for (const path of ["ui/", "ui/", "version", "ui/"]) {
        await ui.page.goBack()
        await eventually(async () => assert.equal(ui.page.url(), `${cluster.url}/${path}`))
    }
})
