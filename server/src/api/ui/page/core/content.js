// Display of a job's payload or a key's value.

import { ESCAPES_HINT, escapeValue, plainText } from "./bytes.js"
import { h } from "./dom.js"
import { size } from "./format.js"
import { redraw } from "./poll.js"
import { muted } from "./widgets.js"

/** Longer content is truncated until the user asks for all of it. */
const PREVIEW_LENGTH = 20_000
const JSON_TOKEN = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g

/** URL of the page whose content is shown in full. */
let expandedUrl = ""

/**
 * Indents JSON, and returns other text unchanged. Works on tokens, because parsing would round 64-bit integers.
 * @param {string} text
 */
export function indentJson(text) {
    if (text.length > PREVIEW_LENGTH || text.includes("\n") || !isJson(text)) return text
    let depth = 0
    const newline = () => `\n${"  ".repeat(Math.min(depth, 20))}`
    const tokens = (text.match(JSON_TOKEN) ?? []).map(token => {
        const [opens, closes] = [token === "{" || token === "[", token === "}" || token === "]"]
        depth += Number(opens) - Number(closes)
        if (opens || token === ",") return token + newline()
        return closes ? newline() + token : token === ":" ? ": " : token
    })
    return tokens.join("")
}

/** @param {string} text */
function isJson(text) {
    try {
        JSON.parse(text)
        return true
    } catch {
        return false
    }
}

/**
 * @param {string} label
 * @param {string} bytes
 * @param {(text: string) => string} [format]
 */
export function contentView(label, bytes, format = text => text) {
    const text = plainText(bytes)
    const shown = text === undefined ? escapeValue(bytes) : format(text)
    const isTruncated = shown.length > PREVIEW_LENGTH && expandedUrl !== location.hash
    const expand = () => {
        expandedUrl = location.hash
        redraw()
    }
    return [
        text === undefined && h("p", { class: "muted" }, `Shown with escapes: ${ESCAPES_HINT}.`),
        h("pre", { tabindex: 0, "aria-label": label }, isTruncated ? shown.slice(0, PREVIEW_LENGTH) : shown || muted("(empty)")),
        isTruncated && h("button", { class: "more", onclick: expand }, `Show all ${size(bytes.length)}`),
    ]
}
