// The pages of the UI. The tests share a cluster, and each uses names of its own.

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { launch, Ui } from "./browser.js"
import { Cluster, eventually } from "./cluster.js"

const MARKUP = "<img src=x onerror=alert(1)>"

const browser = await launch()
after(() => browser.close())
const cluster = await Cluster.start({ after })
const ui = await Ui.open({ after }, browser, cluster)

test("every page of an empty cluster says that it is empty", async () => {
    const pages = {
        Overview: "No problems.",
        Locks: "No locks",
        Elections: "No elections",
        "Wait-for graph": "No client is waiting",
        Barriers: "No double barriers",
        Sessions: "No sessions",
        Queues: "No queues",
        Schedules: "No schedules",
        Services: "No services",
        Groups: "No groups",
        "Shard groups": "No shard groups",
        Cluster: "Serves this page Leader Up",
        Keys: "No keys",
        Users: "No users",
    }
    for (const [name, text] of Object.entries(pages)) {
        await ui.page.getByRole("navigation", { name: "Pages" }).getByRole("link", { name, exact: true }).click()
        await ui.shows(text)
    }
})

test("the overview shows Baton's version", async () => {
    await ui.go("")
    await ui.shows(`Baton version ${(await cluster.call("/v1/capabilities", {})).version}`)
})

test("a problem of a kind that only a newer member knows is still listed", async () => {
    const problems = [{ kind: "NEW", message: "something new", resource: { kind: "NEW", name: "thing" } }]
    await ui.page.route("**/v1/overview", route => route.fulfill({ json: { has_quorum: true, problems } }))
    await ui.page.reload()
    await ui.shows("Problem Something new")
    await ui.page.unroute("**/v1/overview")
})

test("user data is rendered as text", async () => {
    const { session, acquire } = await cluster.session(MARKUP)
    await acquire({ lock: MARKUP, value: MARKUP })
    await acquire({ group: "markup", member: MARKUP, value: MARKUP })
    await cluster.push(MARKUP, 1, () => ({ text: MARKUP }))
    await cluster.deadLetter(MARKUP, 1, MARKUP)
    const name = encodeURIComponent(MARKUP)
    const pages = {
        locks: "Renewing",
        [`lock/${name}`]: "Holder",
        [`election/${name}`]: "Leader",
        [`queue/${name}`]: "Died",
        "group/markup": "Renewing",
        "": "Dead jobs",
    }
    for (const [route, loaded] of Object.entries(pages)) {
        await ui.go(route)
        await ui.shows(loaded)
        await ui.shows(MARKUP)
        assert.equal(await ui.main.locator("img").count(), 0)
    }
    await cluster.call("/v1/session/close", { session })
})

test("a lock's page follows the holders and waiters of etcd clients", async () => {
    await ui.go("lock/etcd")
    await ui.shows("The lock is free")
    for (const id of ["10", "11"]) {
        await cluster.call("/v3/lease/grant", { ID: id, TTL: "600" })
        await cluster.put(`etcd/${Number(id).toString(16)}`, "", id)
    }
    const columns = ["Position", "Client", "Lease"]
    await ui.hasRows("Holders and waiters", columns, ["Holder | session a | Renewing", "Waiter 1 | session b | Renewing"])
    await ui.main.getByRole("link", { name: "session a" }).first().click()
    await ui.hasRows("Holds and waits", ["Resource", "Role"], ["etcd | Holds"])
    await ui.confirm("End session")
    await ui.shows("No such session")
    await ui.page.goBack()
    await ui.hasRows("Holders and waiters", columns, ["Holder | session b | Renewing"])
})

test("a lock's page names the holder of a nested name that blocks it", async () => {
    await (await cluster.session("crawler")).acquire({ lock: "docs/intro" })
    await ui.go("lock/docs")
    await ui.shows(/the key docs\/intro\/\w+ is first in the wait queue until crawler releases it/)
})

test("the elections page lists no locks, and leads to the leader and the candidates", async () => {
    await (await cluster.session("holder")).acquire({ lock: "vote-lock", value: "not a leader" })
    await (await cluster.session("loner")).acquire({ election: "vote-alone" })
    await (await cluster.session("first")).acquire({ election: "vote-main" })
    await (await cluster.session("second")).acquire({ election: "vote-main" })
    await (await cluster.session("third")).acquire({ election: "vote-main", priority: 3 })
    await ui.go("elections?q=vote-")
    const columns = ["Name", "Leader", "Other candidates"]
    await ui.hasRows("Elections", columns, ["vote-alone | loner | 0", "vote-main | first | 2"])
    assert.match((await ui.rows("Elections", ["Tenure"])).join(), /\d/)
    await ui.main.getByRole("link", { name: "vote-main" }).click()
    const succession = ["Leader | first", "Candidate 1 | second", "Candidate 2 priority 3 | third"]
    await ui.hasRows("Leader and candidates", ["Position", "Client"], succession)
})

test("a foreign key blocks an election without leading it", async () => {
    await (await cluster.session("nested")).acquire({ lock: "region/eu" })
    await (await cluster.session("candidate")).acquire({ election: "region" })
    await ui.go("elections?q=region")
    await ui.hasRows("Elections", ["Tenure", "Other candidates"], ["– | 1"])
    await ui.shows("Blocked by region/eu/")
})

test("a lock's page shows its write guards and its history", async () => {
    await ui.go("lock/audited")
    await ui.confirm("Record holds")
    await ui.confirm("Add guard", { fields: { "Key prefix": "accounts/" } })
    await ui.hasRows("Write guards", ["Prefix"], ["accounts/"])
    for (const label of ["first", "second"]) await (await cluster.session(label)).acquire({ lock: "audited" })
    await ui.confirm("Force release")
    await ui.hasRows("History", ["Holder", "End"], ["second | Active", "first | Released by force"])
})

test("a semaphore's page shows its permits and changes its limit", async () => {
    for (const label of ["first", "second"])
        await (await cluster.session(label)).acquire({ semaphore: "gpus", permits: 2, limit: 3 })
    await ui.go("locks?q=gpus")
    await ui.shows("2 of 3 permits held")
    await ui.main.getByRole("link", { name: "gpus" }).click()
    await ui.confirm("Set limit", { fields: { Permits: "4" } })
    await ui.shows("4 of 4 permits held")
})

test("locks can be found by their holder, using only the keyboard", async () => {
    await (await cluster.session("ci@build-7: make release")).acquire({ lock: "release" })
    await ui.go("locks")
    await ui.shows("release")
    await ui.page.keyboard.type("/BUILD-7")
    await ui.hasRows("Locks", ["Name"], ["release"])
    assert.match(ui.page.url(), /#\/locks\?q=BUILD-7$/)
    await ui.page.keyboard.press("Tab")
    await ui.page.keyboard.press("Enter")
    await ui.shows("ci@build-7: make release has held it")
})

test("a long list of jobs is paginated", async () => {
    await cluster.push("long", 52)
    await ui.go("queue/long")
    await ui.main.getByRole("link", { name: "Next" }).click()
    await ui.hasRows("Available jobs", ["Payload"], ["job 50", "job 51"])
    await ui.main.getByRole("link", { name: "Previous" }).click()
    await ui.shows("job 49")
})

test("live updates keep the focus and the selected jobs, which can then be cancelled", async () => {
    await cluster.push("live", 3)
    await ui.go("queue/live")
    await ui.row("job 0").getByRole("checkbox").check()
    await ui.row("job 1").getByRole("checkbox").check()
    await cluster.push("live", 1, () => ({ text: "urgent", priority: 0 }))
    await ui.hasRows("Available jobs", ["Payload"], ["urgent", "job 0", "job 1", "job 2"])
    await ui.page.keyboard.press("Space")
    await ui.shows("1 selected")
    await ui.confirm("Cancel selected")
    await ui.hasRows("Available jobs", ["Payload"], ["urgent", "job 1", "job 2"])
})

test("closing a confirmation dialog changes nothing", async () => {
    await cluster.push("kept", 1)
    await ui.go("queue/kept")
    await ui.click("Purge…")
    await ui.page.keyboard.press("Enter")
    await ui.page.getByRole("dialog").waitFor({ state: "detached" })
    assert.equal((await cluster.call("/v1/queue/stats", { queue: "kept" })).free, "1")
})

test("a job's page shows its error and its exact payload, and revives it", async () => {
    await cluster.push("payloads", 1, () => ({ text: '{"id":9007199254740993,"tags":[]}' }))
    await cluster.deadLetter("payloads", 1, "timeout")
    await ui.go("queue/payloads")
    await ui.row("timeout").getByRole("link").click()
    await ui.shows('timeout Payload { "id": 9007199254740993, "tags": [] }')
    await ui.click("Revive")
    await ui.shows("Available")
})

/**
 * Pushes a job with a deduplication key and acknowledges it, which supersedes a dead job with that key.
 * @param {string} queue
 * @param {string} key
 */
async function supersede(queue, key) {
    await cluster.call("/v1/queue/push", { queue, key, text: "newer" })
    const [{ id, fencing_token } = {}] = await cluster.claim(queue, 1)
    await cluster.call("/v1/queue/acknowledge", { queue, id, fencing_token })
}

/**
 * Records the `force` field of each revival that the UI sends during a test.
 * @param {import("node:test").TestContext} context
 */
function recordForce(context) {
    /** @type {unknown[]} */
    const sent = []
    /** @param {import("playwright-core").Request} request */
    const record = request => request.url().endsWith("/v1/queue/revive") && sent.push(request.postDataJSON().force)
    ui.page.on("request", record)
    context.after(() => ui.page.off("request", record))
    return sent
}

test("a superseded job is revived only after a confirmation, from its row, its page or a selection", async context => {
    const queue = "superseded"
    const keys = ["row", "page", "selection", "current", "plain"]
    await cluster.push(queue, keys.length, index => ({ key: keys[index], text: `old ${keys[index]}` }))
    await cluster.deadLetter(queue, keys.length, "timeout")
    for (const key of keys.slice(0, 3)) await supersede(queue, key)
    const sent = recordForce(context)
    await ui.go(`queue/${queue}?state=dead`)

    await ui.click("Revive…", ui.row("old row"))
    await ui.shows("Revive a superseded job?")
    await ui.page.keyboard.press("Enter")
    await ui.page.getByRole("dialog").waitFor({ state: "detached" })
    await ui.click("Revive", ui.row("old plain"))
    await ui.row("old plain").waitFor({ state: "detached" })
    assert.deepEqual(sent, [undefined])

    await ui.confirm("Revive", { within: ui.row("old row") })
    await ui.row("old current").getByRole("checkbox").check()
    await ui.main.getByRole("button", { name: "Revive selected", exact: true }).waitFor()
    await ui.row("old selection").getByRole("checkbox").check()
    await ui.click("Revive selected…")
    await ui.shows("Revive 2 jobs, including 1 superseded?")
    await ui.click("Revive anyway", ui.page.getByRole("dialog"))
    await ui.shows("Revived 2 jobs.")

    await ui.row("old page").getByRole("link").click()
    await ui.shows("Deduplication key page")
    await ui.confirm("Revive")
    assert.deepEqual(sent, [undefined, true, true, true])
    assert.deepEqual(await cluster.call("/v1/queue/stats", { queue }), { free: "5" })
})

test("a schedule's last run needs a confirmation only if it is superseded", async context => {
    let tries = 0
    // If a second tick is skipped before the pause, the claimed job is no longer the last run.
    const {
        queue,
        id,
        fencing_token,
        key = "",
    } = await eventually(async () => {
        const queue = `ticks-${++tries}`
        await cluster.call("/v1/schedule/set", {
            schedule: { queue, name: "tick", cron: "@every 1s", overlap: "FORBID", text: "tick" },
        })
        const [job] = await cluster.claim(queue, 1)
        await cluster.call("/v1/schedule/set", { schedule: { queue, name: "tick", paused: true } })
        const { schedules = [] } = await cluster.call("/v1/schedule/list", { queue })
        assert.equal(schedules[0]?.last_run?.result, "RUNNING")
        return { ...job, queue }
    })
    await cluster.call("/v1/queue/fail", { queue, id, fencing_token, attempts: 1 })
    const sent = recordForce(context)
    await ui.go(`schedule/tick?queue=${queue}`)
    await ui.click("Revive last run")
    await cluster.deadLetter(queue, 1, "timeout")
    await supersede(queue, key)
    await ui.confirm("Revive last run")
    assert.deepEqual(sent, [undefined, true])
    assert.deepEqual(await cluster.call("/v1/queue/stats", { queue }), { free: "1" })
})

test("a successor says that it waits for a job with its key", async () => {
    const job = { queue: "successors", key: "report" }
    await cluster.call("/v1/queue/push", job)
    await cluster.claim(job.queue, 1)
    await cluster.call("/v1/queue/push", { ...job, on_duplicate: "RUN_AFTER" })
    await ui.go(`queue/${job.queue}?state=delayed`)
    await ui.hasRows("Delayed jobs", ["Due"], ["Waits for a job with its key"])
})

test("a queue that is held back links to the full queue, with its name as text", async () => {
    const queue = "upstream"
    await cluster.call("/v1/queue/policy", { queue: MARKUP, policy: { capacity: "1" } })
    await cluster.push(queue, 2)
    const [{ id, fencing_token } = {}] = await cluster.claim(queue, 1)
    const follow_ups = ["first", "second"].map(text => ({ queue: MARKUP, job: { text } }))
    await cluster.call("/v1/queue/acknowledge", { queue, id, fencing_token, follow_ups })
    for (const route of [`queues?q=${queue}`, `queue/${queue}`]) {
        await ui.go(route)
        await ui.shows(`Held back by ${MARKUP}`)
        assert.equal(await ui.main.locator("img").count(), 0)
        await ui.main.getByRole("link", { name: MARKUP, exact: true }).click()
        await ui.hasRows("Available jobs", ["Payload"], ["first", "second"])
    }
    await cluster.call("/v1/queue/purge", { queue: MARKUP, states: ["AVAILABLE"] })
    await ui.go(`queue/${queue}`)
    await ui.main.getByRole("link", { name: "Available 1" }).waitFor()
    await ui.main.getByText("Held back", { exact: true }).waitFor({ state: "detached" })
})

test("an unset policy shows its default value", async () => {
    await cluster.push("defaults", 1)
    await ui.go("queue/defaults")
    await ui.shows("Maximum backoff 24 h (default)")
})

test("a shard worker shows the label of its session", async () => {
    await cluster.call("/v1/shards/set", { group: "labeled", config: { count: 1 } })
    await (await cluster.session("app@web-7")).acquire({ shard_group: "labeled", worker: { id: "1f" } })
    await ui.go("shard-group/labeled")
    await ui.shows("1f app@web-7")
})

test("a job can be found by its ID, and shows its limits, progress, failures and headers as text", async () => {
    const queue = "details"
    const job = { headers: { [MARKUP]: MARKUP }, attempts: 3, time_limit_ms: 3_600_000 }
    const { id = "" } = await cluster.call("/v1/queue/push", { queue, ...job })
    const claim = async () => ({ queue, id, fencing_token: (await cluster.claim(queue, 1))[0]?.fencing_token })
    await cluster.call("/v1/queue/fail", { ...(await claim()), reason: MARKUP, stack_trace: `at ${MARKUP}`, retry_ms: "0" })
    await cluster.call("/v1/queue/progress", { ...(await claim()), progress: { percent: 40, message: MARKUP } })
    await ui.go(`queue/${queue}`)
    await ui.hasRows("Claimed jobs", ["Progress"], [`40% ${MARKUP}`])
    await ui.main.getByLabel("Job ID").fill(id)
    await ui.click("Find job")
    await ui.shows(/Attempts 2 of 3 Time limit 1 h Time left \d+ min/)
    await ui.shows(`app@worker-1 ${MARKUP} Stack trace at ${MARKUP}`)
    await ui.hasRows("Headers", ["Name", "Value"], [`${MARKUP} | ${MARKUP}`])
    assert.equal(await ui.main.locator("img").count(), 0)
})

test("a queue that retains no completed jobs does not count them as 0", async () => {
    const queue = "forgetful"
    await cluster.push(queue, 2)
    const [{ id, fencing_token } = {}] = await cluster.claim(queue, 1)
    await cluster.call("/v1/queue/acknowledge", { queue, id, fencing_token })
    await ui.go(`queue/${queue}`)
    await ui.shows("Completed Not kept")
    await ui.go(`queues?q=${queue}`)
    await ui.hasRows("Queues", ["Queue", "Completed"], [`${queue} | Not kept`])
})

test("a session is found by its decimal ID, and shown in hexadecimal", async () => {
    const { session } = await cluster.session("logged")
    await ui.go(`leases?q=${session}`)
    await ui.hasRows("Sessions", ["Session", "Client"], [`${BigInt(session).toString(16)} | logged`])
})

test("a completed job shows its output and links to its follow-ups", async () => {
    const queue = "orders"
    await cluster.call("/v1/queue/policy", { queue, policy: { completed_retention_ms: "3600000" } })
    await cluster.push(queue, 1)
    const [{ id, fencing_token } = {}] = await cluster.claim(queue, 1)
    const follow_ups = [{ queue: "invoices", job: { text: "next step" } }]
    await cluster.call("/v1/queue/acknowledge", { queue, id, fencing_token, output: { text: MARKUP }, follow_ups })
    await ui.go(`queue/${queue}`)
    await ui.hasRows("Completed jobs", ["Payload", "Output"], [`job 0 | ${MARKUP}`])
    await ui.row("job 0").getByRole("link").click()
    await ui.shows(`Output ${MARKUP} Follow-ups`)
    await ui.row("invoices").getByRole("link").first().click()
    await ui.shows("Payload next step")
})

test("a queue shows its tenants and the dead parts of its sets, with their names as text", async () => {
    const queue = "fan-in"
    await cluster.push(queue, 3, () => ({ tenant: MARKUP, part_of: MARKUP }))
    await cluster.push(queue, 1, () => ({ after: MARKUP }))
    await cluster.deadLetter(queue, 1, "timeout")
    await ui.go(`queue/${queue}`)
    await ui.hasRows("Largest tenants", ["Tenant", "Available"], [`${MARKUP} | 2`])
    await ui.hasRows("Awaited sets", ["Set", "Parts", "Parts left", "Dead parts"], [`${MARKUP} | 3 | 3 | 1`])
    await ui.main.getByRole("table", { name: "Awaited sets" }).getByRole("link").last().click()
    await ui.shows(`After set ${MARKUP}`)
    await ui.shows("Batch 0 of 3 parts finished, 1 dead")
})

test("the error filter hides other jobs, and the actions that would affect them", async () => {
    await cluster.push("errors", 2)
    for (const reason of ["timeout", "Connection refused"]) await cluster.deadLetter("errors", 1, reason)
    await ui.go("queue/errors")
    await ui.main.getByRole("searchbox").fill("REFUSED")
    await ui.hasRows("Dead jobs", ["Payload"], ["job 1 Connection refused"])
    assert.equal(await ui.main.getByRole("button", { name: "Discard all" }).count(), 0)
})

test("a delayed job can be run now, and its queue paused and limited", async () => {
    await cluster.push("later", 1, () => ({ text: "later", delay_ms: "3600000" }))
    await ui.go("queue/later")
    await ui.click("Run now")
    await ui.shows("Promoted 1 job.")
    await ui.confirm("Pause")
    await ui.confirm("Edit", { fields: { Attempts: "5" } })
    const { stats, paused, policy } = await cluster.call("/v1/queue/get", { queue: "later" })
    assert.deepEqual({ stats, paused, policy }, { stats: { free: "1" }, paused: true, policy: { attempts: 5 } })
})

test("a schedule can be run now", async () => {
    await cluster.call("/v1/schedule/set", { schedule: { queue: "yearly", name: "audit", cron: "@yearly", text: "books" } })
    await ui.go("schedule/audit?queue=yearly")
    await ui.confirm("Run now")
    await ui.go("queue/yearly")
    await ui.hasRows("Available jobs", ["Payload"], ["books"])
})

test("a barrier can be opened", async () => {
    await ui.go("barrier/gate")
    await ui.shows("gate is open")
    await cluster.call("/v1/barrier/close", { barrier: "gate" })
    await ui.confirm("Open")
    await ui.shows("gate is open")
})

test("a key can be found, edited and deleted, and has a history", async () => {
    await cluster.put("config/app/colour?", "red")
    await ui.go("keys")
    await ui.page.getByRole("searchbox").fill("COLOUR")
    await ui.main.getByRole("link", { name: "config/app/colour?" }).click()
    await ui.click("Edit")
    await ui.editor.fill("grün")
    await ui.confirm("Write")
    await ui.shows("Version 2")
    await ui.confirm("Delete")
    await ui.click("Show history")
    await ui.shows(/Deleted at revision \d+ Revision \d+, 5 B grün Revision \d+, 3 B red/)
})

test("a hidden tab sends no requests", async () => {
    /** @param {boolean} hidden */
    const setHidden = hidden =>
        ui.page.evaluate(value => void Object.defineProperty(document, "hidden", { value, configurable: true }), hidden)
    await ui.go("queues")
    await ui.shows("Oldest job")
    await setHidden(true)
    let requests = 0
    ui.page.on("request", () => (requests += 1))
    // Longer than the polling interval.
    await sleep(3000)
    assert.equal(requests, 0)
    await setHidden(false)
    await eventually(async () => assert.notEqual(requests, 0))
})
