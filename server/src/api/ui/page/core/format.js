// Formatting of numbers, durations, times and sizes. The gateway sends 64-bit integers as strings and omits zeros.

/** @typedef {string | number | undefined} Integer */

const NUMBER = new Intl.NumberFormat("en")
const DATE_TIME = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "long" })
const TIME = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" })
/** Milliseconds by unit, longest first. */
const UNITS = { d: 86_400_000, h: 3_600_000, min: 60_000, s: 1000, ms: 1 }
const DURATION_TERM = /(\d+(?:\.\d+)?)(?:(d)(?:ays?)?|(h)(?:ours?)?|(ms)|(m)(?:in(?:utes?)?)?|(s)(?:ec(?:onds?)?)?)/gy

/** @param {Integer} value */
export const int = value => Number(value ?? 0)

/** @param {Integer} value */
export const number = value => NUMBER.format(int(value))

/**
 * "1 lock", "2 locks".
 * @param {Integer} value
 * @param {string} singular
 */
export const count = (value, singular, plural = `${singular}s`) => `${number(value)} ${int(value) === 1 ? singular : plural}`

/** @param {Integer} bytes */
export function size(bytes) {
    const units = ["B", "KiB", "MiB", "GiB", "TiB"]
    const unit = Math.min(Math.floor(Math.log2(Math.max(1, int(bytes))) / 10), units.length - 1)
    const value = int(bytes) / 1024 ** unit
    return `${value.toFixed(value < 10 && unit > 0 ? 1 : 0)}\u00a0${units[unit]}`
}

/**
 * "45 s", "12 min", "3 h", "2 days".
 * @param {Integer} milliseconds
 */
export function duration(milliseconds) {
    const seconds = Math.max(0, int(milliseconds)) / 1000
    if (seconds > 0 && seconds < 1) return "<1\u00a0s"
    if (seconds < 120) return `${Math.round(seconds)}\u00a0s`
    if (seconds < 2 * 3600) return `${Math.round(seconds / 60)}\u00a0min`
    if (seconds < 2 * 86400) return `${Math.round(seconds / 3600)}\u00a0h`
    return `${number(Math.round(seconds / 86400))}\u00a0days`
}

/**
 * Formats a configured duration without rounding it.
 * @param {Integer} milliseconds
 */
export function exactDuration(milliseconds) {
    const units = Object.entries(UNITS)
    const [unit, length] = units.find(([, length]) => int(milliseconds) >= length && int(milliseconds) % length === 0) ?? ["ms", 1]
    return `${number(int(milliseconds) / length)}\u00a0${unit}`
}

/**
 * Parses the result of `exactDuration`, or a duration such as "1h30m", into milliseconds. Only 0 needs no unit.
 * @param {string} text
 */
export function parseDuration(text) {
    const compact = text.toLowerCase().replace(/(?<=\d),(?=\d{3}\D)|(?<!\d)\s+|\s+(?![\d\s])/g, "")
    if (compact === "0") return 0
    const terms = [...compact.matchAll(DURATION_TERM)]
    if (terms.length === 0 || terms.map(([term]) => term).join("") !== compact) return undefined
    const lengths = terms.map(([, value, ...units]) => {
        const unit = /** @type {keyof typeof UNITS | "m"} */ (units.find(Boolean))
        return int(value) * UNITS[unit === "m" ? "min" : unit]
    })
    const total = Math.round(lengths.reduce((sum, length) => sum + length))
    return Number.isSafeInteger(total) ? total : undefined
}

/** @param {number} unixMs */
export const dateTime = unixMs => (Number.isNaN(new Date(unixMs).getTime()) ? "" : DATE_TIME.format(unixMs))

/** @param {number} unixMs */
export const clockTime = unixMs => TIME.format(unixMs)

/** @param {string} text */
export const capitalize = text => text.charAt(0).toUpperCase() + text.slice(1)

/**
 * @param {string} text
 * @param {number} length
 */
export const truncate = (text, length) => (text.length > length ? `${text.slice(0, length - 1)}…` : text)

/** Formats the ID of a lease or a member as `batonctl` does. */
export const hex = (id = "0") => BigInt(id).toString(16)

/**
 * Parses the result of `hex`. Returns undefined for any other text.
 * @param {string} text
 */
export function fromHex(text) {
    const [, sign, digits] = /^(-?)([0-9a-f]{1,16})$/.exec(text) ?? []
    return digits && `${sign}${BigInt(`0x${digits}`)}`
}
