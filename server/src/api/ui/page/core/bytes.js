// Byte strings: keys and values as `atob` returns them, with one character per byte. They compare like the keys of the store.

const PRINTABLE_ASCII = /^[\x20-\x7e]*$/
/** Control characters, and characters that change the direction of the following text. */
const INVISIBLE = /[\p{Cc}\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]/gu
const UNESCAPED = new Map(Object.entries({ "\\\\": "\\", "\\r": "\r", "\\n": "\n", "\\t": "\t" }))

export const ESCAPES_HINT = "\\xff for a byte, \\r for a carriage return and \\\\ for a backslash"

/**
 * Decodes UTF-8. Returns undefined if the bytes are not valid UTF-8.
 * @param {string} bytes
 */
export function decode(bytes) {
    if (PRINTABLE_ASCII.test(bytes)) return bytes
    try {
        const array = Uint8Array.from(bytes, byte => byte.charCodeAt(0))
        return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(array)
    } catch {
        return undefined
    }
}

/**
 * Encodes text as UTF-8.
 * @param {string} text
 */
export function encode(text) {
    if (PRINTABLE_ASCII.test(text)) return text
    return Array.from(new TextEncoder().encode(text), byte => String.fromCharCode(byte)).join("")
}

/** Escapes invisible characters, so that text fits on one line and cannot disguise itself. */
export const escapeText = (text = "") => text.replace(INVISIBLE, character => `\\u{${character.charCodeAt(0).toString(16)}}`)

/**
 * Formats bytes as one line of text.
 * @param {string} bytes
 */
export function escapeBytes(bytes) {
    const text = decode(bytes)
    return text === undefined ? bytes.replace(/[^\x20-\x7e]|\\/g, escapeByte) : escapeText(text)
}

/**
 * Returns a value as text, unless it is binary or has control characters that a text area would hide or change.
 * @param {string} bytes
 */
export function plainText(bytes) {
    const text = decode(bytes)
    return text === undefined || /(?![\t\n])\p{Cc}/u.test(text) ? undefined : text
}

/**
 * Formats any value as text that `unescapeValue` turns into the same bytes. Keeps tabs and line feeds.
 * @param {string} bytes
 */
export function escapeValue(bytes) {
    const escaped = decode(bytes)?.replace(/(?![\t\n])[\p{Cc}\\]/gu, character => [...encode(character)].map(escapeByte).join(""))
    return escaped ?? bytes.replace(/[^\t\n\x20-\x7e]|\\/g, escapeByte)
}

/**
 * Reverses `escapeValue`. Throws at an unknown escape.
 * @param {string} text
 */
export const unescapeValue = text =>
    encode(text).replace(/\\(?:x([0-9a-fA-F]{2})|.?)/g, (escape, digits) => {
        const byte = digits ? String.fromCharCode(parseInt(digits, 16)) : UNESCAPED.get(escape)
        if (byte === undefined) throw new Error(`${escapeBytes(escape)} is not a valid escape: use ${ESCAPES_HINT}`)
        return byte
    })

/** @param {string} byte */
const escapeByte = byte => (byte === "\\" ? "\\\\" : byte === "\r" ? "\\r" : `\\x${hexOf(byte)}`)

/** @param {string} byte */
const hexOf = byte => byte.charCodeAt(0).toString(16).padStart(2, "0")

/**
 * Returns the exclusive end of the range of keys that start with `prefix`. An end of "\0" means no upper bound.
 * @param {string} prefix
 */
export function prefixEnd(prefix) {
    for (let length = prefix.length; length > 0; length--) {
        const last = prefix.charCodeAt(length - 1)
        if (last < 0xff) return prefix.slice(0, length - 1) + String.fromCharCode(last + 1)
    }
    return "\0"
}

/** @param {string} bytes */
export const percentEncode = bytes => bytes.replace(/[^\w\-.~/]/g, byte => `%${hexOf(byte).toUpperCase()}`)

/** @param {string} path */
export const percentDecode = path => path.replace(/%([0-9a-f]{2})/gi, (_, digits) => String.fromCharCode(parseInt(digits, 16)))
