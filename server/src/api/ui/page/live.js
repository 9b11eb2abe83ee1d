// Who stands in which line, as it is now: read once, then kept up to date by one watch.
//
// A line is a lock, an election, or the idle workers of a queue. Whoever stands in it has the key `<name>/<lease in hex>`, bound
// to that lease; the oldest key holds. Those who share a lock have `<name>/+readers/<number>/<lease>`, and the further
// exclusive holds of a client-renewed session have `<name>/+writers/<number>/<lease>`. Queues lie under `baton.recipes/queue/`.

import { call, stream } from "./api.js"
import { label } from "./bytes.js"
import { hex } from "./format.js"
import { changed } from "./reads.js"
import { isIn, readable, rights } from "./rights.js"

const PAGE = 1000
/** Looking up a lease costs as much as reading so many keys. */
const KEYS_PER_LEASE = 50
const LEASES = 50
/** In one transaction. */
const OPERATIONS = 100
const RETRY_MIN = 500
const RETRY_MAX = 5000
/** A page that nobody looks at stops listening after this time. */
const HIDDEN_TIMEOUT = 60_000

const OURS = "baton.recipes/"
const SESSIONS = `${OURS}sessions/`
const NUMBERED = /^([^]+)\/\+(readers|writers)\/(\d+)$/
/** The keys of a client-renewed session: its watermark, the record of each hold, and the link from a hold to its child. */
const SESSION_KEY = /^baton\.recipes\/lanes\/([^/]+)\/(ended|holds\/[0-9a-f]+|links\/[0-9a-f]+-[0-9a-f]+)$/
const QUEUE = /^baton\.recipes\/queue\/([^/]+)\/(job|claim|line)\/([^]+)$/

/** What is known, and how it came about. `version` grows with each change of lines and labels. */
export const live = { isComplete: false, isConnected: false, lostAt: 0, read: 0, left: 0, version: 0, error: undefined }

/** Locks and elections by name. */
export const lines = new Map()
export const queues = new Map()
/** What sessions say of themselves, by their leases. */
const labels = new Map()
/** Where sessions stand, by their leases. */
const places = new Map()
/** The create revisions of client-renewed sessions' keys, by lease and then by the name below the lease. */
export const sessionKeys = new Map()

/** Counts changes of lines: one that is gone and comes again doesn't look like the old one. */
let changes = 0

/** Keys in the order in which they were created, by the session or the job that they are of. */
class Line {
    constructor(name) {
        Object.assign(this, { name, places: new Map(), isSorted: true, readers: 0, since: undefined, version: ++changes })
    }

    get order() {
        if (!this.isSorted) {
            const sorted = [...this.places].sort(([, a], [, b]) => a.token - b.token || a.isReader - b.isReader)
            this.places = new Map(sorted)
            this.isSorted = true
        }
        return this.places
    }

    /** Who holds it. */
    get holder() {
        return this.order.values().next().value
    }

    get waiting() {
        return this.readers > 0 ? this.waiters.length : Math.max(0, this.places.size - 1)
    }

    /** Those who don't hold it: all but the first, or but the first who read together. */
    get waiters() {
        const [holder, ...others] = this.order.values()
        if (this.readers === 0) return others
        let isShared = this.isRead(holder)
        return others.filter(place => {
            if (place.isReader && !this.isRead(place)) return false
            isShared &&= this.isRead(place)
            return !isShared
        })
    }

    /** How many read it together. */
    get reading() {
        let reading = 0
        for (const place of this.order.values()) {
            if (this.isRead(place)) reading += 1
            else if (!place.isReader) break
        }
        return reading
    }

    isWaiting(place) {
        return this.readers > 0 ? this.waiters.includes(place) : place !== this.holder
    }

    /** Whether one only reads. Who writes may have a place among the readers, too, for when it stops writing. */
    isRead(place) {
        return place.isReader && this.places.get(place.session)?.token !== place.token
    }
}

class Queue {
    constructor(name) {
        Object.assign(this, { name, jobs: new Line(name), claims: new Line(name), idle: new Line(name), version: ++changes })
    }
}

/** What a session says of itself, or its id. */
export const who = session => labels.get(session) || `session ${session}`

export const hasLabel = session => Boolean(labels.get(session))

/** The places of a session: `{ line, queue, token }`, where `queue` is missing for locks and elections. */
export const placesOf = session => [...(places.get(session) ?? [])]

/** In which line a key stands, and for whom; nothing if in none. `lease` is missing if it isn't known, and null if there is none. */
function placeOf(key, lease) {
    const [, queue, kind, rest] = key.startsWith(OURS) ? (QUEUE.exec(key) ?? []) : []
    if (queue) return { queue, kind, who: rest }
    const slash = key.lastIndexOf("/")
    const session = key.slice(slash + 1)
    const isPlace = slash > 0 && !key.startsWith(OURS) && (lease === undefined || session === lease)
    if (!isPlace) return undefined
    const [, name, mode, number] = NUMBERED.exec(key.slice(0, slash)) ?? []
    if (name) return { name, who: `${session} ${mode} ${number}`, isReader: mode === "readers" }
    return { name: key.slice(0, slash), who: session, isReader: false }
}

function lineOf({ queue, kind, name }, isMade) {
    const [map, at, Kind] = queue ? [queues, queue, Queue] : [lines, name, Line]
    if (!map.has(at) && isMade) map.set(at, new Kind(at))
    const found = map.get(at)
    return queue ? found?.[{ job: "jobs", claim: "claims", line: "idle" }[kind]] : found
}

function put(pair, key, isNews) {
    const lease = pair.lease && hex(pair.lease)
    if (key.startsWith(SESSIONS) && lease && pair.value) {
        labels.set(lease, label(atob(pair.value)))
        live.version += 1
    }
    const [, owner, name] = SESSION_KEY.exec(key) ?? []
    if (owner && owner === lease && !sessionKeys.get(lease)?.has(name)) {
        if (!sessionKeys.has(lease)) sessionKeys.set(lease, new Map())
        sessionKeys.get(lease).set(name, Number(pair.create_revision))
        live.version += 1
    }
    const place = placeOf(key, lease ?? null)
    if (!place) return
    const line = lineOf(place, true)
    const known = line.places.get(place.who)
    if (known && !isNews) return
    const token = Number(pair.create_revision)
    if (known?.token === token) return
    live.version += 1
    const wasFree = line.places.size === 0
    const { who, queue, kind, isReader } = place
    const entry = { session: lease, who, token, line, queue, kind, isReader }
    if (isReader && !known) line.readers += 1
    line.places.delete(place.who)
    line.places.set(place.who, entry)
    line.isSorted &&= isNews
    if (isNews && wasFree) line.since = Date.now()
    if (!lease) return
    if (!places.has(lease)) places.set(lease, new Set())
    places.get(lease).delete(known)
    places.get(lease).add(entry)
}

function remove(key) {
    if (key.startsWith(SESSIONS)) labels.delete(key.slice(SESSIONS.length))
    const [, owner, name] = SESSION_KEY.exec(key) ?? []
    if (sessionKeys.get(owner)?.delete(name)) {
        if (sessionKeys.get(owner).size === 0) sessionKeys.delete(owner)
        live.version += 1
    }
    const place = placeOf(key)
    const line = place && lineOf(place, false)
    const entry = line?.places.get(place.who)
    if (!entry) return
    live.version += 1
    const isHolder = line.holder === entry
    line.places.delete(place.who)
    if (place.isReader) line.readers -= 1
    if (isHolder) line.since = Date.now()
    const others = places.get(entry.session)
    others?.delete(entry)
    if (others?.size === 0) places.delete(entry.session)
    if (line.places.size > 0) return
    if (!place.queue) lines.delete(place.name)
    else if (isEmpty(queues.get(place.queue))) queues.delete(place.queue)
}

const isEmpty = ({ jobs, claims, idle }) => jobs.places.size + claims.places.size + idle.places.size === 0

/** How often keys changed, and how often keys came and went under a prefix, for those that somebody asked about. */
const versions = new Map()

/** A version of a key or, if it ends with "/" or is empty, of the names of all keys that begin with it. */
export function versionOf(key) {
    if (!versions.has(key)) versions.set(key, 0)
    return versions.get(key)
}

const count = key => versions.has(key) && versions.set(key, versions.get(key) + 1)

/** Whatever lies under the name of a line stands in it. */
function touch(key, isNewOrGone) {
    count(key)
    if (isNewOrGone && key !== "") count("")
    const queue = key.startsWith(OURS) && QUEUE.exec(key)?.[1]
    if (queue && queues.has(queue)) queues.get(queue).version = ++changes
    for (let at = key.indexOf("/", 1); at > 0; at = key.indexOf("/", at + 1)) {
        const line = lines.get(key.slice(0, at))
        if (line) line.version = ++changes
        if (isNewOrGone) count(key.slice(0, at + 1))
    }
}

/** Reads and listens until it is called off. */
export function follow() {
    let close = () => {}
    let retry = RETRY_MIN
    let timer
    /** Keys that were deleted while others were still being read, and when. */
    const deleted = new Map()
    /** Counts attempts, so that an old one stops. */
    let attempt = 0

    function connect() {
        const ranges = readable()
        const own = ++attempt
        let created = 0
        if (!live.isComplete) clear()
        const requests = ranges.map(({ key, end }, index) => ({
            create_request: {
                watch_id: index + 1,
                key: btoa(key),
                range_end: btoa(end),
                progress_notify: true,
            },
        }))
        const onAnswer = answer => {
            if (answer.canceled) {
                // Its history is gone, or the right to it.
                live.isComplete = false
                live.error = answer.compact_revision ? undefined : answer.cancel_reason
                close()
                return again()
            }
            // The cluster may have been reset, so a reconnect reloads everything. The old state stays visible until then.
            if (answer.created && created === 0 && live.isComplete) {
                live.isComplete = false
                clear()
            }
            take(answer.events ?? [])
            if (answer.created && ++created === ranges.length) {
                live.isConnected = true
                live.error = undefined
                retry = RETRY_MIN
                readAll(ranges, own)
            }
            changed()
        }
        // With rights to nothing there is nothing to wait for.
        if (ranges.length === 0) return Object.assign(live, { isComplete: true, isConnected: true })
        close = stream("watch", requests, onAnswer, again)
    }

    function again() {
        attempt += 1
        if (live.isConnected) Object.assign(live, { isConnected: false, lostAt: Date.now() })
        timer = setTimeout(connect, retry)
        retry = Math.min(2 * retry, RETRY_MAX)
        changed()
    }

    function clear() {
        for (const map of [lines, queues, labels, places, sessionKeys, deleted]) map.clear()
        for (const key of versions.keys()) count(key)
        Object.assign(live, { read: 0, left: 0, version: live.version + 1 })
    }

    function take(events) {
        for (const { type, kv } of events) {
            const key = atob(kv.key)
            if (type !== "DELETE") put(kv, key, true)
            else {
                remove(key)
                if (!live.isComplete) deleted.set(key, Number(kv.mod_revision))
            }
            touch(key, type === "DELETE" || kv.version === "1")
        }
    }

    async function readAll(ranges, own) {
        try {
            for (const range of ranges) {
                if (isIn(SESSIONS, range)) await readRange({ key: SESSIONS, end: `${OURS}sessions0` }, own, false)
            }
            const leases = await fewLeases()
            if (leases) await readLeases(leases, own)
            for (const range of leases ? [{ key: OURS, end: "baton.recipes0" }] : ranges) await readRange(range, own, true)
            if (own !== attempt) return
            live.isComplete = true
            deleted.clear()
        } catch (error) {
            if (own !== attempt) return
            live.error = error.message
            close()
            again()
        }
        changed()
    }

    async function readRange({ key, end }, own, isWithoutValues) {
        for (let from = key, more = true; more && own === attempt;) {
            const request = {
                key: btoa(from),
                range_end: btoa(end),
                limit: PAGE,
                keys_only: isWithoutValues,
                serializable: true,
            }
            const page = await call("kv/range", request)
            if (own !== attempt) return
            const pairs = page.kvs ?? []
            more = page.more
            if (more) from = `${atob(pairs.at(-1).key)}\0`
            takeIn(pairs, page, pairs.length, Number(page.count ?? 0) - pairs.length)
        }
    }

    /** All leases, if it takes less to look at their keys than at all there are. */
    async function fewLeases() {
        if (!rights.isRoot) return undefined
        const [{ leases = [] }, { count = 0 }] = await Promise.all([
            call("lease/leases"),
            call("kv/range", { key: btoa("\0"), range_end: btoa("\0"), count_only: true, serializable: true }),
        ])
        return leases.length * KEYS_PER_LEASE < count ? leases : undefined
    }

    async function readLeases(leases, own) {
        for (let at = 0; at < leases.length && own === attempt; at += LEASES) {
            const some = leases.slice(at, at + LEASES)
            const found = await Promise.all(some.map(({ ID }) => call("lease/timetolive", { ID, keys: true })))
            const keys = found.flatMap(({ ID, keys = [] }) => keys.filter(key => placeOf(atob(key), hex(ID))))
            for (let from = 0; from < keys.length; from += OPERATIONS) {
                const success = keys.slice(from, from + OPERATIONS).map(key => ({ request_range: { key, keys_only: true } }))
                const answer = await call("kv/txn", { success })
                if (own !== attempt) return
                const pairs = answer.responses.flatMap(({ response_range }) => response_range.kvs ?? [])
                takeIn(pairs, answer, 0, leases.length - at)
            }
            live.read += some.length
        }
    }

    /** Keys as of the answer that they came with, and how much was read with them, and how much is left. */
    function takeIn(pairs, { header }, read, left) {
        for (const pair of pairs) {
            const key = atob(pair.key)
            if (!(deleted.get(key) > Number(header.revision))) put(pair, key, false)
        }
        live.read += read
        live.left = left
        changed()
    }

    function stop() {
        clearTimeout(timer)
        attempt += 1
        Object.assign(live, { isConnected: false, lostAt: Date.now() })
        close()
    }

    let hidden
    const onVisibility = () => {
        clearTimeout(hidden)
        if (document.hidden) hidden = setTimeout(stop, HIDDEN_TIMEOUT)
        else if (!live.isConnected) {
            stop()
            connect()
        }
    }
    document.addEventListener("visibilitychange", onVisibility)
    connect()
    return () => {
        document.removeEventListener("visibilitychange", onVisibility)
        clearTimeout(hidden)
        stop()
        live.isComplete = false
        clear()
    }
}
