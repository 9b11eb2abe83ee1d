// Test fixture: a cluster with one problem of every kind that clients can cause.

import assert from "node:assert/strict"
import { eventually, kill } from "./cluster.js"

/** @import { Cluster } from "./cluster.js" */

/** The jobs of the queue "mail" by state. Each state has a different count. */
export const MAIL_JOBS = { available: 7, claimed: 2, delayed: 3, blocked: 4, dead: 19 }

/** @param {Cluster} cluster */
export async function causeTrouble(cluster) {
    await Promise.all([locks, queues, schedules, membership].map(part => part(cluster)))
}

/** @param {Cluster} cluster */
async function locks(cluster) {
    // A long hold, by a holder that releases when asked.
    cluster.background("lock", "deploy", "--yield", "--ttl=10m", "--label=ci@build-3: make deploy")
    await eventually(async () => assert.ok((await cluster.call("/v1/line", { lock: "deploy" })).places))
    await (await cluster.session("ann@laptop: make deploy")).acquire({ lock: "deploy" })

    // A long hold, by a holder that is stuck.
    for (const label of ["etl@batch-1: import.py", "etl@batch-2: import.py"]) {
        await (await cluster.session(label)).acquire({ semaphore: "imports", permits: 2, limit: 3 })
    }

    // A deadlock. The server rejects the last request, but its waiter stays until the client releases it.
    const [billing, refunds] = [await cluster.session("app@web-1: billing"), await cluster.session("app@web-2: refunds")]
    await billing.acquire({ lock: "accounts" })
    await refunds.acquire({ lock: "ledger" })
    await billing.acquire({ lock: "ledger", parent: "1" })
    await assert.rejects(refunds.acquire({ lock: "accounts", parent: "1" }), /DEADLOCK/)

    // A key that blocks a lock.
    await cluster.put("backup/settings", "hourly")
    await (await cluster.session("cron@db-1: backup.sh")).acquire({ lock: "backup" })
}

/** @param {Cluster} cluster */
async function queues(cluster) {
    const mail = (/** @type {number} */ index) => ({
        text: JSON.stringify({ template: "welcome", to: `user${index}@example.com` }),
    })
    const { available, claimed, delayed, blocked, dead } = MAIL_JOBS
    await cluster.push("mail", dead, mail)
    await cluster.deadLetter("mail", dead, "550 mailbox unavailable")
    await cluster.push("mail", 1 + blocked, index => ({ ...mail(index), group: "newsletter" }))
    await cluster.claim("mail", 1)
    await cluster.push("mail", claimed - 1 + available, mail)
    await cluster.claim("mail", claimed - 1)
    await cluster.push("mail", delayed, index => ({ ...mail(index), delay_ms: "3600000" }))

    // No workers.
    await cluster.push("thumbnails", 29, index => ({ text: `photo-${index}.jpg`, key: `photo-${index}` }))

    // A backlog, because the queue is paused.
    await cluster.call("/v1/queue/pause", { queue: "exports" })
    await cluster.push("exports", 2)
    cluster.background("queue", "work", "exports", "--ttl=10m", "--label=app@worker-2: export", "--", "true")

    await cluster.push("webhooks", 1, () => ({ text: "later", delay_ms: "3600000" }))
}

/** @param {Cluster} cluster */
async function schedules(cluster) {
    // A schedule whose job fails.
    await cluster.call("/v1/schedule/set", {
        schedule: { queue: "reports", name: "sales", cron: "* * * * * *", overlap: "FORBID" },
    })
    await cluster.deadLetter("reports", 1, "connection refused")

    // A full queue, with a schedule that skips its ticks, because their key is in use.
    await cluster.call("/v1/queue/policy", { queue: "digests", policy: { capacity: "1" } })
    await cluster.push("digests", 1, () => ({ text: "later", key: "digest", delay_ms: "3600000" }))
    await cluster.call("/v1/schedule/set", {
        schedule: { queue: "digests", name: "digest", cron: "* * * * * *", key: "digest" },
    })

    // A cron job that always fails.
    const cron = cluster.background("run", "--singleton", "--cron=* * * * * *", "--name=cleanup", "--", "false")
    await eventually(async () => {
        const { schedules = [] } = await cluster.call("/v1/schedule/list", {})
        assert.ok(schedules.some(info => info.schedule?.name === "cleanup" && info.failures))
    })
    await kill(cron)
}

/** @param {Cluster} cluster */
async function membership(cluster) {
    const [first, second] = [await cluster.session("app@api-1: server"), await cluster.session("app@api-2: server")]
    await first.acquire({ service: "services/api", instance: { address: "10.0.0.7:8080", metadata: { zone: "a" } } })
    await second.acquire({ service: "services/api", instance: { address: "10.0.0.8:8080", status: "FAILING" } })
    await cluster.call("/v1/service/drain", { service: "services/api", id: "10.0.0.7:8080" })

    await cluster.call("/v1/shards/set", { group: "indexers", config: { count: 8 } })
    await cluster.call("/v1/shards/drain", { group: "indexers", worker: "indexer-1" })
    await first.acquire({ shard_group: "indexers", worker: { id: "indexer-1", address: "10.0.0.7:9000" } })
}
