// The page: where one is, and what is drawn there.

import { signOut, user, whenStranger } from "./api.js"
import { barrierPage, barriersPage } from "./barriers.js"
import { fromPath, label } from "./bytes.js"
import { cluster, memberTable, summary } from "./cluster.js"
import { h, render } from "./dom.js"
import { waitsPage } from "./graph.js"
import { keysPage } from "./keys.js"
import { leasePage, leasesPage } from "./leases.js"
import { follow, live } from "./live.js"
import { deadlockList, lockPage, locksPage, longestLines } from "./locks.js"
import { reading } from "./parts.js"
import { queuePage, queuesPage } from "./queues.js"
import { changed, forget, start } from "./reads.js"
import { findRights, rights } from "./rights.js"
import { semaphorePage } from "./semaphores.js"
import { signInForm } from "./sign-in.js"
import { usersPage } from "./users.js"

/** By the first part of the address: what it shows, and under which title it is found. */
const PAGES = {
    "": { title: "Overview", show: overview },
    locks: { title: "Locks", show: locksPage },
    lock: { of: "locks", show: lockPage },
    semaphore: { of: "locks", show: semaphorePage },
    queues: { title: "Queues", show: queuesPage },
    queue: { of: "queues", show: queuePage },
    barriers: { title: "Barriers", show: barriersPage },
    barrier: { of: "barriers", show: barrierPage },
    waits: { title: "Waits", show: waitsPage },
    keys: { title: "Keys", show: keysPage },
    leases: { title: "Leases", show: leasesPage },
    lease: { of: "leases", show: leasePage },
    users: { title: "Users", show: usersPage },
}

/** Whether the caller is known: nothing else can be asked for before. */
let state = "starting"
let failure
let unfollow = () => {}
let lastTab
const RETRY = 2000
/** A connection that is back within this time wasn't missed. */
const PATIENCE = 2000

const root = document.createElement("div")
document.body.replaceChildren(root)

async function enter() {
    unfollow()
    forget()
    try {
        await findRights()
        state = "in"
        failure = undefined
        unfollow = follow()
    } catch (error) {
        if (error.isStranger) leave()
        else {
            failure = error.message
            setTimeout(enter, RETRY)
        }
    }
    changed()
}

function leave() {
    unfollow()
    unfollow = () => {}
    signOut()
    state = "stranger"
    forget()
}

function overview() {
    const now = cluster()
    const lines = longestLines()
    return [
        h("header", { class: "title" }, h("h1", null, "Overview")),
        now.problems.map(problem => h("p", { class: "problem", role: "alert", key: problem }, problem)),
        deadlockList(),
        memberTable(now),
        h("h2", null, "Locks that others wait for"),
        reading(),
        lines || (live.isComplete && h("p", { class: "empty" }, "Nobody waits for a lock.")),
    ]
}

function address() {
    const [, name, rest] = /^#?\/?([^/]*)\/?([^]*)$/.exec(location.hash)
    return { name: Object.hasOwn(PAGES, name) ? name : "", rest: fromPath(rest) }
}

function draw() {
    const { name, rest } = address()
    const page = PAGES[name]
    const tab = page.of ?? name
    const title = PAGES[tab].title
    if (tab !== lastTab) setTimeout(() => document.querySelector("nav [aria-current]")?.scrollIntoView({ block: "nearest" }))
    lastTab = tab
    document.title = `${rest ? `${label(rest)} · ` : ""}${title} · Baton`
    render(
        root,
        h("a", { class: "skip", href: "#main", onclick: skip }, "Skip to the content"),
        h(
            "header",
            { class: "bar" },
            h("a", { class: "brand", href: "#/" }, h("img", { src: "icon.svg", alt: "", width: 16, height: 16 }), "Baton"),
            state === "in" &&
                h(
                    "nav",
                    { "aria-label": "Pages" },
                    Object.entries(PAGES)
                        .filter(([, page]) => page.title)
                        .map(([at, page]) => h("a", { href: `#/${at}`, "aria-current": at === tab && "page" }, page.title)),
                ),
            state === "in" && status(),
        ),
        h("main", { id: "main", tabindex: -1 }, content(page, rest)),
    )
}

function content(page, rest) {
    if (state === "stranger") return signInForm(enter)
    if (state === "starting") return h("p", { class: failure ? "bad" : "note", role: "status" }, failure ?? "Connecting…")
    return [isLost() && lossOf(cluster()), page.show(rest)]
}

const isLost = () => live.isComplete && !live.isConnected && Date.now() - live.lostAt > PATIENCE

function lossOf({ members }) {
    const others = members.filter(member => !member.isOwn && !member.isAway && member.url?.startsWith("http"))
    return h(
        "p",
        { class: "problem", role: "alert", key: "loss" },
        `This member hasn't answered since ${new Date(live.lostAt).toLocaleTimeString()}: what you see may be out of date. `,
        others.length > 0 && [
            "Other members: ",
            others.map((member, at) => [at > 0 && ", ", h("a", { href: `${member.url}/ui/${location.hash}` }, member.name)]),
        ],
    )
}

function status() {
    return h(
        "div",
        { class: "status" },
        isLost() ? h("span", { class: "state bad" }, "No connection") : summary(cluster()),
        rights.usersAreOn && [h("span", null, user.name), h("button", { class: "quiet", onclick: leave }, "Sign out")],
    )
}

function skip(event) {
    event.preventDefault()
    document.getElementById("main").focus()
}

whenStranger(() => {
    if (state !== "stranger") leave()
})
addEventListener("hashchange", () => {
    changed()
    scrollTo(0, 0)
    document.getElementById("main").focus({ preventScroll: true })
})
start(draw)
enter()
