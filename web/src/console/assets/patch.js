// Updates part of a page in place. Nodes that remain keep their focus, text selection, input and open state.

/**
 * Returns what identifies a node among its siblings. A row is identified by its first link, so that a ticked box stays with
 * its instance when the order changes. A link is identified by its target, so that a focused button never becomes another.
 * @param {Node} node
 * @returns {string}
 */
function keyOf(node) {
  if (!(node instanceof Element)) return node.nodeName;
  const link = node.matches("tr, li") ? node.querySelector("a")?.getAttribute("href") : "";
  const box = node.matches("[type=checkbox]") ? node.getAttribute("value") : "";
  return [node.nodeName, node.id, node.getAttribute("name"), node.getAttribute("href"), link, box].join();
}

/**
 * @param {Node} node
 * @param {Node} wanted
 */
function patchNode(node, wanted) {
  if (node.isEqualNode(wanted)) return;
  if (!(node instanceof Element && wanted instanceof Element)) {
    node.nodeValue = wanted.nodeValue;
    return;
  }
  for (const name of node.getAttributeNames()) {
    if (name !== "open" && !wanted.hasAttribute(name)) node.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  }
  patchChildren(node, wanted);
}

/**
 * @param {Node} parent
 * @param {Node} wanted
 */
function patchChildren(parent, wanted) {
  /** @type {Map<string, ChildNode[]>} */
  const unused = new Map();
  for (const child of parent.childNodes) {
    const key = keyOf(child);
    if (!unused.get(key)?.push(child)) unused.set(key, [child]);
  }
  const children = [...wanted.childNodes].map((child) => {
    const existing = unused.get(keyOf(child))?.shift();
    if (existing) patchNode(existing, child);
    return existing ?? child;
  });
  for (const child of [...unused.values()].flat()) child.remove();
  let next = parent.firstChild;
  for (const child of children) {
    if (child === next) next = next.nextSibling;
    else parent.insertBefore(child, next);
  }
}

/**
 * Gives an element the content that the server has rendered.
 * @param {Element} part
 * @param {string} html
 */
export function patch(part, html) {
  const template = document.createElement("template");
  template.innerHTML = html;
  patchChildren(part, template.content);
  document.dispatchEvent(new Event("patched"));
}
