// Calls to the JSON gateway, and the signed-in user. The types in `pb` are generated from the .proto files by tools/ui/check.

/** @typedef {keyof pb.Routes} Path */

/** The URL of the member, which has a path if a reverse proxy serves it under a prefix. */
const BASE_URL = new URL("..", location.href).href.slice(0, -1)
const TIMEOUT_MS = 60_000
const SIGN_OUT_TIMEOUT_MS = 10_000
/** A gRPC status code. */
const OUT_OF_RANGE = 11
/** Error reasons that say nothing about the request: the member is unreachable, overloaded or without quorum. */
const TRANSIENT = new Set(["UNREACHABLE", "UNAVAILABLE", "OUTCOME_UNKNOWN", "OVERLOADED"])

/** Options for a write whose duration grows with the amount of data, such as a purge. */
export const BULK = { timeoutMs: 300_000 }

/** The signed-in user, known only to this tab. The name outlasts an expired token. */
export const user = {
    get name() {
        return sessionStorage.getItem("name")
    },
    get token() {
        return sessionStorage.getItem("token")
    },
}

/** Dispatches "unauthenticated" when a call fails because the token is missing or no longer valid. */
export const authEvents = new EventTarget()

/** A failed call. */
export class ApiError extends Error {
    /**
     * @param {string} message
     * @param {string} [reason] The server's machine-readable reason. Without one, no member sent the error.
     * @param {number} [code] The gRPC status code.
     */
    constructor(message, reason = "UNREACHABLE", code = undefined) {
        super(message.replace(/^etcdserver: /, ""))
        this.reason = reason
        this.code = code
    }

    get isTransient() {
        return TRANSIENT.has(this.reason)
    }

    /** Whether the requested revision has been compacted. */
    get isCompacted() {
        return this.code === OUT_OF_RANGE
    }
}

/** @param {unknown} error */
export const toApiError = error =>
    error instanceof ApiError ? error : new ApiError(error instanceof Error ? error.message : String(error), "INTERNAL")

/**
 * Returns the headers of every call. Behind a proxy that replaces `Host`, only `Baton-Same-Origin`
 * may show the member that this page is its own.
 * @param {string} origin Another member, or "" for the one that serves the page.
 */
const headersFor = origin => ({ ...(user.token && { Authorization: user.token }), ...(!origin && { "Baton-Same-Origin": "1" }) })

/**
 * Makes a unary call.
 * @template {Path} P
 * @param {P} path
 * @param {pb.Routes[P]["request"]} request
 * @param {{ origin?: string, timeoutMs?: number, local?: boolean, id?: string }} [options] `origin` selects another member. `local`
 *     marks a call that a member serves without a leader; other calls then fail at once instead of timing out. Calls with the same
 *     `id` take effect once.
 * @returns {Promise<pb.Routes[P]["response"]>}
 */
export async function call(path, request, { origin = "", timeoutMs = TIMEOUT_MS, local = false, id } = {}) {
    const { token } = user
    const headers = {
        ...headersFor(origin),
        ...(!local && { "Grpc-Metadata-Hasleader": "true" }),
        ...(id && { "Baton-Request-Id": id }),
    }
    let response, body
    try {
        const signal = AbortSignal.timeout(timeoutMs)
        response = await fetch((origin || BASE_URL) + path, { method: "POST", headers, body: JSON.stringify(request), signal })
        body = await response.json()
    } catch (error) {
        const isTimeout = error instanceof DOMException && error.name === "TimeoutError"
        throw isTimeout ? new ApiError("the request timed out", "OUTCOME_UNKNOWN") : new ApiError("the member does not respond")
    }
    if (response.ok) return body
    // A late response to an earlier user's call must not sign out the current user.
    if (body.reason === "UNAUTHENTICATED" && !origin && token === user.token) authEvents.dispatchEvent(new Event("unauthenticated"))
    throw new ApiError(body.message ?? response.statusText, body.reason, body.code)
}

/**
 * Opens a watch stream and sends `requests`. Returns a function that closes the stream.
 * @param {pb.etcd.WatchRequest[]} requests
 * @param {(response: pb.etcd.WatchResponse) => void} onResponse
 * @param {(error: ApiError) => void} onError
 */
export function watch(requests, onResponse, onError) {
    const closing = new AbortController()
    const { signal } = closing
    // A WebSocket could not send the headers.
    async function read() {
        const body = requests.map(request => JSON.stringify(request)).join("\n")
        const response = await fetch(`${BASE_URL}/v3/watch`, { method: "POST", headers: headersFor(""), body, signal })
        if (!response.ok) {
            const failure = await response.json()
            return failure.error?.message ? failure.error : failure
        }
        const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader()
        let rest = ""
        for (let chunk; (chunk = (await reader?.read())?.value);) {
            const lines = (rest + chunk).split("\n")
            rest = lines.pop() ?? ""
            for (const { result, error } of lines.map(line => JSON.parse(line))) {
                if (!result || signal.aborted) return error
                onResponse(result)
            }
        }
        return undefined
    }
    void read()
        .catch(() => undefined)
        .then(
            error =>
                signal.aborted ||
                onError(new ApiError(error?.message ?? "the member does not respond", error?.reason, error?.code)),
        )
    return () => closing.abort()
}

/**
 * @param {string} name
 * @param {string} password
 */
export async function signIn(name, password) {
    const { token = "" } = await call("/v3/auth/authenticate", { name, password })
    sessionStorage.setItem("name", name)
    sessionStorage.setItem("token", token)
}

/** Forgets the user and revokes the token. Returns whether the token has become invalid. */
export async function signOut() {
    const revoking = call("/v1/auth/revoke", { token: user.token ?? "" }, { timeoutMs: SIGN_OUT_TIMEOUT_MS })
    sessionStorage.clear()
    return revoking.then(
        ({ revoked = false }) => revoked,
        error => toApiError(error).reason === "UNAUTHENTICATED",
    )
}
