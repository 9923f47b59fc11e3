// Requests to the server. The token arrives in the URL's fragment, which a browser never sends, and is then kept
// for this tab alone. A cookie would also go to every other server on 127.0.0.1, such as the lab's own services.

export function takeToken() {
  const token = new URLSearchParams(location.hash.slice(1)).get("token");
  if (!token) return;
  sessionStorage.setItem("token", token);
  history.replaceState(null, "", location.pathname);
}

// Resolve to the response's text. Rejects with an Error whose `status` is set if the server answered.
export async function request(path, query = {}, body = undefined, signal = null) {
  const response = await fetch(`api/${path}?${new URLSearchParams(query)}`, {
    method: body ? "POST" : "GET",
    body: body && JSON.stringify(body),
    signal,
    headers: { Authorization: `Bearer ${sessionStorage.getItem("token")}` },
  });
  const text = await response.text();
  if (!response.ok) throw Object.assign(new Error(text), { status: response.status });
  return text;
}

// Repeat a request while the tab is visible, one at a time, and report each answer that differs from the last.
export class Poller {
  #path;
  #intervalMs;
  #report;
  #limitMs;
  #query = null;
  #pending = new AbortController();
  #timer;
  #last;

  // report: called with the parsed answer, or with null and the error.
  // limitMs: the time after which a request without an answer fails.
  constructor(path, intervalMs, report, limitMs = 0) {
    [this.#path, this.#intervalMs, this.#report, this.#limitMs] = [path, intervalMs, report, limitMs];
    document.addEventListener("visibilitychange", () => this.refresh());
  }

  // A query of null stops it. With a delay, the request is sent only if no other query follows within that time.
  follow(query, delayMs = 0) {
    [this.#query, this.#last] = [query, undefined];
    this.#cancel();
    if (delayMs) this.#timer = setTimeout(() => this.refresh(), delayMs);
    else this.refresh();
  }

  #cancel() {
    clearTimeout(this.#timer);
    this.#pending.abort();
    this.#pending = new AbortController();
  }

  async refresh() {
    this.#cancel();
    if (!this.#query || document.hidden) return;
    const cancelled = this.#pending.signal;
    const signal = this.#limitMs ? AbortSignal.any([cancelled, AbortSignal.timeout(this.#limitMs)]) : cancelled;
    const answer = await request(this.#path, this.#query, undefined, signal).catch((error) => error);
    if (cancelled.aborted) return;
    this.#timer = setTimeout(() => this.refresh(), this.#intervalMs);
    if (answer === this.#last) return;
    this.#last = answer;
    if (answer instanceof Error) this.#report(null, answer);
    else this.#report(JSON.parse(answer), null);
  }
}
