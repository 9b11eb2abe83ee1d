// Buttons that change the cluster, their confirmation dialog, and the notice that reports the outcome. A button exists only if the
// user may use it, and one click runs its action once.

import { toApiError, user } from "./api.js"
import { h, render } from "./dom.js"
import { capitalize, exactDuration, parseDuration } from "./format.js"
import { mayChange } from "./permissions.js"
import { isRefreshing, redraw, refresh } from "./poll.js"

/** @import { Child } from "./dom.js" */

/**
 * @typedef {Record<string, string>} Values The values of a dialog's fields.
 * @typedef {(values: Values) => Promise<string>} Run Performs the action, and returns a description of the outcome.
 * @typedef {{ changes: pb.PermissionTarget[] }} Targets Everything that the user must be allowed to change.
 */

/**
 * @typedef {object} Field A text input, or a number input if it has `min`.
 * @property {string} name
 * @property {string} label
 * @property {string | number} [value]
 * @property {string} [placeholder]
 * @property {number} [min]
 * @property {boolean} [required]
 * @property {boolean} [isDuration] The user types a duration with a unit, and the value is in milliseconds.
 */

/**
 * @typedef {object} Dialog
 * @property {string} title
 * @property {Child} text
 * @property {Field[]} [fields]
 * @property {string} [submit]
 * @property {boolean} [danger]
 * @property {(values: Values) => Promise<string | undefined>} [warn] Names a loss that needs a second confirmation.
 * @property {Run} run
 */

const NOTICE_MS = 6000
/** The return value of a dialog that is closed, but keeps its input. */
const SUSPENDED = "suspended"

/** @type {{ text: string, isError: boolean, until: number } | undefined} */
let notice
let isRunning = false

/** @param {unknown} failure */
function describe(failure) {
    const { reason, message } = toApiError(failure)
    if (reason === "PERMISSION_DENIED" && user.name) return `Permission denied: the roles of ${user.name} do not allow this action.`
    const isUnknown = reason === "OUTCOME_UNKNOWN" || reason === "UNREACHABLE"
    return `${capitalize(message)}.${isUnknown ? " The action may have taken effect." : ""}`
}

/**
 * @param {string} text
 * @param {boolean} isError An error stays visible until it is dismissed.
 */
function notify(text, isError) {
    notice = { text, isError, until: isError ? Infinity : Date.now() + NOTICE_MS }
    refresh()
}

/** The outcome of the last action. */
export function noticeView() {
    const dismiss = () => {
        notice = undefined
        redraw()
    }
    return h(
        "div",
        { class: "notices", role: "status" },
        notice &&
            Date.now() < notice.until &&
            h(
                "div",
                { class: notice.isError ? "notice bad" : "notice" },
                h("span", null, notice.text),
                h("button", { class: "link", onclick: dismiss, "aria-label": "Dismiss" }, "×"),
            ),
    )
}

/** Until an action has finished and the page shows its effect, the buttons are those of the old state. */
const isBusy = () => isRunning || isRefreshing()

/**
 * The second click of a double click can land on any button that the first one has moved there.
 * @param {MouseEvent} event
 */
const isRepeated = event => event.detail > 1

/**
 * @param {string} label
 * @param {Targets & { danger?: boolean }} options
 * @param {() => unknown} act
 */
function button(label, { changes, danger }, act) {
    const onclick = (/** @type {MouseEvent} */ event) => void (isBusy() || isRepeated(event) || act())
    // `disabled` would lose the focus.
    const attributes = { key: label, class: danger && "danger", "aria-disabled": isBusy() && "true", onclick }
    return mayChange(changes) && h("button", attributes, label)
}

/**
 * A button for an action that destroys nothing, and therefore needs no confirmation.
 * @param {string} label
 * @param {Targets & { run: Run }} action
 */
export const actionButton = (label, action) =>
    button(label, action, async () => {
        isRunning = true
        redraw()
        await action.run({}).then(
            outcome => notify(outcome, false),
            error => notify(describe(error), true),
        )
        isRunning = false
    })

/**
 * A button that opens a confirmation dialog.
 * @param {string} label
 * @param {Targets & Dialog} dialog
 */
export const dialogButton = (label, dialog) => button(`${label}…`, dialog, () => openDialog({ submit: label, ...dialog }))

/**
 * Asks for confirmation and runs the action. If the action fails, the dialog stays open and shows the error.
 * @param {Dialog} options
 */
export function openDialog({ title, text, fields = [], submit, danger, warn, run }) {
    const dialog = document.createElement("dialog")
    /** @type {string | undefined} The warning that the user has seen for the present input. */
    let warning
    /** @param {SubmitEvent} event */
    async function onsubmit(event) {
        const typed = formValues(event)
        draw({ isPending: true })
        try {
            const values = Object.fromEntries(fields.map(field => [field.name, parse(field, typed[field.name])]))
            if (!warning && (warning = await warn?.(values))) {
                draw({})
                // A held Enter key must not confirm the warning.
                return dialog.querySelector("button")?.focus()
            }
            if (!dialog.open) return draw({})
            notify(await run(values), false)
            dialog.close()
            dialog.remove()
        } catch (error) {
            draw({ failure: describe(error) })
            if (!dialog.isConnected) notify(describe(error), true)
        }
    }
    function oninput() {
        warning = undefined
        draw({})
    }
    /** @param {{ isPending?: boolean, failure?: string }} state */
    function draw({ isPending, failure }) {
        const onclick = (/** @type {MouseEvent} */ event) => void (isRepeated(event) && event.preventDefault())
        const confirm = { class: danger || warning ? "primary danger" : "primary", disabled: isPending, onclick }
        const buttons = [
            h("button", { type: "button", onclick: () => dialog.close() }, "Close"),
            h("button", confirm, warning ? `${submit} anyway` : submit),
        ]
        const inputs = fields.map(field => input(field, isPending))
        const content = [h("h2", { id: "dialog-title" }, title), h("p", null, text), inputs]
        const error = h("p", { class: "bad", role: "alert" }, failure ?? warning)
        render(dialog, h("form", { onsubmit, oninput }, content, error, h("div", { class: "buttons" }, buttons)))
    }
    dialog.setAttribute("aria-labelledby", "dialog-title")
    dialog.onclose = () => dialog.returnValue === SUSPENDED || dialog.remove()
    document.body.append(dialog)
    draw({})
    dialog.showModal()
}

/** Hides the open dialog, but keeps its input. */
export const suspendDialog = () => document.querySelector("dialog")?.close(SUSPENDED)

export function resumeDialog() {
    const dialog = document.querySelector("dialog")
    if (dialog?.returnValue !== SUSPENDED) return
    dialog.returnValue = ""
    dialog.showModal()
}

/**
 * @param {Field} field
 * @param {boolean | undefined} readonly
 */
function input({ label, isDuration, value, ...field }, readonly) {
    const shown = isDuration && value !== undefined ? exactDuration(value) : value
    const type = field.min === undefined ? "text" : "number"
    return h("label", null, label, h("input", { ...field, value: shown, type, readonly, autocomplete: "off" }))
}

/** @param {Field} field */
function parse({ label, isDuration }, text = "") {
    if (!isDuration) return text
    const milliseconds = text.trim() && parseDuration(text)
    if (milliseconds === undefined)
        throw new Error(`${label} "${text}" must be a duration with a unit, such as 14 d, 12 h, 30 min or 5 s`)
    return String(milliseconds)
}

/**
 * Handles a submit event: returns the values of the form's fields, and keeps the browser from navigating.
 * @param {SubmitEvent} event
 * @returns {Record<string, string>}
 */
export function formValues(event) {
    event.preventDefault()
    const data = new FormData(/** @type {HTMLFormElement} */ (event.target))
    return Object.fromEntries([...data].map(([name, value]) => [name, String(value)]))
}
