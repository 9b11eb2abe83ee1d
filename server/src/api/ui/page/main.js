// The entry point: routes, navigation, and the state of the connection.

import { noticeView } from "./core/actions.js"
import { user } from "./core/api.js"
import { escapeBytes, escapeText } from "./core/bytes.js"
import { h, render } from "./core/dom.js"
import { capitalize, clockTime, count, number } from "./core/format.js"
import { permissions, pollPermissions } from "./core/permissions.js"
import { redraw, staleness, start } from "./core/poll.js"
import { route, url } from "./core/route.js"
import { badge, callout, commaList, empty, pageLink } from "./core/widgets.js"
import { barrierPage, barriersPage } from "./views/barriers.js"
import { clusterPage, originOf } from "./views/cluster.js"
import { electionsPage } from "./views/elections.js"
import { groupPage, groupsPage } from "./views/groups.js"
import { jobPage } from "./views/job.js"
import { keysPage } from "./views/keys.js"
import { lockPage } from "./views/lock.js"
import { locksPage } from "./views/locks.js"
import { overviewPage } from "./views/overview.js"
import { overview, toneOf } from "./views/problems.js"
import { queuePage, queuesPage } from "./views/queues.js"
import { kindOf } from "./views/resources.js"
import { schedulePage, schedulesPage } from "./views/schedules.js"
import { servicePage, servicesPage } from "./views/services.js"
import { sessionPage, sessionsPage } from "./views/sessions.js"
import { shardGroupPage, shardGroupsPage } from "./views/shards.js"
import { signInPage, signOutButton } from "./views/sign-in.js"
import { usersPage } from "./views/users.js"
import { waitsPage } from "./views/waits.js"

/** @import { Child } from "./core/dom.js" */

/**
 * @typedef {object} Tab An entry of the navigation bar.
 * @property {string} title
 * @property {string} [group] Heading that precedes the entry.
 * @property {Record<string, (name: string) => Child>} pages Views by the first segment of their URL. The entry links to the first.
 */

/** @type {Tab[]} */
const TABS = [
    { title: "Overview", pages: { "": overviewPage } },
    {
        group: "Coordination",
        title: "Locks",
        pages: {
            locks: locksPage,
            lock: name => lockPage({ kind: "LOCK", name }),
            semaphore: name => lockPage({ kind: "SEMAPHORE", name }),
        },
    },
    { title: "Elections", pages: { elections: electionsPage, election: name => lockPage({ kind: "LOCK", name }, true) } },
    { title: "Wait-for graph", pages: { waits: waitsPage } },
    { title: "Barriers", pages: { barriers: barriersPage, barrier: barrierPage } },
    { title: "Sessions", pages: { leases: sessionsPage, lease: sessionPage } },
    { group: "Jobs", title: "Queues", pages: { queues: queuesPage, queue: queuePage, job: jobPage } },
    { title: "Schedules", pages: { schedules: schedulesPage, schedule: schedulePage } },
    { group: "Membership", title: "Services", pages: { services: servicesPage, service: servicePage } },
    { title: "Groups", pages: { groups: groupsPage, group: groupPage } },
    { title: "Shard groups", pages: { shards: shardGroupsPage, "shard-group": shardGroupPage } },
    { group: "Administration", title: "Cluster", pages: { cluster: clusterPage } },
    { title: "Keys", pages: { keys: keysPage } },
    { title: "Users", pages: { users: usersPage } },
]

function app() {
    pollPermissions()
    if ([permissions(), overview()].every(result => !result.value && !result.error))
        return h("p", { class: "loading" }, "Connecting…")
    const { page, bytes, name } = route()
    const tab = TABS.find(tab => Object.hasOwn(tab.pages, page))
    // The browser's history lists titles, also after a sign-out.
    document.title = [!user.name && escapeBytes(bytes), tab?.title, "Baton"].filter(Boolean).join(" · ")
    // The page goes first, because its requests determine whether its data is stale.
    const content = tab?.pages[page]?.(name) ?? empty("Page not found", pageLink("", "Go to the overview"))
    const outage = currentOutage()
    return h(
        "div",
        { class: "shell" },
        h("a", { class: "skip", href: location.hash, onclick: skipToContent }, "Skip to content"),
        sidebar(tab, outage?.title),
        h(
            "main",
            { tabindex: -1 },
            outage && h("div", { class: "outage", role: "alert", key: "outage" }, outageCallout(outage)),
            h("div", { class: outage?.isStale ? "page stale" : "page", key: `page ${page}` }, content),
        ),
        noticeView(),
    )
}

/** @returns {{ title: string, text: string, isStale: boolean } | undefined} */
function currentOutage() {
    const stale = staleness()
    const { value, error } = overview()
    const age = stale?.since ? ` This page shows data from ${clockTime(stale.since)}.` : ""
    if (value && !error && !value.has_quorum) {
        const text = `This member cannot reach a majority of the cluster. Actions fail, and data may be out of date.${age}`
        return { title: "No quorum", text, isStale: !!stale?.since }
    }
    if (!stale) return undefined
    const title = stale.error?.reason === "UNREACHABLE" ? "Disconnected" : "Not updating"
    return { title, text: `${capitalize(stale.error?.message ?? "the member responds slowly")}.${age}`, isStale: true }
}

/** @param {{ title: string, text: string }} outage */
function outageCallout({ title, text }) {
    const others = (overview().value?.members ?? []).filter(member => !member.responding && originOf(member))
    const links = others.map(member => h("a", { href: `${originOf(member)}/ui/${location.hash}` }, escapeText(member.name)))
    return callout(
        "bad",
        h("strong", null, `${title}. `),
        text,
        links.length > 0 && [" Try another member: ", commaList(links), "."],
    )
}

/**
 * @param {Tab | undefined} current
 * @param {string | undefined} outage
 */
function sidebar(current, outage) {
    const { version, problems = [] } = overview().value ?? {}
    const links = TABS.map(tab => {
        const [page = ""] = Object.keys(tab.pages)
        const own = problems.filter(
            ({ severity, resource }) => severity !== "NOTICE" && (page === "" || kindOf(resource).page in tab.pages),
        )
        return [
            tab.group && h("div", { class: "nav-group" }, tab.group),
            h(
                "a",
                { href: url(page), "aria-current": tab === current && "page" },
                h("span", { class: "nowrap" }, tab.title),
                own[0] && badge(toneOf(own[0]), number(own.length), count(own.length, "problem")),
            ),
        ]
    })
    return h(
        "aside",
        { class: "sidebar" },
        h(
            "a",
            { class: "brand", href: url("") },
            h("img", { src: "icon.svg", alt: "", width: 18, height: 18 }),
            "Baton",
            h("span", { class: "detail" }, version),
        ),
        h("nav", { "aria-label": "Pages" }, links),
        h(
            "footer",
            null,
            h("span", { class: outage ? "connection bad" : "connection good" }, outage ?? "Live"),
            user.name && h("span", null, `${escapeText(user.name)} · `, signOutButton()),
        ),
    )
}

/** @param {Event} [event] */
function skipToContent(event) {
    event?.preventDefault()
    document.querySelector("main")?.focus({ preventScroll: true })
}

addEventListener("hashchange", ({ oldURL, newURL }) => {
    redraw()
    // A dialog acts on the page that opened it.
    document.querySelector("dialog")?.remove()
    if (oldURL.split("?")[0] === newURL.split("?")[0]) return
    if (route().page !== "keys" || !oldURL.includes("#/keys")) {
        scrollTo(0, 0)
        skipToContent()
    }
})

addEventListener("keydown", event => {
    const search = document.querySelector('input[type="search"]')
    const isTyping = event.target instanceof Element && event.target.matches("input:not([type=checkbox]), textarea")
    if (event.key !== "/" || event.ctrlKey || event.metaKey || isTyping || !(search instanceof HTMLInputElement)) return
    event.preventDefault()
    search.focus()
})

const root = document.createElement("div")
document.body.replaceChildren(root)
start(() => render(root, signInPage() ?? app()))
