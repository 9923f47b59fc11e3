// Times, counts and items as text. Times are in Unix seconds.

const CLOCK = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });
const DAY = new Intl.DateTimeFormat(undefined, { month: "short", day: "numeric" });

export const now = () => Date.now() / 1000;

export const clock = (at) => (now() - at < 86400 ? CLOCK : DAY).format(at * 1000);

export function duration(seconds) {
  if (seconds < 1) return `${Math.max(0, seconds).toFixed(1)} s`;
  if (seconds < 120) return `${Math.round(seconds)} s`;
  return seconds < 7200 ? `${Math.round(seconds / 60)} min` : `${Math.round(seconds / 3600)} h`;
}

export const count = (number, noun) => `${number} ${noun}${number === 1 ? "" : "s"}`;

export const healthWord = (health, phase) => (health === "stopped" && phase === "suspended" ? "paused" : health);

export const summary = (item) => (item.is_old ? `${item.summary} (old)` : item.summary);

const USUAL_KINDS = new Set(["Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "Job"]);

// A workload often shares its name with a Service, a forward or a custom resource.
export function nameWithKind(item) {
  if (item.kind === "forward") return item.id;
  return item.parent && !USUAL_KINDS.has(item.caption) ? `${item.caption.toLowerCase()}/${item.name}` : item.name;
}
