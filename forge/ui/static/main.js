// The page's state, its requests and its input. Everything on the page is drawn from `view`.

import { Poller, request, takeToken } from "./client.js";
import { byId, html, icon, keepingFocus, moveFocus, render, withCode } from "./dom.js";
import { drawInspector } from "./inspector.js";
import { drawMap } from "./map.js";
import { count, healthWord } from "./text.js";
import { drawRun, drawTimeline } from "./timeline.js";
import { drawWires } from "./wires.js";

const HEALTHS = ["healthy", "starting", "removing", "failing", "stopped", "unknown", "absent"];
const ANSWER_WITHIN_MS = 7000;
const TYPING_PAUSE_MS = 250;

const view = {
  lab: null,
  disconnected: null, // a notice, while the server does not answer
  selected: "", // an item's id; empty for the whole lab
  filter: "",
  showSystem: false,
  details: null,
  log: null,
  isMerged: false, // the merged log takes the place of the lab's details
  logQuery: {},
  answered: "", // the search that `log` is the answer to
  offers: null,
  choices: {},
  hasNewChoices: false, // `offers` are still those of the earlier choices
  running: new Map(), // the page's unfinished commands, each with the start time of the run that it waits for
  awaitsRestore: false, // a fault was just injected, and its Restore is yet to be scrolled into view
  failure: null,
  copied: null, // the command that was just copied, and whether that worked
};

const lab = new Poller("lab", 1000, (answer, error) => {
  const isFirst = answer && !view.lab;
  view.lab = answer ?? view.lab;
  if (answer && view.disconnected && view.failure?.isUnanswered) view.failure = null;
  view.disconnected = error && connectionNotice(error);
  if (isFirst) select(sessionStorage.getItem("selected") ?? "");
  const isRead = answer?.items.every((item) => item.summary !== "reading");
  if (view.selected && isRead && !answer.items.some((item) => item.id === view.selected)) select("");
  draw();
  if (answer) offers.refresh();
}, ANSWER_WITHIN_MS);
const details = new Poller("details", 4000, (answer) => show({ details: answer }));
const log = new Poller("log", 1000, (answer, error) =>
  show({ log: answer ?? { problem: error.status ? error.message : "The server does not answer." }, answered: view.logQuery.search ?? "" }),
);
const offers = new Poller("offers", 60000, (answer) => show({ offers: answer, hasNewChoices: false }));

function connectionNotice({ status, message }) {
  if (status === 401) return { title: "This page needs its token", text: "Open the whole address that `praxis-forge ui` printed." };
  if (status) return { title: "The lab cannot be read", text: message };
  return { title: "`praxis-forge ui` does not answer", text: "This is the last state that it sent. If it has ended, start it again and open the new address." };
}

function draw() {
  const notices = [view.disconnected, ...(view.lab?.notices ?? [])].filter(Boolean);
  document.body.classList.toggle("stale", Boolean(view.disconnected));
  render(byId("notices"), notices.map(notice));
  if (!view.lab) return;
  keepingFocus(() => {
    drawHeader(view.lab);
    drawRun(view.lab);
    drawMap(view);
    drawTimeline(view.lab);
    drawInspector(view);
  });
}

function show(change) {
  Object.assign(view, change);
  if (view.lab) keepingFocus(() => drawInspector(view));
  const restore = view.awaitsRestore && byId("inspector").querySelector(".restore");
  if (restore) {
    view.awaitsRestore = false;
    restore.scrollIntoView({ block: "nearest" });
  }
}

function notice({ health = "failing", title, text, excerpt }) {
  return html(
    "div",
    { class: `notice is-${health}` },
    icon(health),
    html("p", {}, html("b", {}, withCode(title)), " ", withCode(text)),
    excerpt && html("pre", { tabindex: 0 }, excerpt),
  );
}

function drawHeader({ name, phase, items, faults }) {
  const shown = items.filter((item) => !item.system || view.showSystem || item.health === "failing");
  const parts = shown.filter((item) => item.kind !== "link");
  const drifted = shown.filter((item) => item.drift.length).length;
  const total = (health, number, text = `${number} ${healthWord(health, phase)}`) =>
    number > 0 && html("span", { class: `pill is-${health}`, "data-key": health }, icon(health), text);
  document.title = `${name} · Forge`;
  byId("name").textContent = name;
  byId("merge").hidden = !items.some((item) => item.kind === "service" || item.kind === "workload");
  byId("system-choice").hidden = !items.some((item) => item.system);
  render(
    byId("totals"),
    HEALTHS.map((health) => total(health, parts.filter((item) => item.health === health).length)),
    total("faulted", faults.length, count(faults.length, "fault")),
    total("drift", drifted, `${drifted} drifted`),
  );
}

function followLog(change, delayMs = 0) {
  log.follow(Object.assign(view.logQuery, change), delayMs);
}

function select(id, isMerged = false) {
  const kind = view.lab?.items.find((item) => item.id === id)?.kind;
  Object.assign(view, { selected: id, details: null, log: null, offers: null, choices: {}, failure: null, awaitsRestore: false });
  sessionStorage.setItem("selected", id);
  details.follow(id ? { id } : null);
  view.logQuery = isMerged ? { merged: 1 } : { id };
  if (byId("search")) byId("search").value = "";
  view.isMerged = isMerged;
  document.body.classList.toggle("merged", isMerged);
  log.follow(isMerged || (id && (!kind || kind === "service" || kind === "workload")) ? view.logQuery : null);
  offers.follow({ id });
  byId("inspector").scrollTo({ top: 0 });
  draw();
}

// The server runs the command only if it is still the one that the button shows.
async function act(action) {
  const isWanted = (offer) => offer.action === action;
  const group = view.offers.findIndex((one) => one.offers.some(isWanted));
  const shown = view.offers[group].offers.find(isWanted).command;
  // A server that does not answer would run the command whenever it wakes.
  if (view.disconnected || view.running.has(shown)) return;
  const [id, choices] = [view.selected, { ...view.choices }];
  view.running.set(shown, view.lab.run?.since);
  show({ failure: null });
  try {
    const current = view.hasNewChoices ? JSON.parse(await request("offers", { id, ...choices })) : view.offers;
    const { command = "" } = current.flatMap((one) => one.offers).find(isWanted) ?? {};
    await request("fault", {}, { id, choices, command });
    announce(`Done: ${command}`);
    view.awaitsRestore = id === view.selected && !action.startsWith("restore");
  } catch (error) {
    const text = error.status ? error.message : "The server did not answer, so the command may or may not have run.";
    const isShown = id === view.selected;
    view.failure = { group: isShown ? group : 0, text: isShown ? text : `${shown}\n${text}`, isUnanswered: !error.status };
  }
  view.running.delete(shown);
  show({});
  for (const poller of [lab, details, offers]) poller.refresh();
}

function announce(text) {
  byId("announcer").textContent = text;
}

function confirmCopy(command, text) {
  announce(text);
  show({ copied: { command, text } });
  setTimeout(() => view.copied?.command === command && show({ copied: null }), 2000);
}

function goBack() {
  const onMap = byId("map").querySelector('[aria-pressed="true"]');
  if (!onMap || byId("map").contains(document.activeElement)) select("");
  (onMap ?? byId("map").querySelector("button"))?.focus();
}

function showMergedLog() {
  if (byId("merge").hidden) return;
  select("", true);
  byId("search")?.focus();
}

function setTheme(theme) {
  if (theme) document.documentElement.dataset.theme = theme;
}

document.addEventListener("click", ({ target }) => {
  const { select: id, action, copy } = target.closest("[data-select], [data-action], [data-copy]")?.dataset ?? {};
  if (id !== undefined) select(id);
  // On a phone, the details are below the map.
  if (id && byId("inspector").offsetLeft === 0) byId("inspector").scrollIntoView();
  if (action) act(action);
  if (copy) navigator.clipboard.writeText(copy).then(() => confirmCopy(copy, "Copied"), () => confirmCopy(copy, "Not copied"));
});

document.addEventListener("input", ({ target }) => {
  if (target.id === "source") followLog({ source: target.value });
  if (target.id === "search") followLog({ search: target.value }, TYPING_PAUSE_MS);
  if (target.dataset.choice) {
    view.choices[target.dataset.choice] = target.value;
    view.hasNewChoices = true;
    offers.follow({ id: view.selected, ...view.choices });
  }
  if (target.closest("header")) {
    Object.assign(view, { filter: byId("filter").value.trim(), showSystem: byId("system").checked });
    draw();
  }
});

document.addEventListener("keydown", (event) => {
  const { key, target } = event;
  const region = target.closest("[data-arrows]");
  const isTyping = target.matches("input[type=search], select");
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  if (key === "Enter" && target.id === "filter") {
    (byId("map").querySelector(".tile:not(.dimmed)") ?? byId("map").querySelector(".card:not(.dimmed) button"))?.focus();
  } else if (key === "Escape" && !(target.type === "search" && target.value)) goBack();
  else if (isTyping) return;
  else if (key === "/") byId("filter").select();
  else if (key === "l") showMergedLog();
  else if (key === "d") byId("inspector").focus();
  else if (key.startsWith("Arrow") && region) moveFocus(region, key);
  else return;
  event.preventDefault();
});

byId("merge").addEventListener("click", showMergedLog);

byId("theme").addEventListener("click", () => {
  const isDark = getComputedStyle(document.documentElement).colorScheme === "dark";
  sessionStorage.setItem("theme", isDark ? "light" : "dark");
  setTheme(sessionStorage.getItem("theme"));
});

// Scrolling does not bubble. Back at its end, a log follows again.
document.addEventListener("scrollend", ({ target }) => target.id === "log" && show({}), true);

// The address of a restarted server differs only in its fragment, which does not reload the page.
addEventListener("hashchange", () => {
  takeToken();
  lab.refresh();
});

new ResizeObserver(() => view.lab && keepingFocus(() => drawWires(view))).observe(byId("stage"));

let ticks = 0;
setInterval(() => {
  if (!view.lab || view.disconnected || document.hidden) return;
  drawRun(view.lab);
  if (++ticks % 5 === 0 || view.lab.timeline.some((entry) => entry.ends_at)) keepingFocus(() => drawTimeline(view.lab));
}, 1000);

takeToken();
setTheme(sessionStorage.getItem("theme"));
lab.follow({});
offers.follow({ id: "" });
