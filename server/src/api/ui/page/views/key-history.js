// The earlier values of a key, back to the last compaction.

import { ApiError, call, toApiError, watch } from "../core/api.js"
import { escapeValue, plainText } from "../core/bytes.js"
import { h } from "../core/dom.js"
import { int, size, truncate } from "../core/format.js"
import { poll } from "../core/poll.js"
import { limitOf, showMore } from "../core/table.js"
import { loaded, muted } from "../core/widgets.js"

const VERSIONS_PER_PAGE = 10

/**
 * @param {string} key
 * @param {number} revision The latest revision to show.
 */
export function keyHistory(key, revision) {
    const name = `history ${key}`
    const limit = limitOf(name, VERSIONS_PER_PAGE)
    const result = poll(name, () => readHistory(key, revision, limit), { version: `${limit} ${revision}`, seconds: Infinity })
    return loaded(result, ({ versions, isCompacted }) => {
        const { rows, more } = showMore(name, versions, VERSIONS_PER_PAGE)
        const items = rows.map(({ revision, value }) =>
            h(
                "li",
                { key: revision },
                value === undefined
                    ? muted(`Deleted at revision ${revision}`)
                    : [
                          muted(`Revision ${revision}, ${size(value.length)}`, plainText(value) === undefined && ", with escapes"),
                          h("pre", null, truncate(plainText(value) ?? escapeValue(value), 1000)),
                      ],
            ),
        )
        return [
            h("ol", { class: "versions" }, items),
            more || h("p", { class: "muted" }, isCompacted ? "Earlier versions have been compacted." : "No earlier versions."),
        ]
    })
}

/**
 * Returns the versions of a key, newest first: at most `limit`, and one more if there are more. A deletion has no value.
 * @param {string} key
 * @param {number} revision
 * @param {number} limit
 */
async function readHistory(key, revision, limit) {
    const deletions = await deletionsOf(key, "1")
    /** @type {{ revision: number, value?: string }[]} */
    const versions = []
    try {
        while (versions.length <= limit && revision > 0) {
            const { kvs: [pair] = [] } = await call("/v3/kv/range", { key: btoa(key), revision: String(revision) })
            const changed = pair ? int(pair.mod_revision) : deletions.findLast(deleted => deleted <= revision)
            if (!changed) break
            versions.push({ revision: changed, value: pair && atob(pair.value ?? "") })
            revision = changed - 1
        }
    } catch (error) {
        if (!toApiError(error).isCompacted) throw error
        return { versions, isCompacted: true }
    }
    return { versions, isCompacted: false }
}

/**
 * Returns the revisions at which a key was deleted. Only a watch reports them.
 * @param {string} key
 * @param {string} start_revision
 * @returns {Promise<number[]>}
 */
function deletionsOf(key, start_revision) {
    return new Promise((resolve, reject) => {
        /** @type {number[]} */
        const deletions = []
        /** @param {pb.etcd.WatchResponse} response */
        function onResponse({ created, canceled, compact_revision, cancel_reason = "", events = [] }) {
            deletions.push(...events.map(event => int(event.kv?.mod_revision)))
            // The progress notification arrives after the last past event.
            if (!canceled && (created || events.length > 0)) return
            close()
            if (!canceled) resolve(deletions)
            else if (compact_revision) resolve(deletionsOf(key, compact_revision))
            else reject(new ApiError(cancel_reason, "INTERNAL"))
        }
        const close = watch(
            [{ create_request: { key: btoa(key), start_revision, filters: ["NOPUT"] } }, { progress_request: {} }],
            onResponse,
            reject,
        )
    })
}
