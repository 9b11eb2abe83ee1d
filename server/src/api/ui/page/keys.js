// Keys: the tree, and one key with its value, history, and what can be done with it.

import { call } from "./api.js"
import { decode, encode, label, toPath } from "./bytes.js"
import { h } from "./dom.js"
import { hex, number, size } from "./format.js"
import { readHistory } from "./history.js"
import { lines, versionOf } from "./live.js"
import { ask, firstOf, lockLink, sessionLink } from "./parts.js"
import { changed, read } from "./reads.js"
import { mayWrite } from "./rights.js"
import { results, search, searchFor } from "./search.js"
import { tree } from "./tree.js"

/** A value is shown up to this length until all of it is asked for. */
const SHOWN = 20_000
const VERSIONS = 10

/** What is done with the selected key: `{ key, isEdited, hasHistory, isWhole }`. */
let view = {}

export function keysPage(key) {
    if (view.key !== key) view = { key }
    return [
        h(
            "header",
            { class: "title" },
            h("h1", null, "Keys"),
            h("input", {
                type: "search",
                class: "search",
                placeholder: "Part of a key…",
                "aria-label": "Find keys",
                value: search.text,
                oninput: event => searchFor(event.target.value),
            }),
        ),
        h(
            "div",
            { class: "panes" },
            search.text ? results() : tree(key),
            h("section", { class: key && "selected", "aria-label": "Selected key" }, key ? keyPane(key) : nothingSelected()),
        ),
    ]
}

const nothingSelected = () => [
    h("p", { class: "empty" }, "Select a key to see its value."),
    h(
        "form",
        { class: "open", onsubmit: openKey },
        h("label", { for: "open" }, "Or open a key by its name, to create it if it isn't there:"),
        h("input", { id: "open", name: "key", class: "key", required: true, spellcheck: "false", autocapitalize: "none" }),
        h("button", null, "Open"),
    ),
]

function openKey(event) {
    event.preventDefault()
    location.hash = `#/keys/${toPath(encode(event.target.elements.key.value))}`
}

function keyPane(key) {
    const { value, error } = read(`key ${key}`, versionOf(key), () => call("kv/range", { key: btoa(key) }))
    const title = h("h2", { class: "key" }, label(key))
    if (error) return [title, h("p", { class: "bad", role: "alert" }, error.message)]
    if (!value) return title
    const pair = value.kvs?.[0]
    const edit = () => {
        view.isEdited = true
        changed()
    }
    if (view.isEdited) return [title, editor(key, pair)]
    if (!pair)
        return [
            title,
            h("p", { class: "empty" }, "This key doesn't exist."),
            mayWrite(key) && h("button", { onclick: edit }, "Create…"),
            history(key, value),
        ]
    const bytes = atob(pair.value ?? "")
    return [
        title,
        place(key),
        facts(pair, bytes),
        content(bytes),
        mayWrite(key) &&
            h(
                "div",
                { class: "buttons" },
                isEditable(decode(bytes)) && h("button", { onclick: edit }, "Edit"),
                h("button", { class: "danger", onclick: () => askToDelete(pair) }, "Delete…"),
            ),
        history(key, value),
    ]
}

/** Whether a text field would leave a text as it is. */
const isEditable = text => text !== undefined && !/[\x00-\x08\x0b-\x1f]/.test(text)

/** Warns of what looks like data and isn't. */
function place(key) {
    const name = key.slice(0, key.lastIndexOf("/"))
    const line = lines.get(name)
    if (!line) return undefined
    const isHolder = line.holder.session === key.slice(name.length + 1)
    return h(
        "p",
        { class: "warn" },
        isHolder ? "By this key a session holds the lock " : "This key stands in the line of the lock ",
        lockLink(name),
        ".",
    )
}

const facts = (pair, bytes) =>
    h(
        "dl",
        null,
        fact("Size", size(bytes.length)),
        fact("Changed", `at revision ${pair.mod_revision}`),
        fact("Created", `at revision ${pair.create_revision}`),
        fact("Version", number(Number(pair.version))),
        pair.lease && fact("Lease", sessionLink(hex(pair.lease))),
    )

const fact = (name, value) => h("div", null, h("dt", null, name), h("dd", null, value))

function content(bytes) {
    const text = decode(bytes)
    const whole = () => {
        view.isWhole = true
        changed()
    }
    const shown = text ?? label(bytes)
    const isCut = shown.length > SHOWN && !view.isWhole
    return [
        text === undefined &&
            h("p", { class: "note" }, "The value is no text. Bytes that aren't ASCII are shown by their numbers."),
        h(
            "pre",
            { tabindex: 0, "aria-label": "Value" },
            isCut ? shown.slice(0, SHOWN) : shown || h("span", { class: "note" }, "(empty)"),
        ),
        isCut && h("button", { class: "more", onclick: whole }, `Show all ${size(bytes.length)}`),
    ]
}

function editor(key, pair) {
    const leave = () => {
        view = { key }
        changed()
    }
    const save = event => {
        event.preventDefault()
        const value = encode(event.target.elements.value.value)
        ask({
            title: pair ? "Write this value?" : "Create this key?",
            text: [h("span", { class: "key" }, label(key)), ` gets a value of ${size(value.length)}.`],
            button: "Write",
            action: async () => {
                const put = { key: btoa(key), value: btoa(value), ignore_lease: Boolean(pair) }
                const { succeeded } = await call("kv/txn", {
                    // As it was when the editor was opened.
                    compare: [{ target: "MOD", key: btoa(key), mod_revision: view.editedRevision }],
                    success: [{ request_put: put }],
                })
                if (!succeeded)
                    throw new Error("Somebody else changed this key meanwhile. Copy your text, cancel, and edit it again.")
                leave()
            },
        })
    }
    view.editedRevision ??= pair?.mod_revision ?? "0"
    view.editedText ??= decode(atob(pair?.value ?? ""))
    return h(
        "form",
        { class: "editor", onsubmit: save },
        h("label", { for: "value" }, "Value"),
        h("textarea", {
            id: "value",
            name: "value",
            rows: 16,
            spellcheck: "false",
            autofocus: true,
            value: view.editedText,
        }),
        h(
            "div",
            { class: "buttons" },
            h("button", { type: "button", onclick: leave }, "Cancel"),
            h("button", { class: "main" }, "Write…"),
        ),
    )
}

function askToDelete({ key, mod_revision }) {
    ask({
        title: "Delete this key?",
        text: h("span", { class: "key" }, label(atob(key))),
        button: "Delete",
        isDangerous: true,
        action: async () => {
            const { succeeded } = await call("kv/txn", {
                compare: [{ target: "MOD", key, mod_revision }],
                success: [{ request_delete_range: { key } }],
            })
            if (!succeeded) throw new Error("Somebody else changed this key meanwhile. Look at it again.")
        },
    })
}

function history(key, { header, kvs }) {
    const show = () => {
        view.hasHistory = true
        changed()
    }
    if (!view.hasHistory) return h("div", null, h("button", { class: "more", onclick: show }, "Show history"))
    const name = `history ${key}`
    const { length } = firstOf(name, [], 0, VERSIONS)
    const latest = Number(kvs?.[0]?.mod_revision ?? header.revision)
    const { value, error } = read(name, `${length} ${latest}`, () => readHistory(key, latest, length))
    const { rows, button } = firstOf(name, value?.versions ?? [], value?.versions.length, VERSIONS)
    return [
        h("h3", null, "History"),
        error && h("p", { class: "bad", role: "alert" }, error.message),
        h(
            "ol",
            { class: "history" },
            rows.map(({ revision, value }) =>
                h(
                    "li",
                    { key: revision },
                    h(
                        "span",
                        { class: "note" },
                        value === undefined
                            ? `Deleted at revision ${revision}`
                            : `Revision ${revision}, ${size(value.length)}`,
                    ),
                    value !== undefined && h("pre", null, (decode(value) ?? label(value)).slice(0, 1000)),
                ),
            ),
        ),
        button,
        value?.isCompacted && !button && h("p", { class: "note" }, "What was before has been compacted."),
    ]
}
