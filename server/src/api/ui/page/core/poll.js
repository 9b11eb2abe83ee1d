// The render loop and its data. A view requests its data on every render and receives the latest result. Data that no view
// requests any more is dropped and no longer polled.

import { call, toApiError } from "./api.js"

/** @import { ApiError, Path } from "./api.js" */

/**
 * @template T
 * @typedef {object} Result Both fields are absent until the first response.
 * @property {T} [value] The latest response. It survives transient errors, so that a page stays readable during an outage.
 * @property {ApiError} [error]
 */

/**
 * @typedef {object} Options
 * @property {number} [seconds] Polling interval.
 * @property {number} [maxSeconds] Limit up to which slow responses lengthen the interval.
 * @property {string} [version] A change triggers a fetch at once. The old value stays visible in the meantime.
 * @property {boolean} [optional] Whether a failure leaves the page as a whole up to date.
 */

/**
 * @template T
 * @typedef {(progress: (partial?: T) => boolean) => Promise<T>} Fetch A long fetch passes `progress` what to show until the first
 *     result, and gives up when it returns false.
 */

/**
 * @typedef {object} State
 * @property {number} dueAt
 * @property {number} [updatedAt]
 * @property {number} [startedAt]
 * @property {boolean} [isUsed]
 * @property {boolean} [isOutdated] Whether the result may predate the last `refresh`.
 */

/** @typedef {Result<unknown> & Options & State} Entry */

const INTERVAL_SECONDS = 2
const INTERVAL_MAX_SECONDS = 15
const RETRY_MS = 2000
const TICK_MS = 500
const MIN_RENDER_GAP_MS = 30
/** The pause after a fetch is at least this multiple of its duration, so that expensive pages cannot overload a member. */
const BACKOFF_FACTOR = 4
/** A fetch that takes longer makes the page stale. */
const SLOW_MS = 5000

/** @type {Map<string, Entry>} */
const entries = new Map()
let renderPage = () => {}
/** @type {number | undefined} */
let timer
let renderedAt = 0
let refreshedAt = 0

/**
 * Starts the render loop.
 * @param {() => void} render
 */
export function start(render) {
    renderPage = render
    setInterval(redraw, TICK_MS)
    document.addEventListener("visibilitychange", redraw)
    redraw()
}

/** Schedules a render. */
export function redraw() {
    timer ??= setTimeout(renderNow, renderedAt + MIN_RENDER_GAP_MS - performance.now())
}

function renderNow() {
    timer = undefined
    // Only rendering triggers fetches, so a hidden tab sends no requests.
    if (document.hidden) return
    for (const entry of entries.values()) entry.isUsed = false
    renderPage()
    for (const [name, entry] of entries) if (!entry.isUsed) entries.delete(name)
    renderedAt = performance.now()
}

/**
 * Returns the latest result of `fetch`, and calls it again if it is due.
 * @template T
 * @param {string} name Identifies the data.
 * @param {Fetch<T>} fetch
 * @param {Options} [options]
 * @returns {Result<T>}
 */
export function poll(name, fetch, { seconds = INTERVAL_SECONDS, maxSeconds = INTERVAL_MAX_SECONDS, version, optional } = {}) {
    const entry = entries.get(name) ?? { dueAt: 0 }
    entries.set(name, entry)
    if (entry.version !== version) entry.dueAt = 0
    Object.assign(entry, { isUsed: true, version, optional })
    /** @param {T} [partial] */
    function progress(partial) {
        if (!entry.updatedAt) entry.value = partial
        return entries.get(name) === entry
    }
    if (!entry.startedAt && Date.now() >= entry.dueAt) void load(entry, () => fetch(progress), 1000 * seconds, 1000 * maxSeconds)
    return /** @type {Result<T>} */ (entry)
}

/**
 * @param {Entry} entry
 * @param {() => Promise<unknown>} fetch
 * @param {number} intervalMs
 * @param {number} maxIntervalMs
 */
async function load(entry, fetch, intervalMs, maxIntervalMs) {
    const startedAt = Date.now()
    Object.assign(entry, { startedAt, dueAt: Infinity })
    let pause = RETRY_MS
    try {
        Object.assign(entry, { value: await fetch(), error: undefined, updatedAt: Date.now() })
        pause = Math.max(intervalMs, Math.min(BACKOFF_FACTOR * (Date.now() - startedAt), maxIntervalMs))
    } catch (error) {
        entry.error = toApiError(error)
        if (!entry.error.isTransient) entry.value = undefined
    }
    // A refresh during the fetch has set `dueAt` to 0.
    entry.isOutdated &&= entry.dueAt === 0
    Object.assign(entry, { startedAt: undefined, dueAt: Math.min(entry.dueAt, Date.now() + pause) })
    redraw()
}

/**
 * Polls one RPC. Requests with the same `name` share a result, which avoids a blank page while a search is typed.
 * @template {Path} P
 * @param {P} path
 * @param {pb.Routes[P]["request"]} request
 * @param {Options & { name?: string }} [options]
 */
export function query(path, request, options = {}) {
    const version = JSON.stringify(request)
    return poll(options.name ?? path + version, () => call(path, request), { ...options, version })
}

/** Fetches all data again, for example after a write. */
export function refresh() {
    for (const entry of entries.values()) Object.assign(entry, { dueAt: 0, isOutdated: true })
    refreshedAt = Date.now()
    redraw()
}

/** Whether the page still shows data from before the last `refresh`. A slow member does not prolong this. */
export const isRefreshing = () =>
    Date.now() - refreshedAt < SLOW_MS && [...entries.values()].some(entry => entry.isOutdated && !entry.optional)

/** Drops all data, for example because the user has changed. */
export function reset() {
    entries.clear()
    redraw()
}

/**
 * Reports whether the page's data is out of date: the time of the oldest affected response, and the error, if there is one.
 * @returns {{ since?: number, error?: ApiError } | undefined}
 */
export function staleness() {
    const isSlow = (/** @type {Entry} */ { startedAt }) => startedAt !== undefined && Date.now() - startedAt > SLOW_MS
    const stale = [...entries.values()].filter(it => it.isUsed && !it.optional && (it.error?.isTransient || isSlow(it)))
    if (stale.length === 0) return undefined
    const times = stale.flatMap(entry => entry.updatedAt ?? [])
    return { since: times.length > 0 ? Math.min(...times) : undefined, error: stale.find(entry => entry.error)?.error }
}
