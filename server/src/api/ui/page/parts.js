// Parts that several pages have.

import { call } from "./api.js"
import { label, toPath } from "./bytes.js"
import { h, render } from "./dom.js"
import { duration, fromHex } from "./format.js"
import { hasLabel, live, who } from "./live.js"
import { changed, every, read } from "./reads.js"

/** Rows that a list has at first, and gets with each press of its button. */
export const ROWS = 100

const lengths = new Map()

/** The first rows of a list, as many as were asked for by now, and a button for more. */
export function firstOf(name, list, total = list.length, step = ROWS) {
    const length = lengths.get(name) ?? step
    const more = () => {
        lengths.set(name, length + step)
        changed()
    }
    const button = total > length && h("button", { class: "more", onclick: more }, "Show more")
    return { rows: list.slice(0, length), length, button }
}

export const lockLink = name => h("a", { class: "key", href: `#/lock/${toPath(name)}` }, label(name))
export const queueLink = name => h("a", { class: "key", href: `#/queue/${toPath(name)}` }, label(name))
export const keyLink = (key, text = key) => h("a", { class: "key", href: `#/keys/${toPath(key)}` }, label(text))

/** A session, by what it says of itself. `name` stands in where it says nothing. */
export function sessionLink(session, name) {
    if (!hasLabel(session) && name) return h("a", { href: `#/lease/${session}` }, name)
    return h("a", { href: `#/lease/${session}`, class: !hasLabel(session) && "key" }, who(session))
}

/** How long a lease lives if nobody renews it: `{ left, granted, isLate }`, or nothing if that isn't known yet. */
export function timeLeft(session) {
    const { value, error } = read(
        `lease ${session}`,
        ({ value }) => every(Math.min(15, Math.max(2, Math.floor((value?.granted ?? 0) / 5)))),
        async () => {
            const { TTL = 0, grantedTTL = 0 } = await call("lease/timetolive", { ID: fromHex(session) })
            return { until: Date.now() + 1000 * Number(TTL), granted: Number(grantedTTL) }
        },
    )
    if (!value || error) return undefined
    const left = Math.max(0, (value.until - Date.now()) / 1000)
    // Clients renew when a third of the time has passed.
    return { left, granted: value.granted, isLate: left < 0.4 * value.granted }
}

export function timeLeftText(session) {
    const time = timeLeft(session)
    if (!time) return "…"
    if (time.isLate) return h("span", { class: "warn" }, `${duration(time.left)}, not renewed`)
    return duration(time.left)
}

export const ago = time => `for ${duration((Date.now() - time) / 1000)}`

/** Says what is missing while not everything has been read. */
export function reading() {
    if (live.error) return h("p", { class: "bad", role: "alert" }, `Can't follow the changes: ${live.error}`)
    if (live.isComplete) return undefined
    const part = Math.floor((100 * live.read) / (live.read + live.left || 1))
    return h("p", { class: "note", role: "status" }, `Reading: ${part}%`)
}

/** A column's title. Narrow windows leave out what is "minor". */
export const heading = (text, kind) => h("th", { scope: "col", class: kind }, text)

export function table(titles, rows, attributes) {
    const head = titles.map(title => (typeof title === "string" ? heading(title) : title))
    return h(
        "div",
        { class: "scroll" },
        h("table", attributes, h("thead", null, h("tr", null, head)), h("tbody", null, rows)),
    )
}

/** Asks before something is done, and does it. What fails is said where it was asked. */
export function ask({ title, text, button, isDangerous, action }) {
    const dialog = document.createElement("dialog")
    const close = () => dialog.close()
    let failure, isBusy
    const submit = async event => {
        event.preventDefault()
        isBusy = true
        failure = undefined
        draw()
        try {
            await action()
            close()
        } catch (error) {
            failure = error.message
        }
        isBusy = false
        draw()
    }
    const draw = () =>
        render(
            dialog,
            h(
                "form",
                { onsubmit: submit },
                h("h2", { id: "question" }, title),
                h("p", null, text),
                h("p", { class: "bad", role: "alert" }, failure),
                h(
                    "div",
                    { class: "buttons" },
                    h("button", { type: "button", onclick: close, autofocus: true }, "Cancel"),
                    h("button", { class: isDangerous ? "danger" : "main", disabled: isBusy }, button),
                ),
            ),
        )
    dialog.setAttribute("aria-labelledby", "question")
    dialog.onclose = () => dialog.remove()
    document.body.append(dialog)
    draw()
    dialog.showModal()
}
