// A minimal virtual DOM. Strings become text nodes, so user data is never parsed as markup.

/**
 * @typedef {Record<string, unknown>} Attributes Names that start with "on" are event handlers. `key` identifies a node among its
 *     siblings when their order changes.
 * @typedef {{ tag: string, attributes: Attributes, children: Rendered[] }} VNode
 * @typedef {VNode | string} Rendered
 * @typedef {{ readonly [index: number]: Child, length: number }} Children
 * @typedef {VNode | string | number | boolean | null | undefined | Children} Child Booleans, null and undefined render nothing.
 */

/** Attributes that only set an input's initial state, so the DOM property is assigned instead. */
const PROPERTIES = new Set(["value", "checked"])

/** @type {WeakMap<Node, VNode>} The virtual node that each element was last rendered from. */
const rendered = new WeakMap()

/**
 * Creates a virtual element.
 * @param {string} tag
 * @param {Attributes | null} [attributes]
 * @param {Child[]} children
 * @returns {VNode}
 */
export function h(tag, attributes, ...children) {
    return { tag, attributes: attributes ?? {}, children: flatten(children) }
}

/**
 * Updates the content of `parent` in place. Nodes that remain keep their focus, text selection, scroll position and input.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function render(parent, ...children) {
    const focused = document.activeElement
    update(parent, flatten(children))
    // Moving a node among its siblings blurs it.
    const isFocusable = focused instanceof HTMLElement || focused instanceof SVGElement
    if (isFocusable && focused.isConnected && focused !== document.activeElement) focused.focus({ preventScroll: true })
}

/**
 * @param {Child} child
 * @returns {Rendered[]}
 */
function flatten(child) {
    if (Array.isArray(child)) return child.flatMap(flatten)
    if (typeof child === "number") return [String(child)]
    return child && child !== true ? [/** @type {Rendered} */ (child)] : []
}

/** @param {Rendered | undefined} child */
const keyOf = child => (typeof child === "object" ? child.attributes.key : undefined)

/**
 * @param {Element} parent
 * @param {Rendered[]} children
 */
function update(parent, children) {
    const keys = new Set(children.map(keyOf))
    const keyed = new Map([...parent.childNodes].map(node => [keyOf(rendered.get(node)), node]))
    let next = parent.firstChild
    for (const child of children) {
        // Remove obsolete nodes first, or every later sibling would have to move.
        while (next && !keys.has(keyOf(rendered.get(next)))) next = remove(next)
        const key = keyOf(child)
        const found = key === undefined ? next : keyed.get(key)
        keyed.delete(key)
        const node = found && matches(found, child) ? found : create(parent, child)
        if (node === next) next = next.nextSibling
        else parent.insertBefore(node, next)
        if (typeof child === "object") patch(/** @type {Element} */ (node), child)
        else if (node.nodeValue !== child) node.nodeValue = child
    }
    while (next) next = remove(next)
}

/**
 * Removes a node and returns its next sibling.
 * @param {ChildNode} node
 */
function remove(node) {
    const next = node.nextSibling
    node.remove()
    return next
}

/**
 * @param {Node} node
 * @param {Rendered} child
 */
function matches(node, child) {
    if (typeof child === "string") return node.nodeType === Node.TEXT_NODE
    return rendered.get(node)?.tag === child.tag && keyOf(rendered.get(node)) === keyOf(child)
}

/**
 * @param {Element} parent
 * @param {Rendered} child
 */
function create(parent, child) {
    if (typeof child === "string") return document.createTextNode("")
    return document.createElementNS(child.tag === "svg" ? "http://www.w3.org/2000/svg" : parent.namespaceURI, child.tag)
}

/**
 * @param {Element} element
 * @param {VNode} child
 */
function patch(element, child) {
    const before = rendered.get(element)?.attributes ?? {}
    for (const name of Object.keys({ ...before, ...child.attributes })) {
        const value = child.attributes[name]
        if (name === "key" || (before[name] === value && name !== "checked")) continue
        if (name.startsWith("on")) Reflect.set(element, name, value || null)
        else if (PROPERTIES.has(name)) {
            // Assigning the same text would interrupt an input method.
            if (Reflect.get(element, name) !== value) Reflect.set(element, name, value ?? "")
        } else if (value === undefined || value === null || value === false) element.removeAttribute(name)
        else element.setAttribute(name, value === true ? "" : String(value))
    }
    rendered.set(element, child)
    update(element, child.children)
}
