// An on-call engineer finds each problem of a troubled cluster on the overview, follows its link, and fixes it there.

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { launch, Ui } from "./browser.js"
import { Cluster, eventually } from "./cluster.js"
import { causeTrouble, MAIL_JOBS } from "./troubles.js"

const browser = await launch()
after(() => browser.close())

/** @type {[title: string, resource: string, fix: (ui: Ui) => Promise<void>][]} */
const FIXES = [
    ["Deadlock", "accounts", ui => ui.confirm("Break deadlock")],
    ["Blocked lock", "backup", ui => ui.confirm("Delete key")],
    ["Long hold", "deploy", ui => ui.confirm("Ask to release", { fields: { Reason: "hotfix" } })],
    ["Long hold", "imports", ui => ui.confirm("Force release")],
    ["Long hold", "ledger", ui => ui.confirm("Remove")],
    ["No healthy instance", "services/api", ui => ui.click("End drain")],
    ["Unowned shards", "indexers", ui => ui.click("End drain")],
    // A cron job whose client has stopped is failing at first, and overdue later.
    ["schedule", "cleanup", ui => ui.confirm("Delete")],
    ["Failing schedule", "sales", ui => ui.confirm("Delete")],
    ["Skipping schedule", "digest", ui => ui.click("Pause")],
    ["Full queue", "digests", ui => ui.confirm("Edit", { fields: { Capacity: "10" } })],
    ["Dead jobs", "reports", ui => ui.confirm("Discard all")],
    ["No workers", "reports", ui => ui.confirm("Purge")],
    ["Dead jobs", "mail", ui => ui.confirm("Revive all")],
    ["Backlog", "mail", ui => ui.confirm("Purge")],
    ["Backlog", "exports", ui => ui.click("Resume")],
    ["No workers", "thumbnails", ui => ui.confirm("Purge")],
]

for (const auth of [false, true]) {
    test(`a troubled cluster with authentication ${auth ? "enabled" : "disabled"}`, async t => {
        const cluster = await Cluster.start(t, { auth, flags: ["--metrics-names=*"] })
        await causeTrouble(cluster)
        const ui = await Ui.open(t, browser, cluster)
        if (auth) await ui.signIn("root")
        await ui.confirm("Thresholds", { fields: { "Long hold": "1s", Backlog: "1s" } })

        await t.test("the UI, batonctl and the metrics agree on the count of every job state", async () => {
            await ui.go("queues")
            const names = ["digests", "exports", "mail", "reports", "thumbnails", "webhooks"]
            await ui.hasRows("Queues", ["Queue"], names)
            const states = Object.keys(MAIL_JOBS)
            const expected = `mail | ${Object.values(MAIL_JOBS).join(" | ")}`
            await eventually(async () => {
                const shown = await ui.rows("Queues", ["Queue", "Available", "Claimed", "Delayed", "Blocked", "Dead"])
                assert.equal(shown[names.indexOf("mail")], expected)
                const metrics = await (await fetch(`${cluster.url}/metrics`)).text()
                /** @type {(queue: string, state: string) => string | undefined} */
                const gauge = (queue, state) =>
                    new RegExp(`^baton_queue_jobs{queue="${queue}",state="${state}"} (\\d+)`, "m").exec(metrics)?.[1]
                assert.deepEqual(
                    names.map(queue => [queue, ...states.map(state => gauge(queue, state))].join(" | ")),
                    shown,
                )
                /** @type {Record<string, unknown>[]} */
                const listed = JSON.parse(await cluster.batonctl("queue", "list", "-w", "json"))
                assert.deepEqual(
                    listed.map(queue => [queue.name, ...states.map(state => queue[state])].join(" | ")),
                    shown,
                )
            })
        })

        await t.test("each problem is one click from the overview, and can be fixed there", async () => {
            const overview = ui.page.getByRole("navigation", { name: "Pages" }).getByRole("link", { name: "Overview" })
            for (const [title, resource, fix] of FIXES) {
                await overview.click()
                const problem = ui.main
                    .getByRole("region", { name: "Problems" })
                    .getByRole("link")
                    .filter({ hasText: title })
                    .filter({ hasText: resource })
                await problem.click()
                await ui.main.getByRole("heading", { level: 1, name: resource }).waitFor()
                await fix(ui)
            }
            await overview.click()
            await ui.shows("No problems.")
            await cluster.batonctl("status")
        })
    })
}
