// The lines of the map: each card's port on the network, links, and dependencies.

import { byId, html, icon, render, svg } from "./dom.js";

const ALL_LABELLED = 8; // with more links than these, only faulted and selected ones have a label
const ALL_NEEDS_DRAWN = 20; // with more dependencies than these, only those of the selected card are drawn
const LANE_GAP = 6; // between a card and a wire that passes it
const LABEL_POSITIONS = [0.5, 0.38, 0.62, 0.28, 0.72, 0.2, 0.8];

export function drawWires(view) {
  const { lab, selected } = view;
  const links = lab.items.filter((item) => item.kind === "link");
  byId("network").classList.toggle("wired", links.length + lab.needs.length > 0);
  const ports = findPorts();
  const chosen = ports.get(selected);
  const drawn = new Map();
  const route = (ends, shift) => {
    const [from, to] = ends.map((id) => ports.get(id));
    if (!from || !to || from === to) return null;
    const pair = `${shift} ${[from.id, to.id].sort()}`;
    if (shift && drawn.has(pair)) return null; // services that share a card
    drawn.set(pair, (drawn.get(pair) ?? -1) + 1);
    return { points: curve(from, to, shift, drawn.get(pair)), isNear: from === chosen || to === chosen };
  };
  const routes = links.map((link) => ({ link, ...route(link.ends, 0) })).filter((one) => one.points);
  const needed = new Set(lab.needs.map(String));
  const needs = lab.needs
    .map(([from, to]) => ({ from, to, isMutual: needed.has(`${to},${from}`) }))
    .filter(({ from, to, isMutual }) => !isMutual || from < to)
    .map(({ from, to, isMutual }) => ({ isMutual, ...route([from, to], 18) }))
    .filter(({ points, isNear }) => points && (isNear || lab.needs.length <= ALL_NEEDS_DRAWN));
  const isCrowded = routes.length > ALL_LABELLED;
  const rank = ({ link, isNear }) => (link.id === selected ? 3 : link.health !== "healthy" && link.health !== "absent" ? 2 : +isNear);
  routes.sort((a, b) => rank(a) - rank(b));

  render(
    byId("wires"),
    needs.map(({ points, isNear, isMutual }) =>
      svg("g", { class: `need${isNear ? " near" : ""}` }, line(points), arrow(points, 1), isMutual && arrow(points.toReversed(), 1)),
    ),
    routes.map((one) => wire(one, isCrowded && !rank(one), one.link.id === selected)),
    [...new Set(ports.values())].map((port) => plug(port, lab.items.find((item) => item.id === port.id))),
  );
  render(byId("labels"), labels(routes.filter((one) => !isCrowded || rank(one)).reverse(), selected));
}

// Map each card, and each service in a shared card, to the point where the card joins the network.
function findPorts() {
  const stage = byId("stage").getBoundingClientRect();
  const band = byId("network").getBoundingClientRect();
  const ports = new Map();
  for (const [bank, isUpper] of [[byId("upper"), true], [byId("lower"), false]]) {
    const cards = [...bank.querySelectorAll(".card")];
    const boxes = cards.map((card) => card.getBoundingClientRect());
    const taken = [];
    for (const [index, card] of cards.entries()) {
      const box = boxes[index];
      const middle = box.left + box.width / 2;
      const inTheWay = boxes.filter((other) => (isUpper ? other.top >= box.bottom : other.bottom <= box.top));
      const x = inTheWay.length ? freeLane(middle, inTheWay, taken, band) : middle;
      taken.push(x);
      const members = [...card.querySelectorAll(card.matches(".group") ? ".tile" : ".head")].map((one) => one.dataset.key);
      const port = {
        id: card.matches(".group") ? "" : members[0],
        x: Math.round(x - stage.left),
        y: Math.round((isUpper ? band.top : band.bottom) - stage.top),
        cardX: Math.round(middle - stage.left),
        cardY: Math.round((isUpper ? box.bottom : box.top) - stage.top),
        inward: isUpper ? band.height : -band.height,
      };
      for (const id of members) ports.set(id, port);
    }
  }
  return ports;
}

// Where cards wrap, one in a far row reaches the network beside the nearer cards, on a lane that no other uses.
function freeLane(middle, inTheWay, taken, band) {
  const lanes = inTheWay.flatMap((box) => [box.left - LANE_GAP, box.right + LANE_GAP]);
  const open = lanes.filter((x) => inTheWay.every((box) => x < box.left || x > box.right));
  const cost = (x) => Math.abs(x - middle) + band.width * taken.filter((other) => Math.abs(other - x) < 2 * LANE_GAP).length;
  return open.toSorted((a, b) => cost(a) - cost(b))[0];
}

// The points of a cubic Bézier curve. shift moves its ends off the ports; nth separates curves of one pair.
function curve(from, to, shift, nth) {
  const side = Math.sign(to.x - from.x);
  const [x1, x2] = [from.x + (side || 1) * shift, to.x - (side || -1) * shift];
  const isSameBank = from.y === to.y;
  const depth = isSameBank ? Math.min(0.95, 0.25 + Math.abs(x2 - x1) / 1100 - shift / 200 + nth * 0.28) : 0.55;
  const bulge = isSameBank ? 0 : nth * 90;
  return [[x1, from.y], [x1 + bulge, from.y + from.inward * depth], [x2 + bulge, to.y + to.inward * depth], [x2, to.y]];
}

function pointAt(points, t) {
  const weights = [(1 - t) ** 3, 3 * t * (1 - t) ** 2, 3 * t ** 2 * (1 - t), t ** 3];
  return [0, 1].map((axis) => points.reduce((sum, point, index) => sum + point[axis] * weights[index], 0));
}

const line = ([start, ...rest], attributes = {}) => svg("path", { d: `M${start} C${rest.join(" ")}`, ...attributes });

function arrow(points, t) {
  const [[x0, y0], [x, y]] = [pointAt(points, t - 0.03), pointAt(points, t)];
  const angle = (Math.atan2(y - y0, x - x0) * 180) / Math.PI;
  return svg("path", { class: "arrow", d: "M-8 -4 0 0-8 4z", transform: `translate(${x} ${y}) rotate(${angle})` });
}

function wire({ link, points }, isFaint, isSelected) {
  return svg(
    "g",
    {
      class: `wire is-${link.health}${isFaint ? " faint" : ""}${isSelected ? " selected" : ""}`,
      "data-key": link.id,
      "data-select": link.id,
    },
    line(points, { class: "reach" }),
    line(points),
    link.one_way && arrow(points, 0.9),
  );
}

function plug({ x, y, cardX, cardY }, item) {
  if (item && !item.attached) return null;
  const bend = cardY + Math.sign(y - cardY) * Math.min(LANE_GAP, Math.abs(y - cardY) / 2);
  const middle = x === cardX ? (y + cardY) / 2 : bend;
  return svg(
    "g",
    { class: `plug is-${item?.health}${item?.isolated ? " cut" : ""}` },
    (x !== cardX || !item?.isolated) && svg("path", { d: `M${cardX} ${cardY}V${bend}H${x}V${y}` }),
    item?.isolated && svg("path", { d: `M${cardX - 5} ${middle - 5}l10 10m0 -10l-10 10` }),
    svg("circle", { cx: x, cy: y, r: 4.5 }),
  );
}

// Put each label at the first free place on its curve. The inspector lists the links that get none.
function labels(routes, selected) {
  const stage = byId("stage").getBoundingClientRect();
  const taken = [...byId("network").children].map((text) => {
    const { left, top, width, height } = text.getBoundingClientRect();
    return { x: left + width / 2 - stage.left, y: top + height / 2 - stage.top, width };
  });
  return routes.map(({ link, points }) => {
    const width = link.summary.length * 7 + 36;
    const isFree = ([x, y]) => taken.every((t) => Math.abs(t.x - x) > (t.width + width) / 2 || Math.abs(t.y - y) > 24);
    const [x, y] = LABEL_POSITIONS.map((t) => pointAt(points, t)).find(isFree) ?? [];
    if (x === undefined) return null;
    taken.push({ x, y, width });
    return html(
      "button",
      {
        class: `label is-${link.health}`,
        style: { left: `${Math.round(x)}px`, top: `${Math.round(y)}px` },
        "data-key": link.id,
        "data-select": link.id,
        "aria-pressed": String(link.id === selected),
        "aria-label": `link ${link.name}: ${link.health}, ${link.summary}`,
        title: link.name,
      },
      link.health !== "healthy" && icon(link.health),
      link.summary,
    );
  });
}
