// Write guards.

import { dialogButton } from "../core/actions.js"
import { call } from "../core/api.js"
import { escapeText } from "../core/bytes.js"
import { CLUSTER } from "../core/permissions.js"
import { actionsColumn, table } from "../core/table.js"
import { code, nameLink } from "../core/widgets.js"

/** @param {pb.Guard[]} guards */
export const guardTable = guards =>
    table("Write guards", guards, guard => guard.prefix, [
        { title: "Prefix", class: "name", cell: guard => code(guard.prefix) },
        { title: "Writers must hold", cell: guard => nameLink("lock", guard.lock) },
        actionsColumn(removeButton),
    ])

/** @param {pb.Guard} guard */
const removeButton = ({ prefix }) =>
    dialogButton("Remove", {
        changes: [CLUSTER],
        title: `Remove the write guard on ${escapeText(prefix)}?`,
        text: "Clients can then write under the prefix without holding the lock, and so can a holder that has lost it.",
        danger: true,
        async run() {
            await call("/v1/guard/remove", { prefix })
            return "Removed the write guard."
        },
    })

/** @param {string} lock */
export const addGuardButton = lock =>
    dialogButton("Add guard", {
        changes: [CLUSTER],
        title: "Add a write guard",
        text: `Writes under the prefix fail unless their client proves that it holds ${escapeText(lock)}.`,
        fields: [{ name: "prefix", label: "Key prefix", required: true }],
        async run({ prefix }) {
            await call("/v1/guard/add", { prefix, lock })
            return "Added the write guard."
        },
    })
