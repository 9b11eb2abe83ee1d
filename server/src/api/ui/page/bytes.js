// Keys and values are bytes. Here they are strings with one character for each, as `atob` makes them: these compare like the
// keys of the store.

const PLAIN = /^[\x20-\x7e]*$/
// Control characters, and those that would change the direction of what follows.
const HIDDEN = /[\x00-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]/g

/** The text that bytes are, or nothing if they are none. */
export function decode(bytes) {
    if (PLAIN.test(bytes)) return bytes
    try {
        const array = Uint8Array.from(bytes, byte => byte.charCodeAt(0))
        return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(array)
    } catch {
        return undefined
    }
}

export function encode(text) {
    if (PLAIN.test(text)) return text
    return Array.from(new TextEncoder().encode(text), byte => String.fromCharCode(byte)).join("")
}

/** Bytes for people, in one line: what cannot be seen is escaped. */
export function label(bytes) {
    if (PLAIN.test(bytes)) return bytes
    const text = decode(bytes)
    if (text === undefined) return bytes.replace(/[^\x20-\x7e]/g, byte => `\\x${hexOf(byte)}`)
    return text.replace(HIDDEN, character => `\\u{${character.charCodeAt(0).toString(16)}}`)
}

const hexOf = byte => byte.charCodeAt(0).toString(16).padStart(2, "0")

/** The first key behind all that begin with `prefix`. */
export function prefixEnd(prefix) {
    for (let length = prefix.length; length > 0; length--) {
        const last = prefix.charCodeAt(length - 1)
        if (last < 0xff) return prefix.slice(0, length - 1) + String.fromCharCode(last + 1)
    }
    return "\0"
}

/** Bytes as a part of an address. */
export const toPath = bytes => bytes.replace(/[^\w\-.~/]/g, byte => `%${hexOf(byte).toUpperCase()}`)

export const fromPath = path => path.replace(/%([0-9a-f]{2})/gi, (_, digits) => String.fromCharCode(parseInt(digits, 16)))

/** A range of keys for people. An `end` of "\0" is behind all keys, an empty one means the key alone. */
export function rangeText(key, end) {
    if (end === "") return label(key)
    if (end === "\0") return key === "\0" || key === "" ? "all keys" : `${label(key)} and all keys behind it`
    if (end === prefixEnd(key)) return `${label(key)}*`
    return `${label(key)} to ${label(end)}`
}
