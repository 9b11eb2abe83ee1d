// The key browser: a tree or search results, and the selected key with its value, history and editor.

import { formValues } from "../core/actions.js"
import { escapeBytes } from "../core/bytes.js"
import { contentView } from "../core/content.js"
import { h } from "../core/dom.js"
import { drafts, unsavedKeys } from "../core/drafts.js"
import { int, number, size } from "../core/format.js"
import { permissions } from "../core/permissions.js"
import { query, redraw } from "../core/poll.js"
import { route, url } from "../core/route.js"
import { callout, commaList, empty, facts, keyLink, loaded, pageHeader, searchBox, section, sessionLink } from "../core/widgets.js"
import { deleteButton, editButton, editor } from "./key-editor.js"
import { keyHistory } from "./key-history.js"
import { searchResults } from "./key-search.js"
import { keyTree } from "./key-tree.js"

/** @type {{ key: string, showsHistory?: boolean }} */
let view = { key: "" }

function showHistory() {
    view.showsHistory = true
    redraw()
}

export function keysPage() {
    const { bytes: key, parameters } = route()
    if (view.key !== key) {
        if (!drafts.get(view.key)?.isChanged) drafts.delete(view.key)
        view = { key }
    }
    const unsaved = unsavedKeys().filter(other => other !== key)
    const panes = loaded(permissions(), permissions =>
        h(
            "div",
            { class: "panes", key: "panes" },
            h(
                "nav",
                { class: "card tree", "aria-label": "Keys" },
                parameters.q ? searchResults(permissions, parameters.q) : keyTree(permissions, key),
            ),
            h("div", { class: key && "selected" }, key ? keyPane(key) : openForm()),
        ),
    )
    return [
        pageHeader("Keys", { tools: searchBox("Search keys") }),
        unsaved.length > 0 && callout("warn", "Unsaved drafts: ", commaList(unsaved.map(key => keyLink(key)))),
        panes,
    ]
}

function openForm() {
    const onsubmit = (/** @type {SubmitEvent} */ event) => void (location.hash = url("keys", formValues(event).key))
    const input = h("input", {
        name: "key",
        class: "mono",
        required: true,
        autocomplete: "off",
        spellcheck: "false",
        autocapitalize: "none",
    })
    return h(
        "form",
        { class: "card editor", onsubmit },
        h("label", null, "Select a key, or enter the name of a key to open or create", input),
        h("div", { class: "buttons" }, h("button", null, "Open")),
    )
}

/** @param {string} key */
function keyPane(key) {
    const content = loaded(query("/v3/kv/range", { key: btoa(key) }), ({ header, kvs }) => {
        const pair = kvs?.[0]
        const draft = drafts.get(key)
        if (draft) return editor(key, pair, draft)
        const history = view.showsHistory
            ? section("History", keyHistory(key, int(pair?.mod_revision ?? header?.revision)))
            : h("button", { class: "more", onclick: showHistory }, "Show history")
        if (!pair) return [empty("The key does not exist", editButton(key, pair)), history]
        const value = atob(pair.value ?? "")
        return [
            pair.lease &&
                callout(
                    "warn",
                    "This key belongs to ",
                    sessionLink(pair.lease),
                    ". Deleting it can release a lock or end a registration.",
                ),
            facts({
                Size: size(value.length),
                Version: number(pair.version),
                "Create revision": pair.create_revision,
                "Mod revision": pair.mod_revision,
            }),
            contentView("Value", value),
            h("div", { class: "buttons" }, editButton(key, pair), deleteButton(pair)),
            history,
        ]
    })
    return [h("h2", { class: "mono" }, escapeBytes(key)), content]
}
