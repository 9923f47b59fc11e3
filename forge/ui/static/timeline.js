// What is running now, and what has happened: a row for each entry, newest first, with a bar on a shared axis.

import { byId, html, icon, render, withCode } from "./dom.js";
import { clock, duration, now } from "./text.js";

const WINDOWS_S = [60, 180, 300, 900, 1800, 3600, 21600, 86400];
const IN_WINDOW = 6; // the axis reaches back to this many entries
const ACTIVE_SHOWN = 6;
const OVERDUE_S = 10; // as in `status`

export function drawRun({ run }) {
  const action = ({ key, verb, since }) =>
    html("li", { "data-key": key }, `${verb} `, html("code", {}, key), html("small", {}, duration(now() - since)));
  render(
    byId("run"),
    run && [
      icon("starting"),
      html("b", {}, run.command),
      html("span", {}, run.total ? `${run.done} of ${run.total} done${run.failed ? `, ${run.failed} failed` : ""}` : "in progress"),
      html("progress", { max: run.total || 1, value: run.done, "aria-label": `Progress of ${run.command}` }),
      html("small", {}, duration(now() - run.since)),
      html(
        "ul",
        {},
        run.active.slice(0, ACTIVE_SHOWN).map(action),
        run.active.length > ACTIVE_SHOWN && html("li", {}, `and ${run.active.length - ACTIVE_SHOWN} more`),
      ),
    ],
  );
}

function length({ at, until, ends_at: endsAt }, time) {
  if (until) return until === at ? "" : duration(until - at);
  if (!endsAt) return "ongoing";
  if (endsAt > time) return `${duration(endsAt - time)} left`;
  return time > endsAt + OVERDUE_S ? "overdue" : "ending";
}

export function drawTimeline({ timeline, items }) {
  const end = now();
  const reach = end - Math.min(end, ...timeline.slice(0, IN_WINDOW).map((entry) => entry.at));
  const span = WINDOWS_S.find((seconds) => seconds >= reach) ?? WINDOWS_S.at(-1);
  const percent = (at) => `${Math.min(100, Math.max(0, ((end - at) / span) * 100)).toFixed(1)}%`;
  const subjects = new Map([...items.flatMap((item) => item.faults.map((name) => [name, item.id])), ...items.map(({ id }) => [id, id])]);
  // A network fault is named MODE:TARGET[:PEERS], and stays on the timeline after its item has forgotten it.
  const subject = (name, target = name.split(":")[1]) =>
    [name, target, `service/${target}`, `cluster/${target}`].map((key) => subjects.get(key)).find(Boolean);
  const row = (entry, index) =>
    html(
      "button",
      {
        class: `entry is-${entry.health}`,
        tabindex: index ? -1 : 0,
        "data-key": `${entry.at} ${entry.item}`,
        "data-select": subject(entry.item),
        title: `${entry.text} ${entry.detail}`.trim(),
      },
      html("time", {}, clock(entry.at)),
      icon(entry.health),
      html("span", {}, html("b", {}, entry.text), " ", withCode(entry.detail)),
      html("small", {}, length(entry, end)),
      html(
        "span",
        { class: "track" },
        (entry.until ?? end) > end - span &&
          html("i", { style: { left: `min(100% - 6px, 100% - ${percent(entry.at)})`, right: percent(entry.until ?? end) } }),
      ),
    );
  render(
    byId("timeline"),
    html(
      "div",
      { class: "axis" },
      html("h3", {}, "Timeline"),
      timeline.length > 0 && html("span", {}, html("small", {}, `${duration(span)} ago`), html("small", {}, "now")),
    ),
    timeline.length ? timeline.map(row) : html("p", { class: "note" }, "Commands, faults and changes of health appear here."),
  );
}
