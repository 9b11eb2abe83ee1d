// What is read because the page shows it. Whoever draws something asks for it here each time, and gets what is known by now.

const kept = new Map()
let draw = () => {}
let timer
let drawn = 0

/** At least as long as this between two drawings, in milliseconds. */
const PAUSE = 100
/** What failed is tried again after this time, in milliseconds. */
const RETRY = 3000

/** Has `handler` draw the page, now and after each change. */
export function start(handler) {
    draw = () => {
        timer = undefined
        // Nobody sees it, so nothing is asked for either.
        if (document.hidden) return
        for (const read of kept.values()) read.isUsed = false
        handler()
        for (const [name, read] of kept) if (!read.isUsed) kept.delete(name)
        drawn = performance.now()
    }
    // What has to do with time is drawn anew each second.
    setInterval(changed, 1000)
    document.addEventListener("visibilitychange", changed)
    draw()
}

/** Something was learnt: the page is drawn soon. */
export function changed() {
    timer ??= setTimeout(() => draw(), Math.max(0, drawn + PAUSE - performance.now()))
}

/**
 * What `get` promises, read once for each `version`: `{ value, error }`, both missing while it is read for the first time.
 * Until there is an answer of a new version, the last one is given. The version may be a function of what is known.
 */
export function read(name, version, get) {
    const entry = kept.get(name) ?? { version: {} }
    kept.set(name, entry)
    entry.isUsed = true
    if (typeof version === "function") version = version(entry)
    const isOld = entry.version !== version || Date.now() > entry.retryAt
    if (isOld && !entry.isBusy) {
        entry.isBusy = true
        get()
            .then(
                value => Object.assign(entry, { value, error: undefined, retryAt: undefined }),
                error => Object.assign(entry, { error, retryAt: Date.now() + RETRY }),
            )
            .finally(() => {
                entry.isBusy = false
                changed()
            })
        entry.version = version
    }
    return entry
}

/** Nothing that is known counts any more. */
export function forget() {
    kept.clear()
    changed()
}

/** A version that is new every so many seconds, for what nobody tells of. */
export const every = seconds => Math.floor(Date.now() / 1000 / seconds)
