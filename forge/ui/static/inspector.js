// The side panel: the selected item, or the whole lab.

import { byId, html, icon, render, withCode } from "./dom.js";
import { clock, healthWord, nameWithKind, summary } from "./text.js";

const LISTED = 30;

export function drawInspector(view) {
  const item = view.lab.items.find((one) => one.id === view.selected);
  const log = byId("log");
  const isFollowing = !log || log.scrollHeight - log.scrollTop - log.clientHeight < 8;
  const isReading = !isFollowing || (log && !getSelection().isCollapsed && log.contains(getSelection().anchorNode));
  const held = isReading && log.dataset.key === logKey(view) ? log.textContent : null;
  render(byId("inspector"), item ? itemPanel(view, item, held) : labPanel(view, held));
  for (const one of byId("inspector").querySelectorAll("[data-choice]")) one.value = view.choices[one.dataset.choice] ?? one.value;
  if (held === null) byId("log")?.scrollTo({ top: byId("log").scrollHeight });
}

function labPanel(view, heldLog) {
  const { items, drift } = view.lab;
  const troubled = items.filter((item) => item.health === "failing" || item.health === "faulted");
  if (view.isMerged) {
    const close = html("button", { class: "quiet", "data-select": "", "aria-label": "Close the logs" }, icon("close"));
    const heading = [html("small", {}, view.lab.name), html("h2", {}, "All logs"), close];
    return [html("div", { class: "heading", "data-key": "merged" }, heading), logs(view, heldLog)];
  }
  return [
    html("div", { class: "heading", "data-key": "lab" }, html("small", {}, "lab"), html("h2", {}, view.lab.name)),
    facts([["State", view.lab.phase], ["Runtime", view.lab.runtime], ["Network", view.lab.subnet]]),
    section("Needs attention", itemList(troubled)),
    faults(view),
    section("Drift", lines(drift)),
    section("Keys", facts([
      ["Tab", "next card or panel"], ["Arrows", "move on the map"], ["Enter", "select"],
      ["d", "go to the details"], ["Esc", "back to the map"], ["/", "filter"], ["l", "all logs"],
    ])),
  ];
}

const kindOf = (item) => ({ workload: item.caption, loadBalancer: "load balancer" })[item.kind] ?? item.kind;

function itemPanel(view, item, heldLog) {
  const { details } = view;
  const links = view.lab.items.filter((one) => one.ends.includes(item.id));
  return [
    html(
      "div",
      { class: "heading", "data-key": item.id },
      html("small", {}, [kindOf(item), item.parent].filter(Boolean).join(" in ")),
      html("h2", {}, item.name),
      html("button", { class: "quiet", "data-select": "", "aria-label": "Close the details" }, icon("close")),
      html("span", { class: `pill is-${item.health}` }, icon(item.health), [...new Set([healthWord(item.health, view.lab.phase), item.summary])].join(" · ")),
      item.reason && html("p", {}, withCode(item.reason)),
      item.is_old && html("p", { class: "note" }, "This is from an earlier check. None can run now, as during a command."),
    ),
    section("Drift", lines(item.drift)),
    faults(view),
    details?.problem && html("p", { class: "note", "data-key": "problem" }, details.problem),
    section("Addresses", details && facts(details.addresses, "code")),
    (item.kind === "service" || item.kind === "workload") && logs(view, heldLog),
    faults(view, 1),
    section("Events", details?.events.length > 0 && html("ol", { class: "events" }, details.events.map(event))),
    section("About", details && facts(details.facts)),
    section("Links", itemList(links)),
  ];
}

// A service's network faults come after its log. Every Restore comes before it.
function faults({ lab, offers, choices, running, disconnected, failure, copied }, group = 0) {
  const shown = offers?.[group];
  const failed = failure?.group === group;
  const choice = ({ name, label, values }) =>
    html(
      "label",
      { "data-key": name },
      label,
      html(
        "select",
        { "data-choice": name, "data-key": `choice ${name}` },
        values.map(([value, text]) => html("option", { value, "data-key": value, selected: value === choices[name] && "" }, text)),
      ),
    );
  const isWaiting = (command) => lab.run && (lab.run.since === running.get(command) || !/^(fault|restore)/.test(lab.run.command));
  const offer = ({ action, label, command }) =>
    html(
      "div",
      { class: "offer", "data-key": `offer ${action}` },
      html(
        "button",
        {
          class: action.startsWith("restore") ? "restore" : "inject",
          "data-action": action,
          "data-key": `action ${action}`,
          "aria-disabled": (running.has(command) || Boolean(disconnected)) && "true",
          "aria-description": command,
        },
        running.has(command) ? (isWaiting(command) ? "Waiting…" : "Working…") : label,
      ),
      html("code", {}, command),
      copied?.command === command && html("small", {}, copied.text),
      html("button", { class: "quiet", "data-copy": command, "aria-label": `Copy the command: ${label}`, title: "Copy" }, icon("copy")),
    );
  return section(
    shown?.title ?? "Faults",
    (shown || failed) && [
      failed && html("pre", { class: "failure", role: "alert" }, failure.text),
      shown?.choices.length > 0 && html("div", { class: "choices" }, shown.choices.map(choice)),
      shown?.offers.map(offer),
    ],
  );
}

const logKey = (view) => `log ${view.selected} ${view.log?.source} ${view.answered}`;

// held: the text to keep, while the reader has scrolled up or selected some.
function logs(view, held) {
  const { sources = [], source, text, problem } = view.log ?? {};
  const shown = held ?? (view.log ? text || (view.answered ? "No line matches." : "No output yet.") : "Reading…");
  const option = (name) => html("option", { value: name, "data-key": name, selected: name === source && "" }, name);
  return section(
    "Logs",
    [
      sources.length > 1 && html("select", { id: "source", "aria-label": "Container" }, sources.map(option)),
      html("input", { id: "search", type: "search", placeholder: "Search", "aria-label": "Search the log", autocomplete: "off", "data-key": `search ${view.selected}` }),
      problem
        ? html("p", { class: "note" }, problem)
        : html(
            "pre",
            { id: "log", tabindex: 0, role: "region", "aria-label": "Log", "data-key": logKey(view) },
            shown.split(/(?<=\n)/).map((line) => html("span", {}, marked(line, view.answered))),
          ),
    ],
    !problem && (held === null ? "following" : "paused while you read"),
  );
}

function marked(line, search) {
  const words = search.split(/\s+/).filter(Boolean);
  if (words.length === 0) return line;
  const literal = words.map((word) => word.replace(/[.*+?^${}()|[\]\\]/g, "\\$&"));
  const parts = line.split(new RegExp(`(${literal.join("|")})`, "i"));
  return parts.map((part, index) => (index % 2 ? html("mark", {}, part) : part));
}

const event = ({ at, text, warning }) =>
  html("li", {}, html("time", {}, at ? clock(at) : ""), html("span", {}, warning && [icon("failing"), " "], withCode(text)));

const section = (title, content, aside) =>
  content && html("section", { "data-key": title }, html("h3", {}, title, aside && html("small", {}, aside)), content);

function facts(pairs, tag = "span") {
  const known = pairs.filter(([, value]) => value);
  const rows = known.map(([name, value]) => [html("dt", {}, name), html("dd", {}, html(tag, {}, value))]);
  return known.length > 0 && html("dl", {}, rows);
}

const more = (all) => all.length > LISTED && html("li", { class: "note" }, `and ${all.length - LISTED} more`);

const lines = (texts) =>
  texts.length > 0 &&
  html("ul", { class: "drifts" }, texts.slice(0, LISTED).map((text) => html("li", {}, icon("drift"), html("span", {}, text))), more(texts));

function itemList(items) {
  const row = (item) =>
    html(
      "button",
      { class: `tile named is-${item.health}`, "data-select": item.id, "data-key": `listed ${item.id}` },
      icon(item.health),
      html("span", {}, item.parent ? `${item.parent.replace("cluster/", "")} / ${nameWithKind(item)}` : item.name),
      html("small", {}, summary(item)),
    );
  const rows = items.slice(0, LISTED).map((item) => html("li", { "data-key": item.id }, row(item)));
  return items.length > 0 && html("ul", { class: "items" }, rows, more(items));
}
