// Asks who the caller is, while users are on.

import { signIn } from "./api.js"
import { h } from "./dom.js"
import { changed } from "./reads.js"

let refusal
let isBusy = false

export function signInForm(onDone) {
    const submit = async event => {
        event.preventDefault()
        const { name, password } = event.target.elements
        isBusy = true
        refusal = undefined
        changed()
        try {
            await signIn(name.value, password.value)
            onDone()
        } catch (error) {
            refusal = error.message
        }
        isBusy = false
        changed()
    }
    return h(
        "form",
        { class: "sign-in", onsubmit: submit },
        h("h1", null, "Sign in"),
        h("p", null, "This cluster asks for users."),
        h("label", { for: "name" }, "Name"),
        h("input", {
            id: "name",
            name: "name",
            autocomplete: "username",
            required: true,
            autofocus: true,
            spellcheck: "false",
            autocapitalize: "none",
        }),
        h("label", { for: "password" }, "Password"),
        h("input", { id: "password", name: "password", type: "password", autocomplete: "current-password" }),
        h("p", { class: "bad", role: "alert" }, refusal),
        h("button", { class: "main", disabled: isBusy }, isBusy ? "Signing in…" : "Sign in"),
    )
}
