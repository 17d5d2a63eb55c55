// Describes elements, and makes the document look like the description. Strings only ever become
// text, so nothing that a node says can be markup.

const SVG = "http://www.w3.org/2000/svg";
/** Pixels that `reveal` leaves around a section. */
const MARGIN = 8;

export const byId = (id) => document.getElementById(id);

const present = (children) => children.flat(Infinity).filter((child) => child || child === 0);

/** Describes an element. Its name may have classes, as in `text.soft.middle`. */
export function h(name, attributes, ...children) {
  const [tag, ...classes] = name.split(".");
  const all = [...classes, attributes.class].filter(Boolean).join(" ");
  return { tag, attributes: { ...attributes, class: all || null }, children };
}

/** Changes only what differs, so that focus, selection and scrolling stay. */
export function show(parent, ...described) {
  const children = present(described);
  children.forEach((child, place) => {
    let node = parent.childNodes[place];
    if (node?.nodeName.toLowerCase() !== (child.tag ?? "#text")) {
      const fresh = create(child.tag, parent);
      if (node) node.replaceWith(fresh);
      else parent.append(fresh);
      node = fresh;
    }
    if (child.tag) update(node, child);
    else if (node.data !== String(child)) node.data = child;
  });
  while (parent.childNodes.length > children.length) parent.lastChild.remove();
}

function create(tag, parent) {
  if (!tag) return document.createTextNode("");
  const isDrawn = tag === "svg" || parent.namespaceURI === SVG;
  return isDrawn ? document.createElementNS(SVG, tag) : document.createElement(tag);
}

function update(element, { attributes, children }) {
  for (const name of element.getAttributeNames()) {
    if (attributes[name] == null) element.removeAttribute(name);
  }
  for (const [name, value] of Object.entries(attributes)) {
    if (value != null && element.getAttribute(name) !== String(value)) element.setAttribute(name, value);
  }
  show(element, children);
}

export const drawing = (width, height, label, ...children) =>
  h("svg", { width, height, role: "img", "aria-label": label }, children);

export const line = (classes, [x1, y1], [x2, y2]) => h("line", { class: classes, x1, y1, x2, y2 });

export const label = (classes, [x, y], text) => h("text", { class: classes, x, y }, text);

/** The head of an arrow that comes from `from`, with its tip at `to`. */
export function arrowhead(from, to) {
  const angle = (Math.atan2(to[1] - from[1], to[0] - from[0]) * 180) / Math.PI;
  return h("path.solid", { d: "M0 0l-9 -4.5v9z", transform: `translate(${to}) rotate(${angle})` });
}

export const cross = ([x, y]) => h("path.thick", { d: `M${x - 4} ${y - 4}l8 8m0 -8l-8 8` });

/** A bar that is filled to a share, with a name and a value above it. */
export function gauge(name, value, share, colour = "main") {
  const filled = h("i", { class: colour, style: `width: ${(100 * Math.min(1, share || 0)).toFixed(1)}%` });
  return h("div.gauge", {}, h("p", {}, h("span", {}, name), h("span.soft", {}, value)), h("div", {}, filled));
}

/** Lets a button keep the focus while it has no use. */
export const enable = (id, isEnabled) => byId(id).setAttribute("aria-disabled", !isEnabled);

/** Scrolls an element's section into view, unless it is all there. The headline and the footer cover the window's edges. */
export function reveal(element) {
  const { top, bottom } = element.closest("section").getBoundingClientRect();
  const [ceiling, floor] = [byId("health").offsetHeight, document.querySelector("footer").getBoundingClientRect().top];
  const [above, below] = [top - ceiling - MARGIN, bottom + MARGIN - floor];
  if (top < ceiling || bottom > floor) scrollBy(0, top < ceiling ? above : Math.min(above, below));
}
