// Signing in and out. The form replaces every page while the server rejects the user's token.

import { formValues, openDialog, resumeDialog, suspendDialog } from "../core/actions.js"
import { authEvents, call, signIn, signOut, toApiError, user } from "../core/api.js"
import { escapeBytes } from "../core/bytes.js"
import { h } from "../core/dom.js"
import { drafts, unsavedKeys } from "../core/drafts.js"
import { poll, redraw, reset } from "../core/poll.js"
import { callout } from "../core/widgets.js"
import { problemCallouts } from "./problems.js"

/** The key in `sessionStorage` that marks a sign-out which has left its token valid. */
const NOT_REVOKED = "not revoked"
/** The key in `sessionStorage` of a random ID that changes whenever a user leaves the tab. */
const VISIT = "visit"

const visit = sessionStorage.getItem(VISIT) ?? crypto.getRandomValues(new BigUint64Array(1)).join()
sessionStorage.setItem(VISIT, visit)

/**
 * Marks the current history entry as this user's, and drops its URL if it was an earlier user's.
 * A page can neither delete entries nor edit any but the current one.
 */
function claimHistoryEntry() {
    const isForeign = history.state !== null && history.state !== visit
    history.replaceState(visit, "", isForeign ? location.pathname : location.href)
}

claimHistoryEntry()
addEventListener("popstate", claimHistoryEntry)
// The back/forward cache can restore an earlier user's page with all its data.
addEventListener("pageshow", ({ persisted }) => persisted && sessionStorage.getItem(VISIT) !== visit && reload())

/** @type {{ isLeaving?: boolean, isBusy?: boolean, failure?: string } | undefined} Absent while the pages are shown. */
let state

authEvents.addEventListener("unauthenticated", () => {
    if (state) return
    state = {}
    suspendDialog()
    reset()
})

/** Returns to the page, with its drafts and its dialog. */
function resume() {
    state = undefined
    sessionStorage.removeItem(NOT_REVOKED)
    resumeDialog()
    reset()
}

/** Drops the page's data and its URL. Only a reload is certain to reach the state of every view. */
function reload() {
    drafts.clear()
    document.body.replaceChildren()
    history.replaceState(null, "", location.pathname)
    location.reload()
}

/** Drops all that a user has left in this tab. */
function startOver() {
    sessionStorage.removeItem(VISIT)
    reload()
}

async function leave() {
    state = { isLeaving: true }
    drafts.clear()
    reset()
    if (!(await signOut())) sessionStorage.setItem(NOT_REVOKED, "true")
    startOver()
    return "Signed out."
}

export function signOutButton() {
    const onclick = () => {
        const keys = unsavedKeys().map(escapeBytes).join(", ")
        if (!keys) return void leave()
        openDialog({ title: "Sign out?", text: `Your drafts are discarded: ${keys}`, submit: "Sign out", danger: true, run: leave })
    }
    return h("button", { class: "link", onclick }, "Sign out")
}

/** @param {SubmitEvent} event */
async function onsubmit(event) {
    const { name = "", password = "" } = formValues(event)
    const previous = user.name
    state = { isBusy: true }
    redraw()
    try {
        await signIn(name, password)
        if (previous && previous !== name) startOver()
        else resume()
    } catch (error) {
        state = { failure: toApiError(error).message }
        redraw()
    }
}

/** Returns what replaces the pages, or undefined if the user needs no sign-in. */
export function signInPage() {
    if (!state) return undefined
    document.title = "Sign in · Baton"
    if (state.isLeaving) return h("p", { class: "loading" }, "Signing out…")
    const { isBusy, failure } = state
    // Authentication may be disabled again, for example because the cluster was reset.
    const status = poll("auth status", () => call("/v3/auth/status", {}), { seconds: 5 }).value
    if (status && !status.enabled) {
        sessionStorage.clear()
        sessionStorage.setItem(VISIT, visit)
        resume()
    }
    const name = {
        name: "name",
        value: user.name,
        autocomplete: "username",
        required: true,
        autofocus: true,
        spellcheck: "false",
        autocapitalize: "none",
    }
    const { value, error } = poll("quorum", () => call("/v1/quorum", {}, { local: true }), { maxSeconds: 3 })
    const outage = (!error && value?.problems) || []
    return h(
        "form",
        { class: "card sign-in", onsubmit },
        h("h1", null, h("img", { src: "icon.svg", alt: "", width: 22, height: 22 }), "Sign in to Baton"),
        h("div", { class: "quorum", role: "status" }, problemCallouts(outage), reason()),
        h("label", null, "User name", h("input", name)),
        h("label", null, "Password", h("input", { name: "password", type: "password", autocomplete: "current-password" })),
        h("p", { class: "bad", role: "alert" }, failure),
        h("button", { class: "primary", disabled: isBusy }, isBusy ? "Signing in…" : "Sign in"),
    )
}

function reason() {
    if (user.name) return callout("info", "Your sign-in has expired or was revoked. Sign in again to continue where you left off.")
    const text = "You are signed out, but the cluster could not revoke your token. It stays valid until it expires."
    return sessionStorage.getItem(NOT_REVOKED) && callout("warn", text)
}
