// Earlier values of a key, as far back as the store has them.

import { call, Failure, stream } from "./api.js"

const COMPACTED = 11

/**
 * The versions of a key up to a revision, newest first, and one more than `length` if there are more:
 * `{ revision, value }`, without a value where the key was deleted.
 */
export async function readHistory(key, revision, length) {
    const deletions = await deletionsOf(key)
    const versions = []
    while (versions.length <= length && revision > 0) {
        let page
        try {
            page = await call("kv/range", { key: btoa(key), revision })
        } catch (error) {
            if (error.code === COMPACTED) return { versions, isCompacted: true }
            throw error
        }
        const [pair] = page.kvs ?? []
        const at = pair ? Number(pair.mod_revision) : deletions.findLast(at => at <= revision)
        if (!at) break
        versions.push({ revision: at, value: pair && atob(pair.value ?? "") })
        revision = at - 1
    }
    return { versions, isCompacted: false }
}

/** The revisions at which a key was deleted: where it is missing, nothing else tells when it was there. */
function deletionsOf(key, from = 1) {
    const create_request = { key: btoa(key), start_revision: from, filters: ["NOPUT"] }
    return new Promise((resolve, reject) => {
        const deletions = []
        const close = stream(
            "watch",
            [{ create_request }, { progress_request: {} }],
            answer => {
                const { created, canceled, compact_revision, cancel_reason, events = [] } = answer
                if (canceled) {
                    close()
                    return compact_revision
                        ? resolve(deletionsOf(key, Number(compact_revision)))
                        : reject(new Failure(cancel_reason))
                }
                deletions.push(...events.map(event => Number(event.kv.mod_revision)))
                // Progress is told of when there is nothing left to tell.
                if (created || events.length > 0) return
                close()
                resolve(deletions)
            },
            () => reject(new Failure("The member doesn't answer.")),
        )
    })
}
