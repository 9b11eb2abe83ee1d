// The editor of a key's value, and the other writes of the key browser.

import { dialogButton, openDialog } from "../core/actions.js"
import { call, toApiError } from "../core/api.js"
import { encode, escapeBytes, ESCAPES_HINT, escapeValue, plainText, unescapeValue } from "../core/bytes.js"
import { h } from "../core/dom.js"
import { drafts } from "../core/drafts.js"
import { capitalize, size } from "../core/format.js"
import { mayChange } from "../core/permissions.js"
import { redraw } from "../core/poll.js"

/** @import { Draft } from "../core/drafts.js" */

/** @param {string} key */
const keyName = key => h("span", { class: "mono" }, escapeBytes(key))

/**
 * Applies an operation unless the key has changed since `pair` was read.
 * @param {pb.etcd.KeyValue} pair
 * @param {pb.etcd.RequestOp} operation
 */
async function ifUnchanged({ key, mod_revision = "0" }, operation) {
    const { succeeded } = await call("/v3/kv/txn", { compare: [{ target: "MOD", key, mod_revision }], success: [operation] })
    if (!succeeded) throw new Error("the key has changed in the meantime, so nothing was written")
}

/** @param {pb.etcd.KeyValue} pair */
export const deleteButton = pair =>
    dialogButton("Delete", {
        changes: [{ key: pair.key }],
        title: "Delete this key?",
        text: keyName(atob(pair.key ?? "")),
        danger: true,
        async run() {
            await ifUnchanged(pair, { request_delete_range: { key: pair.key } })
            return "Deleted the key."
        },
    })

/**
 * Returns a value as the editor shows it. A value that is not plain text always has escapes.
 * @param {string} value
 * @param {boolean} wantsEscapes
 */
function toText(value, wantsEscapes) {
    const text = wantsEscapes ? undefined : plainText(value)
    return { text: text ?? escapeValue(value), isEscaped: text === undefined }
}

/**
 * @param {Draft} draft
 * @returns {{ value?: string, error?: string }}
 */
function toValue({ text, isEscaped }) {
    try {
        return { value: isEscaped ? unescapeValue(text) : encode(text) }
    } catch (error) {
        return { error: `${capitalize(toApiError(error).message)}.` }
    }
}

/**
 * @param {string} key
 * @param {pb.etcd.KeyValue | undefined} pair
 */
export function editButton(key, pair) {
    const onclick = () => {
        drafts.set(key, { ...toText(atob(pair?.value ?? ""), false), revision: pair?.mod_revision })
        redraw()
    }
    return mayChange([{ key: btoa(key) }]) && h("button", { onclick }, pair ? "Edit" : "Create…")
}

/** @type {(pair: pb.etcd.KeyValue | undefined, draft: Draft) => string | false} */
const conflictOf = (pair, { revision }) =>
    pair?.mod_revision !== revision && `Another client has ${pair ? "written" : "deleted"} the key since you began to edit it.`

/**
 * @param {string} key
 * @param {pb.etcd.KeyValue | undefined} pair The key as it is now.
 * @param {Draft} draft
 */
function confirmWrite(key, pair, draft) {
    const { value } = toValue(draft)
    if (value === undefined) return
    const conflict = conflictOf(pair, draft)
    openDialog({
        title: pair ? "Overwrite this key?" : "Create this key?",
        text: [keyName(key), ` gets a value of ${size(value.length)}. `, h("strong", { class: "bad" }, conflict)],
        submit: "Write",
        danger: !!conflict,
        async run() {
            const request_put = { key: btoa(key), value: btoa(value), ignore_lease: !!pair }
            await ifUnchanged(pair ?? { key: btoa(key) }, { request_put })
            drafts.delete(key)
            return "Wrote the key."
        },
    })
}

/**
 * @param {string} key
 * @param {pb.etcd.KeyValue | undefined} pair
 * @param {Draft} draft
 */
export function editor(key, pair, draft) {
    /** @param {Partial<Draft>} changes */
    function update(changes) {
        Object.assign(draft, changes)
        redraw()
    }
    async function discard() {
        drafts.delete(key)
        redraw()
        return "Discarded the draft."
    }
    const question = { title: "Discard this draft?", text: keyName(key), submit: "Discard", danger: true, run: discard }
    const close = () => (draft.isChanged ? openDialog(question) : void discard())
    /** @param {SubmitEvent} event */
    function onsubmit(event) {
        event.preventDefault()
        confirmWrite(key, pair, draft)
    }
    const oninput = (/** @type {{ target: HTMLTextAreaElement }} */ { target }) => update({ text: target.value, isChanged: true })
    function toggleEscapes() {
        const { value } = toValue(draft)
        update(value === undefined ? {} : toText(value, !draft.isEscaped))
    }
    const { value, error } = draft.isEscaped ? toValue(draft) : {}
    const needsEscapes = draft.isEscaped && (value === undefined || plainText(value) === undefined)
    const escapes = h("input", { type: "checkbox", checked: draft.isEscaped, disabled: needsEscapes, onchange: toggleEscapes })
    return h(
        "form",
        { class: "card editor", key: `editor ${key}`, onsubmit },
        h("label", null, "Value", h("textarea", { rows: 16, spellcheck: "false", value: draft.text, oninput })),
        h("label", { class: "option" }, escapes, `Use escapes: ${ESCAPES_HINT}`),
        h("p", { class: "bad", role: "alert" }, error ?? conflictOf(pair, draft)),
        h(
            "div",
            { class: "buttons" },
            h("button", { type: "button", onclick: close }, "Close"),
            h("button", { class: "primary", disabled: !!error }, "Write…"),
        ),
    )
}
