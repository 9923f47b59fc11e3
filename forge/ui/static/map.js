// The map: cards for clusters and services on both banks of the lab network. Wires run only inside the network,
// so none crosses a card, however many there are.

import { byId, html, icon, render } from "./dom.js";
import { count, nameWithKind, summary } from "./text.js";
import { drawWires } from "./wires.js";

const NAMED_IN_CLUSTER = 12; // with more workloads than these, healthy ones shrink to their icons
const NAMED_IN_LAB = 60;
const SERVICE_CARDS = 6; // more services than this share one card
const NEEDS_ATTENTION = new Set(["failing", "faulted"]);

export function drawMap(view) {
  const { lab } = view;
  const ofKind = (kind) => lab.items.filter((item) => item.kind === kind);
  const workloads = lab.items.filter(
    (item) => item.parent && (!item.system || view.showSystem || NEEDS_ATTENTION.has(item.health)),
  );
  const clusters = ofKind("cluster").map((cluster) => {
    const own = workloads.filter((item) => item.parent === cluster.id);
    return card(view, cluster, own, own.length > NAMED_IN_CLUSTER || workloads.length > NAMED_IN_LAB);
  });
  const all = ofKind("service");
  const services = all.length > SERVICE_CARDS ? [serviceGroup(view, all)] : all.map((item) => card(view, item, []));
  const cards = [...clusters, ...services];
  const fitsOneBank = clusters.length && services.length && clusters.length <= 4;
  const split = fitsOneBank ? clusters.length : Math.ceil(cards.length / 2);

  byId("stage").hidden = !cards.length;
  byId("stage").classList.toggle("crowded", split > 4);
  render(byId("upper"), cards.slice(0, split));
  render(byId("lower"), cards.slice(split));
  render(
    byId("network"),
    html("span", {}, "lab network ", html("code", {}, lab.subnet)),
    lab.needs.length > 0 && html("span", { class: "legend" }, "depends on"),
  );
  drawWires(view);
}

function card(view, item, workloads, dense = false) {
  const healthy = workloads.filter((one) => one.health === "healthy").length;
  const dimmed = ![item, ...workloads].some((one) => matches(view, one));
  const named = (one) => !dense || NEEDS_ATTENTION.has(one.health) || (view.filter && matches(view, one));
  return html(
    "div",
    { class: `card ${item.kind} is-${item.health}${dimmed ? " dimmed" : ""}`, "data-key": `card ${item.id}` },
    html(
      "button",
      { class: "head", ...selectable(view, item) },
      html("span", { class: "title" }, icon(item.kind), html("b", {}, item.name), item.drift.length > 0 && icon("drift")),
      html(
        "span",
        { class: "state" },
        icon(item.health),
        html("span", {}, summary(item)),
        workloads.length > 0 && html("small", { title: "Healthy workloads and addresses" }, `${healthy}/${workloads.length}`),
      ),
      item.kind === "service" && item.caption && html("code", {}, item.caption),
    ),
    workloads.length > 0 && html("div", { class: "tiles" }, workloads.map((one) => tile(view, one, named(one)))),
  );
}

function serviceGroup(view, services) {
  return html(
    "div",
    { class: "card group", "data-key": "services" },
    html("div", { class: "head" }, html("span", { class: "title" }, icon("service"), html("b", {}, count(services.length, "service")))),
    html("div", { class: "tiles" }, services.map((item, index) => tile(view, item, true, index === 0))),
  );
}

// Tab stops at cards, and the arrow keys reach the tiles.
function tile(view, item, named, isTabStop = false) {
  return html(
    "button",
    {
      class: `tile is-${item.health}${named ? " named" : ""}${matches(view, item) ? "" : " dimmed"}`,
      tabindex: isTabStop || item.id === view.selected ? 0 : -1,
      ...selectable(view, item),
    },
    icon(item.drift.length && !named ? "drift" : item.health),
    named && [html("span", {}, nameWithKind(item)), item.drift.length > 0 && icon("drift"), html("small", {}, summary(item))],
  );
}

function selectable(view, item) {
  const state = `${item.health}, ${summary(item)}${item.drift.length ? ", drifted" : ""}`;
  return {
    "data-key": item.id,
    "data-select": item.id,
    "data-old": item.is_old && "",
    "aria-pressed": String(item.id === view.selected),
    "aria-label": `${item.kind} ${item.name}: ${state}`,
    title: `${item.name}: ${state}`,
  };
}

function matches({ filter }, item) {
  const text = `${item.id} ${item.health} ${item.summary} ${item.drift.length ? "drifted" : ""}`.toLowerCase();
  return filter.toLowerCase().split(" ").every((word) => text.includes(word));
}
