// Calls of the gateway, and who makes them.

/** Who is signed in, while users are on. Known to this tab alone. */
export const user = {
    get name() {
        return sessionStorage.getItem("name")
    },
    get token() {
        return sessionStorage.getItem("token")
    },
}

/** A call that failed. `code` is gRPC's; there is none if the member did not answer. */
export class Failure extends Error {
    constructor(message, code) {
        super(message.replace(/^etcdserver: /, ""))
        this.code = code
    }

    /** The caller has to say who it is, or to say it again. */
    get isStranger() {
        return this.code === 16 || /user name is empty|auth store is old/.test(this.message)
    }
}

const TIMEOUT = 15_000
let onStranger = () => {}

/** Has `handler` called when a call failed because nobody, or nobody known any more, is signed in. */
export function whenStranger(handler) {
    onStranger = handler
}

/** Makes a call, of this member or of the one at `url`. A path that begins with a `/` is whole, and others are of etcd's API. */
export async function call(path, request = {}, { url = "", timeout = TIMEOUT } = {}) {
    const headers = user.token ? { Authorization: user.token } : {}
    let response, answer
    try {
        const signal = AbortSignal.timeout(timeout)
        const body = JSON.stringify(request)
        response = await fetch(`${url}${path.startsWith("/") ? "" : "/v3/"}${path}`, { method: "POST", headers, body, signal })
        answer = await response.json()
    } catch {
        throw new Failure("The member doesn't answer.")
    }
    if (response.ok) return answer
    const failure = new Failure(answer.message ?? response.statusText, answer.code)
    if (failure.isStranger && path !== "auth/authenticate") onStranger()
    throw failure
}

/** Makes a call that goes on, and sends `requests` at its begin. Gives a function that ends it. */
export function stream(path, requests, onAnswer, onEnd) {
    const url = new URL(`/v3/${path}`, location.href)
    url.protocol = url.protocol.replace("http", "ws")
    const socket = new WebSocket(url, user.token ? ["Bearer", user.token] : [])
    socket.onopen = () => requests.forEach(request => socket.send(JSON.stringify(request)))
    socket.onmessage = ({ data }) => {
        const { result, error } = JSON.parse(data)
        if (result) return onAnswer(result)
        if (new Failure(error.message, error.code).isStranger) onStranger()
    }
    socket.onclose = () => onEnd()
    return () => {
        socket.onmessage = socket.onclose = null
        socket.close()
    }
}

export async function signIn(name, password) {
    const { token } = await call("auth/authenticate", { name, password })
    sessionStorage.setItem("name", name)
    sessionStorage.setItem("token", token)
}

export function signOut() {
    sessionStorage.clear()
}
