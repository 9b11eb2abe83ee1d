// An operator's slips lose nothing, and what a page shows and reports is true. Each test uses names of its own.

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { launch, Ui } from "./browser.js"
import { Cluster } from "./cluster.js"

const browser = await launch()
after(() => browser.close())
const cluster = await Cluster.start({ after })
const ui = await Ui.open({ after }, browser, cluster)

/** Returns text as a byte string. */
const utf8 = (/** @type {string} */ text) => Buffer.from(text).toString("latin1")

/**
 * Fills a queue with dead jobs and opens its page.
 * @param {string} queue
 * @param {number} count
 */
async function openDeadJobs(queue, count) {
    await cluster.push(queue, count)
    await cluster.deadLetter(queue, count, "timeout")
    await ui.go(`queue/${queue}?state=dead`)
}

test("search results follow a deletion and another client's write", async () => {
    for (const key of ["tmp/a", "tmp/b"]) await cluster.put(key)
    await ui.go("keys/tmp/a?q=tmp")
    await ui.shows("2 keys tmp/a tmp/b")
    await cluster.put("tmp/c")
    await ui.confirm("Delete")
    await ui.shows("2 keys tmp/b tmp/c")
})

test("the key search ignores case beyond ASCII", async () => {
    await cluster.put(utf8("Ärger/Привет"))
    await ui.go("keys?q=ärger/привет")
    await ui.shows("1 key Ärger/Привет")
})

test("an error filter does not apply to another state", async () => {
    await openDeadJobs("filtered", 1)
    await cluster.push("filtered", 1, () => ({ text: "fresh" }))
    await ui.main.getByRole("searchbox").fill("timeout")
    await ui.main.getByRole("link", { name: /^Available/ }).click()
    await ui.hasRows("Available jobs", ["Payload"], ["fresh"])
})

test("a last page that has lost its rows turns back", async () => {
    await cluster.push("shrinking", 51)
    await ui.go("queue/shrinking")
    await ui.main.getByRole("link", { name: "Next" }).click()
    await ui.confirm("Cancel", { within: ui.row("job 50") })
    await ui.shows("job 49")
})

test("a double click revives one job, even if the next row has moved under the pointer", async () => {
    await openDeadJobs("twice", 3)
    const revive = ui.main.getByRole("button", { name: "Revive", exact: true }).first()
    await revive.dblclick()
    await ui.shows("Revived 1 job. ×")
    await ui.hasRows("Dead jobs", ["Payload"], ["job 1 timeout", "job 2 timeout"])
    // The second click of a slow double click.
    await revive.and(ui.main.locator(":not([aria-disabled])")).dispatchEvent("click", { detail: 2 })
    await ui.confirm("Discard all")
    await ui.shows("Discarded 2 jobs.")
})

test("a duration without a unit is refused, and one with a unit is saved", async () => {
    await openDeadJobs("units", 1)
    await ui.click("Edit…")
    await ui.submit({ "Dead job retention": "14" })
    await ui.shows('Dead job retention "14" must be a duration with a unit')
    await ui.submit({ "Dead job retention": "14 days", Backoff: "1m30s", "Unique for": "1,500 ms" })
    await ui.shows("Saved the policy.")
    const { policy } = await cluster.call("/v1/queue/get", { queue: "units" })
    assert.deepEqual(policy, { dead_retention_ms: "1209600000", backoff_ms: "90000", unique_for_ms: "1500" })
})

test("an unchanged policy is not an error", async () => {
    await cluster.call("/v1/queue/policy", { queue: "same", policy: { backoff_ms: "1500", dead_retention_ms: "86400000" } })
    await ui.go("queue/same")
    await ui.confirm("Edit")
    await ui.shows("The policy is unchanged.")
})

test("a policy's error names the fields as the form does", async () => {
    await openDeadJobs("invalid", 1)
    await ui.click("Edit…")
    await ui.submit({ Backoff: "1 h", "Maximum backoff": "5 s" })
    await ui.shows("Backoff is 1 h, but must not exceed Maximum backoff (5 s)")
})

test("a policy that deletes jobs says how many, and asks first", async () => {
    await openDeadJobs("expiring", 3)
    await ui.click("Edit…")
    await ui.submit({ "Dead job retention": "1 ms" })
    await ui.shows("This policy deletes 3 dead jobs at once.")
    assert.deepEqual((await cluster.call("/v1/queue/get", { queue: "expiring" })).policy ?? {}, {})
    await ui.click("Save anyway", ui.dialog)
    await ui.shows("Dead job retention 1 ms")
})

test("a policy's warning gives a range if there are too many jobs to check", async t => {
    await openDeadJobs("countless", 1)
    // The queue appears to have 15,000 dead jobs. One of each page is old.
    const jobs = Array.from({ length: 1000 }, (_, index) => ({ died_ms: String(index && Date.now()) }))
    t.after(() => Promise.all(["get", "jobs"].map(call => ui.page.unroute(`**/v1/queue/${call}`))))
    await ui.page.route("**/v1/queue/get", route => route.fulfill({ json: { queue: "countless", stats: { dead: "15000" } } }))
    await ui.page.route("**/v1/queue/jobs", route =>
        route.request().postDataJSON().without_content ? route.fulfill({ json: { jobs, next: "more" } }) : route.fallback(),
    )
    await ui.click("Edit…")
    await ui.submit({ "Dead job retention": "14 d" })
    await ui.shows("This policy deletes between 10 and 5,010 dead jobs (only 10,000 of 15,000 were checked) at once.")
    await ui.click("Close", ui.dialog)
})

test("a mistyped URL offers nothing that would create a queue or a semaphore", async () => {
    for (const kind of ["queue", "semaphore"]) {
        await ui.go(`${kind}/unit`)
        await ui.shows(`The ${kind} does not exist`)
        await ui.hasActions([])
    }
})

test("a draft survives a visit to another key, and is discarded only after a question", async () => {
    await cluster.put("draft", "stored")
    await ui.go("keys/draft")
    await ui.click("Edit")
    await ui.editor.fill("typed")
    await ui.go("keys/other")
    await ui.shows("Unsaved drafts: draft")
    await ui.go("keys/draft")
    assert.equal(await ui.editor.inputValue(), "typed")
    await ui.click("Close")
    await ui.click("Discard", ui.dialog)
    await ui.shows("stored Edit")
})

test("a draft of a key that another client has changed can be written after a warning", async () => {
    await ui.go("keys/contested")
    await ui.click("Create…")
    await ui.editor.fill("mine")
    await cluster.put("contested", "theirs")
    await ui.shows("Another client has written the key")
    await ui.confirm("Write")
    await ui.shows("mine Edit")
})

test("an edit keeps the other bytes of any value", async () => {
    const everyByte = String.fromCharCode(...Array(256).keys())
    for (const [index, value] of [`${everyByte}\\x41`, utf8("grün\r\n\\r\u0085\r"), "C:\\x41\n"].entries()) {
        await cluster.put(`bytes${index}`, value)
        await ui.go(`keys/bytes${index}`)
        await ui.click("Edit")
        await ui.editor.fill(`${await ui.editor.inputValue()}!`)
        await ui.confirm("Write")
        assert.equal(await cluster.get(`bytes${index}`), `${value}!`)
    }
})

test("an escaped byte and the text of an escape look different", async () => {
    await cluster.put("escapes", "\xff\\x41")
    await ui.go("keys/escapes")
    await ui.shows("\\xff\\\\x41")
})

test("the forced release of one reader does not promise the lock to the writer", async () => {
    for (const read of [true, true, false]) await (await cluster.session("client")).acquire({ lock: "shared", read })
    await ui.go("lock/shared")
    await ui.click("Force release…", ui.row("Holder shared").first())
    await ui.shows("A writer still has to wait for 1 other reader")
})

test("a table's buttons are on the screen of a phone", async () => {
    await ui.page.setViewportSize({ width: 360, height: 740 })
    await openDeadJobs("phone", 1)
    const box = await ui.row("job 0").getByRole("button", { name: "Discard…" }).boundingBox()
    assert.ok(box && box.x >= 0 && box.x + box.width <= 360, JSON.stringify(box))
})
