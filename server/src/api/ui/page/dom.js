// Descriptions of elements, and the least change that makes the page show them. Strings become text nodes, so that text of
// users is never markup.

/**
 * An element. Attributes whose names begin with "on" are handlers; `key` tells siblings apart when they change places.
 * Children may be elements, strings, numbers, lists of these, and nothing.
 */
export function h(tag, attributes, ...children) {
    return { tag, attributes: attributes ?? {}, children: shown(children) }
}

/** Makes `children` the content of a node. What stays keeps its focus, its selection and what was typed into it. */
export function render(parent, ...children) {
    update(parent, shown(children))
}

const shown = children => children.flat(Infinity).filter(child => child || child === 0)

function update(parent, children) {
    const keys = new Set(children.map(keyOf))
    const keyed = new Map()
    for (const node of parent.childNodes) {
        if (keyOf(node.description) !== undefined) keyed.set(keyOf(node.description), node)
    }
    let next = parent.firstChild
    for (const child of children) {
        // What left goes first. Otherwise everything behind it would be moved, and lose its focus.
        while (next && !keys.has(keyOf(next.description))) next = removed(next)
        const found = keyOf(child) === undefined ? next : keyed.get(keyOf(child))
        const node = found && fits(found, child) ? found : create(parent, child)
        if (node === next) next = next.nextSibling
        else parent.insertBefore(node, next)
        show(node, child)
    }
    while (next) next = removed(next)
}

const keyOf = description => description?.attributes?.key

function removed(node) {
    const next = node.nextSibling
    node.remove()
    return next
}

function fits(node, child) {
    if (typeof child !== "object") return node.nodeType === Node.TEXT_NODE
    return node.description?.tag === child.tag && keyOf(node.description) === keyOf(child)
}

function create(parent, child) {
    if (typeof child !== "object") return document.createTextNode("")
    const namespace = child.tag === "svg" ? "http://www.w3.org/2000/svg" : parent.namespaceURI
    return document.createElementNS(namespace, child.tag)
}

function show(node, child) {
    if (typeof child !== "object") {
        if (node.data !== String(child)) node.data = child
        return
    }
    const before = node.description?.attributes ?? {}
    const names = new Set([...Object.keys(before), ...Object.keys(child.attributes)])
    for (const name of names) {
        if (before[name] !== child.attributes[name]) set(node, name, child.attributes[name])
    }
    node.description = child
    update(node, child.children)
}

function set(node, name, value) {
    if (name === "key") return
    if (name.startsWith("on")) node[name] = value ?? null
    else if (name === "value") node.value = value ?? ""
    else if (value === undefined || value === null || value === false) node.removeAttribute(name)
    else node.setAttribute(name, value === true ? "" : value)
}
