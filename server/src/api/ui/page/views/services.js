// Services and their instances.

import { actionButton, dialogButton } from "../core/actions.js"
import { call } from "../core/api.js"
import { escapeText } from "../core/bytes.js"
import { number } from "../core/format.js"
import { query } from "../core/poll.js"
import { route } from "../core/route.js"
import { actionsColumn, PAGE_SIZE, pager, table } from "../core/table.js"
import { badge, code, commandHint, detail, empty, emptyList, loaded, nameLink, pageHeader, pageLink } from "../core/widgets.js"
import { queryList, searchBox, sessionLink, tally } from "../core/widgets.js"
import { problemCallouts, problemsAt } from "./problems.js"
import { leaseBadge } from "./resources.js"
import { revokeButton } from "./sessions.js"

const STATUSES = { READY: badge("good", "Ready"), DRAINING: badge("warn", "Draining"), FAILING: badge("bad", "Failing") }

export function servicesPage() {
    const hint = commandHint("A service is listed while it has an instance:", "batonctl service register NAME ADDRESS")
    return [
        pageHeader("Services", { tools: searchBox("Search services") }),
        loaded(queryList("/v1/service/list", {}), ({ services = [], next }) => [
            services.length > 0 ? serviceTable(services) : emptyList("services", hint),
            pager(next, services.length === 0),
        ]),
    ]
}

/** @param {pb.ServiceInfo} info */
const health = ({ ready, failing }) =>
    !ready ? badge("bad", "No healthy instance") : failing ? badge("warn", "Degraded") : badge("good", "Healthy")

/** @param {pb.ServiceInfo[]} services */
const serviceTable = services =>
    table("Services", services, info => info.service, [
        { title: "Service", class: "name", cell: info => nameLink("service", info.service) },
        { title: "Ready", class: "number", cell: info => tally(info.ready) },
        { title: "Draining", class: "number", cell: info => tally(info.draining, "warn") },
        { title: "Failing", class: "number", cell: info => tally(info.failing, "bad") },
        { title: "Status", cell: health },
    ])

/** @param {string} service */
export const servicePage = service => [
    pageHeader(code(service), { parent: pageLink("services", "Services") }),
    problemCallouts(problemsAt("service", service)),
    loaded(
        query("/v1/service/describe", { service, after: route().parameters.after, most: PAGE_SIZE }),
        ({ instances = [], next }) => [
            instances.length > 0 ? instanceTable(service, instances) : empty("No instance is registered"),
            pager(next, instances.length === 0),
        ],
    ),
]

/** @param {pb.InstanceInfo} info */
const idOf = ({ instance }) => instance?.id ?? instance?.address

/** @param {pb.InstanceInfo} info */
const instanceCell = ({ instance: { id, address, metadata = {} } = {} }) => [
    code(address),
    id && id !== address && detail("ID ", code(id)),
    detail(
        escapeText(
            Object.entries(metadata)
                .map(([name, value]) => `${name}=${value}`)
                .sort()
                .join(", "),
        ),
    ),
]

/**
 * @param {string} service
 * @param {pb.InstanceInfo[]} instances
 */
const instanceTable = (service, instances) =>
    table("Instances", instances, idOf, [
        { title: "Instance", class: "name", cell: instanceCell },
        {
            title: "Status",
            cell: ({ instance, drained }) => [STATUSES[instance?.status ?? "READY"], drained && detail("Drained by an operator")],
        },
        { title: "Client", class: "minor", cell: ({ session }) => session && sessionLink(session.session, session.label) },
        { title: "Lease", class: "minor", cell: ({ session }) => leaseBadge(session?.lease) },
        { title: "Weight", class: "number minor", cell: ({ instance }) => number(instance?.weight ?? 1) },
        actionsColumn(info => [drainButton(service, info), info.session && revokeButton(info.session)]),
    ])

/**
 * @param {string} service
 * @param {pb.InstanceInfo} info
 */
function drainButton(service, info) {
    const id = idOf(info)
    const run = async () => {
        await call("/v1/service/drain", { service, id, undo: info.drained })
        return `${info.drained ? "Ended the drain of" : "Draining"} ${escapeText(id)}.`
    }
    const text = "Clients send it no new requests. It stays registered, and in-flight requests complete."
    /** @type {pb.PermissionTarget[]} The drain rewrites a key of the instance's session. */
    const changes = [{ resource: { kind: "SERVICE", name: service } }, { session: info.session?.session ?? "0" }]
    return info.drained
        ? actionButton("End drain", { changes, run })
        : dialogButton("Drain", { changes, title: `Drain ${escapeText(id)}?`, text, run })
}
