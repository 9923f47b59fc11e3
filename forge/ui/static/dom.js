// Build elements, and update the page in place so that focus, scrolling and selected text survive a refresh.
// Strings only ever become text nodes or attribute values; the page's policy makes the browser refuse markup.

export const byId = (id) => document.getElementById(id);

export const html = (tag, attributes, ...children) => fill(document.createElement(tag), attributes, children);

export const svg = (tag, attributes, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

export const icon = (name) =>
  svg("svg", { class: `icon ${name}`, "aria-hidden": "true" }, svg("use", { href: `#icon-${name}` }));

export const withCode = (words) => words.split("`").map((part, index) => (index % 2 ? html("code", {}, part) : part));

// An attribute that is false or missing is left out. `style` is an object, because the policy forbids the attribute.
function fill(element, { style, ...attributes }, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== false && value != null) element.setAttribute(name, value);
  }
  Object.assign(element.style, style);
  element.append(...present(children));
  return element;
}

const present = (children) => children.flat(Infinity).filter(Boolean);

// Make the parent's children equal to these. Elements are matched by `data-key`, or else in order.
export function render(parent, ...children) {
  const old = new Map(keyed([...parent.childNodes]));
  const wanted = keyed(present(children)).map(([key, node]) => (old.has(key) ? update(old.get(key), node) : node));
  const kept = new Set(wanted);
  for (const node of old.values()) if (!kept.has(node)) node.remove();
  let next = parent.firstChild;
  for (const node of wanted) {
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
}

function keyed(nodes) {
  const seen = new Map();
  return nodes.map((node) => {
    const name = `${node.nodeName} ${node.dataset?.key ?? ""}`;
    seen.set(name, (seen.get(name) ?? 0) + 1);
    return [`${seen.get(name)} ${name}`, node];
  });
}

function update(node, model) {
  if (node.isEqualNode(model)) return node;
  if (node.nodeType === Node.TEXT_NODE) {
    node.data = model.data;
    return node;
  }
  for (const name of node.getAttributeNames()) if (!model.hasAttribute(name)) node.removeAttribute(name);
  for (const { name, value } of model.attributes) {
    if (name === "style") node.style.cssText = value;
    else if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  }
  render(node, [...model.childNodes]);
  return node;
}

// Run a change. If it moves or removes the focused element, focus its successor or the region around it.
export function keepingFocus(change) {
  const focused = document.activeElement;
  const region = focused.closest("#inspector, #map, #timeline");
  change();
  if (!region || document.activeElement === focused) return;
  const same = region.querySelector(`[data-key="${CSS.escape(focused.dataset.key ?? "")}"]`);
  (same ?? (region.matches("[tabindex]") ? region : region.querySelector("button")))?.focus({ preventScroll: true });
}

// Focus the nearest button of the region in the direction of an arrow key.
export function moveFocus(region, key) {
  const [dx, dy] = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] }[key];
  const from = document.activeElement.getBoundingClientRect();
  const gap = (low, high, otherLow, otherHigh) => Math.max(0, otherLow - high + 1, low - otherHigh + 1);
  let best = null;
  let least = Infinity;
  for (const button of region.querySelectorAll("button")) {
    const to = button.getBoundingClientRect();
    const ahead = dx > 0 ? to.left - from.right : dx < 0 ? from.left - to.right : dy > 0 ? to.top - from.bottom : from.top - to.bottom;
    const aside = dx ? gap(from.top, from.bottom, to.top, to.bottom) : gap(from.left, from.right, to.left, to.right);
    if (ahead > -2 && to.width && ahead + 8 * aside < least) [best, least] = [button, ahead + 8 * aside];
  }
  best?.focus();
}
