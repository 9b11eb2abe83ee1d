// Leases, and the sessions that live by them.

import { call } from "./api.js"
import { h } from "./dom.js"
import { count, duration, fromHex, hex, number } from "./format.js"
import { hasLabel, placesOf, who } from "./live.js"
import { ask, firstOf, keyLink, lockLink, queueLink, sessionLink, table, timeLeft, timeLeftText } from "./parts.js"
import { every, read } from "./reads.js"
import { heldBy, wantedBy } from "./waits.js"

const POLL_SECONDS = 5

export function leasesPage() {
    const { value, error } = read("leases", every(POLL_SECONDS), () => call("lease/leases"))
    const ids = (value?.leases ?? []).map(lease => hex(lease.ID))
    const { rows, button } = firstOf("leases", ids)
    return [
        h(
            "header",
            { class: "title" },
            h("h1", null, "Leases ", h("span", { class: "note" }, ids.length > 0 && number(ids.length))),
        ),
        error && h("p", { class: "bad", role: "alert" }, error.message),
        rows.length > 0 && table(["Lease", "Session", "Holds", "Waits for", "Ends in"], rows.map(leaseRow)),
        value && rows.length === 0 && h("p", { class: "empty" }, "There are no leases."),
        button,
    ]
}

function leaseRow(id) {
    return h(
        "tr",
        { key: id },
        h("th", { scope: "row" }, h("a", { class: "key", href: `#/lease/${id}` }, id)),
        h("td", null, hasLabel(id) && who(id)),
        h("td", null, some(heldBy(id))),
        h("td", null, some(wantedBy(id))),
        h("td", null, timeLeftText(id)),
    )
}

/** The first two, and how many more there are. */
function some(places) {
    const links = places.slice(0, 2).map((place, at) => [at > 0 && ", ", lockLink(place.line.name)])
    return [links, places.length > 2 && ` and ${number(places.length - 2)} more`]
}

export function leasePage(id) {
    if (!/^-?[0-9a-f]{1,16}$/.test(id))
        return h("p", { class: "empty" }, "This is no lease: its id is a hexadecimal number.")
    const { value, error } = read(`keys of ${id}`, every(POLL_SECONDS), () =>
        call("lease/timetolive", { ID: fromHex(id), keys: true }),
    )
    const time = timeLeft(id)
    const keys = (value?.keys ?? []).map(atob)
    const { rows, button } = firstOf(`keys of ${id}`, keys)
    const isGone = value && Number(value.TTL ?? 0) < 0
    const end = () =>
        ask({
            title: "End this lease?",
            text: `${count(keys.length, "key")} that ${keys.length === 1 ? "is" : "are"} bound to it ${keys.length === 1 ? "is" : "are"} deleted: what the session holds goes to the next in line, while it may still be working.`,
            button: "End",
            isDangerous: true,
            action: () => call("lease/revoke", { ID: fromHex(id) }),
        })
    const [held, wanted] = [heldBy(id), wantedBy(id)]
    const taken = placesOf(id).filter(place => place.queue)
    return [
        h(
            "header",
            { class: "title" },
            h("h1", null, who(id)),
            value && !isGone && h("button", { class: "quiet", onclick: end }, "End…"),
        ),
        hasLabel(id) && h("p", { class: "note" }, "Session ", h("span", { class: "key" }, id)),
        error && h("p", { class: "bad", role: "alert" }, error.message),
        isGone && h("p", { class: "empty" }, "This lease has ended."),
        !isGone &&
            time &&
            h(
                "p",
                null,
                `Ends in ${duration(time.left)}, unless it is renewed. It was granted for ${duration(time.granted)}.`,
            ),
        held.length > 0 && [
            h("h2", null, "Holds"),
            h(
                "ul",
                null,
                held
                    .slice(0, 100)
                    .map(place =>
                        h(
                            "li",
                            { key: `${place.line.name} ${place.who}` },
                            lockLink(place.line.name),
                            place.line.waiting > 0 &&
                                `: ${count(place.line.waiting, "other")} ${place.line.waiting === 1 ? "waits" : "wait"}`,
                        ),
                    ),
            ),
        ],
        wanted.length > 0 && [h("h2", null, "Waits for"), h("ul", null, wanted.slice(0, 100).map(wait))],
        taken.length > 0 && [
            h("h2", null, "Works for"),
            h(
                "ul",
                null,
                taken
                    .slice(0, 100)
                    .map(place =>
                        h(
                            "li",
                            { key: place.kind + place.who },
                            queueLink(place.queue),
                            place.kind === "claim" ? ": has a job" : ": waits for a job",
                        ),
                    ),
            ),
        ],
        keys.length > 0 && [
            h("h2", null, "Keys"),
            h(
                "ul",
                null,
                rows.map(key => h("li", { key }, keyLink(key))),
            ),
            button,
        ],
    ]
}

function wait(place) {
    const order = [...place.line.order.values()]
    return h(
        "li",
        { key: `${place.line.name} ${place.who}` },
        lockLink(place.line.name),
        `: place ${number(order.indexOf(place))} of ${number(place.line.waiting)}. `,
        sessionLink(place.line.holder.session),
        " holds it.",
    )
}
