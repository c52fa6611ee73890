// Every update of a page goes through this file. It only touches what differs, so focus, scrolling, ticks, input and open dialogs stay.

/** Gives a node these children. It never moves the one with the focus, which would lose it. */
export function placeChildren(parent, children) {
  const wanted = new Set(children);
  for (const old of [...parent.childNodes]) if (!wanted.has(old)) old.remove();
  let next = parent.firstChild;
  for (const child of children) {
    if (child === next || child.contains(document.activeElement)) next = child.nextSibling;
    else parent.insertBefore(child, next);
  }
}

/** Makes a node's children look like others. It reuses the child with the same id, or else the next one of the same kind. */
export function morphChildren(parent, models) {
  const identify = node => (node.id ? `#${node.id}` : `${node.nodeName} ${node.classList?.[0]}`);
  const unused = Map.groupBy(parent.childNodes, identify);
  placeChildren(
    parent,
    models.map(model => morph(unused.get(identify(model))?.shift(), model)),
  );
}

/** Scripts own the elements with data-keep, and the user decides what is `open`. */
function morph(node, model) {
  if (!node) return model;
  if (node.nodeType !== Node.ELEMENT_NODE) {
    if (node.data !== model.data) node.data = model.data;
    return node;
  }
  if (node.hasAttribute('data-keep')) return node;
  for (const name of new Set([...node.getAttributeNames(), ...model.getAttributeNames()])) {
    const value = model.getAttribute(name);
    if (name === 'open' || value === node.getAttribute(name)) continue;
    if (value === null) node.removeAttribute(name);
    else if (name === 'style')
      node.style.cssText = value; // the security policy forbids the attribute
    else node.setAttribute(name, value);
  }
  morphChildren(node, [...model.childNodes]);
  return node;
}

export const parsePage = html => new DOMParser().parseFromString(html, 'text/html');

/** Makes the open page look like a parsed one. */
export function morphPage(page) {
  document.title = page.title;
  morphChildren(document.body, [...page.body.childNodes]);
}
