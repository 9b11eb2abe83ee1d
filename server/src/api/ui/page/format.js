// Numbers, times and sizes for people.

const NUMBER = new Intl.NumberFormat("en")

const UNITS = [
    ["s", 1],
    ["min", 60],
    ["h", 3600],
    ["days", 86400],
]

export const number = value => NUMBER.format(value)

/** "1 lock", "2 locks". */
export const count = (value, one, many = `${one}s`) => `${number(value)} ${value === 1 ? one : many}`

export function size(bytes) {
    const units = ["B", "KiB", "MiB", "GiB", "TiB"]
    let unit = 0
    while (bytes >= 1024 && unit < units.length - 1) {
        bytes /= 1024
        unit += 1
    }
    return `${bytes.toFixed(bytes < 10 && unit > 0 ? 1 : 0)} ${units[unit]}`
}

/** "45 s", "12 min", "3 h", "2 days", in one piece. */
export function duration(seconds) {
    const [unit, length] = UNITS.find(([, length]) => seconds < 120 * length) ?? UNITS.at(-1)
    return `${number(Math.max(0, Math.round(seconds / length)))}\u00a0${unit}`
}

/** Of a lease, as in the keys of its session. */
export const hex = id => BigInt(id).toString(16)

export const fromHex = text => (text.startsWith("-") ? `-${BigInt(`0x${text.slice(1)}`)}` : `${BigInt(`0x${text}`)}`)
