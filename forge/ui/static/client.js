// Requests to the server. The token arrives in the URL's fragment, which a browser never sends, and is then kept
// for this tab alone. A cookie would also go to every other server on 127.0.0.1, such as the lab's own services.

export function takeToken() {
  const token = new URLSearchParams(location.hash.slice(1)).get("token");
  if (!token) return;
  sessionStorage.setItem("token", token);
  history.replaceState(null, "", location.pathname);
}

// Resolve to the response's text. Rejects with an Error whose `status` is set if the server answered.
export async function request(path, query = {}, body = undefined, limitMs = 0) {
  const response = await fetch(`api/${path}?${new URLSearchParams(query)}`, {
    method: body ? "POST" : "GET",
    body: body && JSON.stringify(body),
    signal: limitMs ? AbortSignal.timeout(limitMs) : null,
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
  #round = 0;
  #timer;
  #last;

  // report: called with the parsed answer, or with null and the error.
  // limitMs: the time after which a request without an answer fails.
  constructor(path, intervalMs, report, limitMs = 0) {
    [this.#path, this.#intervalMs, this.#report, this.#limitMs] = [path, intervalMs, report, limitMs];
    document.addEventListener("visibilitychange", () => this.refresh());
  }

  // A query of null stops it.
  follow(query) {
    [this.#query, this.#last] = [query, undefined];
    this.refresh();
  }

  async refresh() {
    const round = ++this.#round;
    clearTimeout(this.#timer);
    if (!this.#query || document.hidden) return;
    const answer = await request(this.#path, this.#query, undefined, this.#limitMs).catch((error) => error);
    if (round !== this.#round) return;
    this.#timer = setTimeout(() => this.refresh(), this.#intervalMs);
    if (answer === this.#last) return;
    this.#last = answer;
    if (answer instanceof Error) this.#report(null, answer);
    else this.#report(JSON.parse(answer), null);
  }
}
