// Test fixture: a development cluster (`batond --dev --members N`), and clients for it.

import assert from "node:assert/strict"
import { execFile, spawn } from "node:child_process"
import { once } from "node:events"
import { rmSync } from "node:fs"
import { mkdir, mkdtemp, open } from "node:fs/promises"
import { basename, dirname, join, resolve } from "node:path"
import { createInterface } from "node:readline"
import { setTimeout as sleep } from "node:timers/promises"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"

/** @import { ChildProcess } from "node:child_process" */

export const TIMEOUT_MS = 60_000
export const PASSWORD = "secret"

const BATOND = process.env.BATON_BATOND ?? "batond"
const BATONCTL = join(dirname(BATOND), "batonctl")
const LOGS = resolve(process.env.CARGO_TARGET_DIR || fileURLToPath(new URL("../../../target", import.meta.url)), "test-logs")
/** Long enough that no test has to renew a session. */
const TTL_MS = 3_600_000

/**
 * Retries `check` until it no longer throws.
 * @template T
 * @param {() => Promise<T>} check
 */
export async function eventually(check) {
    const deadline = Date.now() + TIMEOUT_MS
    for (;;) {
        try {
            return await check()
        } catch (error) {
            if (Date.now() > deadline) throw error
        }
        await sleep(100)
    }
}

/**
 * Opens a server log, which is kept if any test of this process fails.
 * @param {string} test
 */
async function openLog(test) {
    await mkdir(LOGS, { recursive: true })
    const path = join(await mkdtemp(join(LOGS, "ui-")), "members.log")
    process.on("exit", code =>
        code ? console.error(`server log of "${test}": ${path}`) : rmSync(dirname(path), { recursive: true }),
    )
    return open(path, "a")
}

/**
 * @param {ChildProcess | undefined} child
 * @param {NodeJS.Signals} [signal]
 */
export async function kill(child, signal = "SIGKILL") {
    if (child?.exitCode === null && child.signalCode === null && child.kill(signal)) await once(child, "exit")
}

export class Cluster {
    /** The client URL of the first member, to which all calls go. */
    url = ""
    #token = ""
    #controlUrl = ""
    /** @type {ChildProcess[]} */
    #clients = []

    /**
     * Starts a cluster that stops at the end of the test.
     * @param {{ name?: string, after(hook: () => Promise<void>): void }} test
     * @param {{ size?: number, auth?: boolean, flags?: string[] }} [options]
     */
    static async start(test, { size = 1, auth = false, flags = [] } = {}) {
        const cluster = new Cluster()
        const args = ["--dev", `--members=${size}`, "--log-level=info", "--bcrypt-cost=4", ...flags]
        const log = await openLog(test.name ?? basename(process.argv[1] ?? ""))
        const server = spawn(BATOND, args, { stdio: ["ignore", "pipe", log.fd] })
        test.after(async () => {
            // SIGKILL would lose the last lines of the members' logs.
            await Promise.all([cluster.#killClients(), kill(server, "SIGTERM"), log.close()])
        })
        assert(server.stdout)
        const lines = createInterface(server.stdout)[Symbol.asyncIterator]()
        const url = (await lines.next()).value?.split(",")[0]
        const controlUrl = (await lines.next()).value
        assert(url && controlUrl, "the cluster did not start: see its server log")
        cluster.url = url
        cluster.#controlUrl = controlUrl
        if (auth) await cluster.#enableAuth()
        return cluster
    }

    /**
     * Makes a call of the control API, which docs/testing.md describes.
     * @param {string} call
     * @param {{ members?: string[] }} [fields]
     */
    async control(call, fields = {}) {
        const response = await fetch(`${this.#controlUrl}/${call}`, { method: "POST", body: JSON.stringify(fields) })
        const body = await response.json()
        if (!response.ok) throw new Error(`${call}: ${body.error}`)
    }

    async #killClients() {
        await Promise.all(this.#clients.map(client => kill(client)))
    }

    /** Replaces the cluster with an empty one at the same address. */
    async reset() {
        await this.#killClients()
        this.#token = ""
        await this.control("reset")
    }

    async #enableAuth() {
        await this.addUser("root")
        await this.call("/v3/auth/enable", {})
        this.#token = (await this.call("/v3/auth/authenticate", { name: "root", password: PASSWORD })).token ?? ""
    }

    /**
     * Adds a user with a role of the same name.
     * @param {string} name
     */
    async addUser(name) {
        await this.call("/v3/auth/user/add", { name, password: PASSWORD })
        await this.call("/v3/auth/role/add", { name })
        await this.call("/v3/auth/user/grant", { user: name, role: name })
    }

    /**
     * Grants a role access to the keys under a prefix.
     * @param {string} name
     * @param {pb.etcd.Permission.Type} permType
     * @param {string} prefix Ends with "/".
     */
    grant(name, permType, prefix) {
        const perm = { permType, key: btoa(prefix), range_end: btoa(`${prefix.slice(0, -1)}0`) }
        return this.call("/v3/auth/role/grant", { name, perm })
    }

    /**
     * Whether the cluster accepts an auth token.
     * @param {string} token
     */
    async accepts(token) {
        return (await fetch(`${this.url}/v1/lock/list`, { method: "POST", headers: { Authorization: token }, body: "{}" })).ok
    }

    /**
     * Makes a call as root.
     * @template {keyof pb.Routes} P
     * @param {P} path
     * @param {pb.Routes[P]["request"]} request
     * @returns {Promise<pb.Routes[P]["response"]>}
     */
    async call(path, request) {
        const headers = { ...(this.#token && { Authorization: this.#token }) }
        const signal = AbortSignal.timeout(TIMEOUT_MS)
        const response = await fetch(this.url + path, { method: "POST", headers, body: JSON.stringify(request), signal })
        const body = await response.json()
        if (!response.ok) throw new Error(`${path}: ${body.reason}: ${body.message}`)
        return body
    }

    get #environment() {
        return {
            PATH: process.env.PATH,
            BATONCTL_ENDPOINTS: this.url,
            BATONCTL_COMMAND_TIMEOUT: "60s",
            BATONCTL_DIAL_TIMEOUT: "60s",
            ...(this.#token && { BATONCTL_USER: `root:${PASSWORD}` }),
        }
    }

    /**
     * Runs batonctl and returns its output. Fails if its exit code is not 0.
     * @param {string[]} args
     */
    async batonctl(...args) {
        return (await promisify(execFile)(BATONCTL, args, { env: this.#environment })).stdout
    }

    /**
     * Runs batonctl without credentials.
     * @param {string[]} args
     */
    anonymousBatonctl(...args) {
        return promisify(execFile)(BATONCTL, args, { env: { ...this.#environment, BATONCTL_USER: undefined } })
    }

    /**
     * Starts batonctl in the background.
     * @param {string[]} args
     */
    background(...args) {
        const child = spawn(BATONCTL, args, { env: this.#environment, stdio: "ignore" })
        this.#clients.push(child)
        return child
    }

    /**
     * Opens a session. Its `acquire` numbers the holds from 1.
     * @param {string} label
     */
    async session(label) {
        const { session = "" } = await this.call("/v1/session/open", { label, ttl_ms: TTL_MS })
        let holds = 0
        const acquire = (/** @type {pb.AcquireRequest} */ request) =>
            this.call("/v1/session/acquire", { session, id: String(++holds), ...request })
        return { session, acquire }
    }

    /**
     * @param {string} key
     * @param {string} [value]
     * @param {string} [lease]
     */
    put(key, value = "", lease = undefined) {
        return this.call("/v3/kv/put", { key: btoa(key), value: btoa(value), lease })
    }

    /**
     * Returns a key's value as a byte string.
     * @param {string} key
     */
    async get(key) {
        return atob((await this.call("/v3/kv/range", { key: btoa(key) })).kvs?.[0]?.value ?? "")
    }

    /**
     * @param {string} queue
     * @param {number} count
     * @param {(index: number) => pb.NewJob} [job]
     */
    push(queue, count, job = index => ({ text: `job ${index}` })) {
        return this.call("/v1/queue/push-all", { queue, jobs: Array.from({ length: count }, (_, index) => job(index)) })
    }

    /**
     * Claims available jobs for the rest of the test.
     * @param {string} queue
     * @param {number} most
     */
    async claim(queue, most) {
        const request = { queue, most, wait_ms: TIMEOUT_MS, time_limit_ms: TTL_MS, value: "app@worker-1" }
        return (await this.call("/v1/queue/take", request)).jobs ?? []
    }

    /**
     * Dead-letters available jobs.
     * @param {string} queue
     * @param {number} count
     * @param {string} reason
     */
    async deadLetter(queue, count, reason) {
        const jobs = await this.claim(queue, count)
        await Promise.all(
            jobs.map(({ id, fencing_token }) => this.call("/v1/queue/fail", { queue, id, fencing_token, reason, attempts: 1 })),
        )
    }
}
