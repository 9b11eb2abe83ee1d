// The wait-for graph and possible deadlocks. The tests share one cycle, which takes 10 s to count.

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { launch, Ui } from "./browser.js"
import { Cluster, eventually } from "./cluster.js"

const browser = await launch()
after(() => browser.close())
const cluster = await Cluster.start({ after }, { auth: true })

const [first, second] = [await cluster.session("first"), await cluster.session("second")]
await first.acquire({ lock: "team/a" })
await second.acquire({ lock: "secret" })
await first.acquire({ lock: "secret" })
await second.acquire({ lock: "team/a" })

const ui = await Ui.open({ after }, browser, cluster, "waits")
await ui.signIn("root")

/**
 * Waits until the graph has exactly these boxes among those that match.
 * @param {string} selector
 * @param {RegExp} pattern
 * @param {string[]} expected
 */
const hasBoxes = (selector, pattern, expected) =>
    eventually(async () => {
        const boxes = await ui.main.locator(`.graph ${selector} title`).allTextContents()
        assert.deepEqual(boxes.filter(box => pattern.test(box)).sort(), expected)
    })

test("the graph shows every lock that a client waits for, and collapses each long wait queue", async () => {
    const [holder, waiter] = [await cluster.session("holder"), await cluster.session("waiter")]
    for (const lock of ["many/a", "many/b"]) await holder.acquire({ lock })
    for (const lock of ["many/a", ...Array(7).fill("many/b")]) await waiter.acquire({ lock })
    const waits = ["waiter waits for many/a", ...Array(3).fill("waiter waits for many/b")]
    await hasBoxes("", /for many/, ["4 more waiters for many/b", ...waits])
})

test("the graph leaves out the standbys of an election", async () => {
    for (const label of ["leader", "standby"]) await (await cluster.session(label)).acquire({ election: "idle/election" })
    for (const label of ["holder", "waiter"]) await (await cluster.session(label)).acquire({ lock: "idle/lock" })
    await hasBoxes("", /for idle/, ["waiter waits for idle/lock"])
})

test("a deadlock of nested holds is a ring", async () => {
    const { acquire } = await cluster.session("nester")
    await acquire({ lock: "nested" })
    await assert.rejects(acquire({ lock: "nested", parent: "1" }), /DEADLOCK/)
    await ui.shows(/Deadlock.* waits for nested/)
    await hasBoxes(".deadlock", /./, ["nested blocked by nester", "nester waits for nested"])
})

test("a lock's page shows what its holder's session waits for", async () => {
    await (await cluster.session("slow")).acquire({ lock: "chain/b" })
    const { acquire } = await cluster.session("middle")
    for (const lock of ["chain/a", "chain/b"]) await acquire({ lock })
    await ui.go("lock/chain/a")
    await ui.shows("The holder's session is waiting: middle waits for chain/b behind slow")
})

test("a cycle of sessions that lasts is a ring of another kind", async () => {
    await ui.go("waits")
    const ring = ["first waits for secret", "second waits for team/a", "secret blocked by second", "team/a blocked by first"]
    await hasBoxes(".possible-deadlock", /./, ring)
})

test("the overview leads to a possible deadlock, which offers no button to break it", async () => {
    await ui.go("")
    await ui.main.getByRole("link").filter({ hasText: "Possible deadlock" }).click()
    await ui.shows(/Possible deadlock: .* second waits for team\/a behind first first waits for secret behind second/)
    assert.equal(await ui.main.locator(".callout button").count(), 0)
})

test("batonctl reports the same possible deadlock", async () => {
    await assert.rejects(cluster.batonctl("status"), { code: 69, stdout: /warning +possible deadlock: 2 sessions/ })
    assert.match(await cluster.batonctl("why", "team/a"), /Possible deadlock: .*\n.*"team\/a".*\n +first .* waits for "secret"/)
    const rows = (await cluster.batonctl("describe", "lock", "team/a")).match(/^first +lock secret .*/gm)
    assert.match(String(rows), /^[^,]* second +#1 \(possible\)$/)
})

test("a narrow role sees a possible deadlock without the locks that it may not read", async t => {
    await cluster.addUser("reader")
    await cluster.call("/v3/auth/role/grant", { name: "reader", perm: { key: btoa("team/"), range_end: btoa("team0") } })
    const narrow = await Ui.open(t, browser, cluster)
    await narrow.signIn("reader")
    const hidden = "waits for a resource that you may not read"
    for (const [route, text] of Object.entries({ "": "Possible deadlock", waits: hidden, "lock/team/a": hidden })) {
        await narrow.go(route)
        await narrow.shows(text)
        assert.doesNotMatch(await narrow.page.content(), /secret/)
    }
})
