"""The gateway's promises, checked against what the servers, the clients and the log see."""

import logging
import math
from collections import Counter, defaultdict
from contextlib import contextmanager
from dataclasses import dataclass, field

from tests.edge.kit.model_servers import now

TIMEOUT_S = 20
# How long a recovery may go unnoticed: an unanswered probe, the pause after it, and a health check.
RECOVERY_S = 15
MOMENT_S = 0.1
TOGETHER_S = 0.005  # less than a server takes to answer
IDLE_S = 1.5
# Five errors in a row, and those that arrive before the probe is answered.
TOLERATED_ERRORS = 8
LINES = 8  # tenants times models
LIMITED = "kim"  # the tenant with a budget
FROZEN_S = 30
NOTICE_S = 4  # the wait before a check, and the steps in which silence is measured
THAW_S = 1.5
THAWED = "a server that thaws gets its traffic back"
SILENT = "answers neither checks nor requests"


@dataclass
class Ask:
    """A client's request. overtaken: how often a later one took a slot while this was first in its line."""

    prompt: str
    tenant: str
    key: str
    model: str
    at: float
    sent_to: list = field(default_factory=list)
    sent_at: float = math.inf
    is_over: bool = False
    overtaken: int = 0

    @property
    def is_waiting(self):
        """Whether it waits for a server. A tenant with a budget may be waiting for that instead."""
        return not self.is_over and not self.sent_to and self.tenant != LIMITED


class Rules(logging.Handler):
    """broken: the first breach of each rule. seen: how often each situation arose.

    keeps_rank: the gateway uses the first server that works.
    checks_freezes: the servers have a `freeze_check`. ends_requests: it is written as true.
    busy_since: since when a server has worked without output, and without a thread to answer a GET.
    """

    def __init__(self, *, may_spill):
        super().__init__()
        self.may_spill = may_spill
        self.keeps_rank = False
        self.checks_freezes = True
        self.ends_requests = False
        self.busy_since = {}
        self.broken = {}
        self.seen = Counter()
        self.asks = {}
        self.revoked = {}
        self.retried = set()
        self.stopped_at = math.inf
        self._ill_at = defaultdict(lambda: -math.inf)
        self._frozen_since = {}
        self._awaited_since = {}
        self._idle_since = {}
        self._first_limited_at = math.inf
        self._errors = Counter()
        self._first_error_at = {}
        self._circuits = {}
        self._logged = {}
        self._reasons = {}
        self._by_cluster = {}

    def configured(self, servers, fallback, ceiling):
        self.servers = servers
        self.fallback = fallback
        self.ceiling = ceiling
        self._configured_at = now()
        self._idle_since.clear()
        for server in servers["a"]:
            self._by_cluster[f"127.0.0.1-{server.port}"] = server

    def check(self, holds, rule, detail):
        if not holds:
            self.broken.setdefault(rule, f"at {now():.2f} s: {detail}")

    def was_ill(self, server):
        return server.ailment is not None or now() - self._ill_at[server] < RECOVERY_S

    def on_request(self, server, request, body):
        ask = self.asks.get(body["messages"][0]["content"]) if "messages" in body else None
        is_paid = server.name.startswith("paid")
        if ask is None:
            self.seen["probe"] += 1
            self.check(not is_paid, "money is spent only on clients", server.name)
            return
        self._check_what_holds_now(ask, server)
        self._check_what_is_passed_on(ask, request, body, is_paid)
        self._check_repeat(ask)
        if is_paid:
            self._check_money(ask)
        else:
            self._check_avoidance(ask, server)
            self._check_not_frozen(ask, server)
            self._check_turns(ask, server)
            self._check_rank(ask, server)
        ask.sent_to.append(server)
        ask.sent_at = now()

    def _check_what_holds_now(self, ask, server):
        is_configured = server is self.fallback or server in self.servers[ask.model]
        is_fresh = now() - self._configured_at < MOMENT_S
        self.check(
            is_configured or is_fresh, "the configuration in force decides", f"{ask.prompt} at {server.name}"
        )
        is_revoked = now() - self.revoked.get(ask.key, math.inf) > MOMENT_S
        self.check(not is_revoked, "a revoked key sends nothing", ask.prompt)
        self.seen["sent after a reload"] += ask.at < self._configured_at

    def _check_what_is_passed_on(self, ask, request, body, is_paid):
        leaks = (
            "models" in body or ask.key.encode() in request.head or (is_paid and b"private" in request.head)
        )
        self.check(not leaks, "an upstream sees only what it should", ask.prompt)

    def _check_repeat(self, ask):
        for earlier in ask.sent_to:
            self.seen["second attempt"] += 1
            is_allowed = earlier in self.retried and ask.prompt in earlier.shed
            self.check(is_allowed, "only a refusal without work is tried again", ask.prompt)

    def _check_money(self, ask):
        self.seen["paid"] += 1
        able = [server.name for server in self.servers[ask.model] if not self.was_ill(server)]
        self.check(
            self.may_spill or not able, "money is spent only when ours are unable", f"{ask.prompt}, {able}"
        )

    def _check_avoidance(self, ask, server):
        if server.ailment in ("broken", "lost its models", "wrong key"):
            if not self._errors[server, ask.model]:
                self._first_error_at[server, ask.model] = now()
            elif now() - self._first_error_at[server, ask.model] < TOGETHER_S:
                return  # it left together with the first, before any error had come back
            self._errors[server, ask.model] += 1
            is_few = self._errors[server, ask.model] <= TOLERATED_ERRORS
            self.check(is_few, "a failing server is avoided", f"{server.name}: {server.ailment}")

    def _frozen_s(self, server):
        """For how long a server has been frozen since requests began to wait there."""
        since = max(self._awaited_since.get(server, math.inf), self._configured_at)
        return now() - since if self.checks_freezes else 0

    def _check_not_frozen(self, ask, server):
        is_allowed = server.ailment != "frozen" or self._frozen_s(server) < FROZEN_S + NOTICE_S
        self.check(is_allowed, "a frozen server loses new requests", f"{ask.prompt} at {server.name}")

    def _check_nobody_waits_at_frozen(self):
        for ask in self.asks.values():
            if self.ends_requests and ask.sent_to and not ask.is_over:
                waited_s = min(self._frozen_s(ask.sent_to[-1]), now() - ask.sent_at)
                self.check(waited_s < FROZEN_S + NOTICE_S, "requests at a frozen server end", ask.prompt)

    def _check_ending(self, ask, answer):
        self.seen["ended at a frozen server"] += 1
        self.check(self.ends_requests, "by default no request is ended", ask.prompt)
        frozen_s = now() - self._frozen_since.get(ask.sent_to[-1], math.inf)
        self.check(frozen_s > FROZEN_S - 1, "only a long freeze ends requests", ask.prompt)
        is_retryable = answer.startswith(b"HTTP/1.1 503") or b"event: error" in answer
        self.check(is_retryable, "an ended request gets a 503 or an error event", ask.prompt)

    def _check_thawed(self, cluster, server):
        is_down = self._logged.get((cluster, "")) == "down" and self._reasons[cluster] == SILENT
        is_sound = server.ailment is None and now() - self._ill_at[server] > THAW_S
        self.check(not (is_down and is_sound), THAWED, server.name)

    def _note_silence(self, server):
        if server.ailment == "frozen":
            self._frozen_since.setdefault(server, now())
        else:
            self._frozen_since.pop(server, None)
        is_checked = now() - self._awaited_since.get(server, math.inf) > NOTICE_S
        if server.ailment == "frozen" and (server.open or is_checked):
            self._awaited_since.setdefault(server, now())
        else:
            self._awaited_since.pop(server, None)
        if now() - self.busy_since.get(server, math.inf) > FROZEN_S:  # from outside, it looks frozen
            self._ill_at[server] = now()

    def _check_budget_is_free(self, ask):
        """The hung server's abandoned requests are released once a probe or a check has gone unanswered."""
        is_noticed = ask.at - min(self._first_limited_at, ask.at) > FROZEN_S + NOTICE_S
        self._first_limited_at = math.inf if is_noticed else min(self._first_limited_at, ask.at)
        if is_noticed:
            self.seen["budget released"] += 1
            self.check(self.fallback in ask.sent_to, "abandoned requests release their budget", ask.prompt)

    def _check_rank(self, ask, server):
        first = self.servers[ask.model][0]
        is_fresh = now() - self._configured_at < MOMENT_S
        if self.keeps_rank and ask.tenant != "eve" and not is_fresh:
            is_in_place = server is first or self.was_ill(first)
            self.check(is_in_place, "no client moves the others' requests", f"{ask.prompt} at {server.name}")

    def _check_turns(self, ask, server):
        lines = set()
        for other in self.asks.values():
            line = (other.tenant, other.model)
            if not other.is_waiting or line in lines:
                continue
            lines.add(line)
            if other.at < ask.at and server in self.servers[other.model] and not self.was_ill(server):
                other.overtaken += 1
                self.check(other.overtaken <= LINES, "nothing starves", other.prompt)

    def on_tick(self):
        self._check_nobody_waits_at_frozen()
        for cluster, server in self._by_cluster.items():
            self._note_silence(server)
            self._check_thawed(cluster, server)
            if server.ailment is not None:
                self._ill_at[server] = now()
                continue
            for model in self.servers:
                del self._errors[server, model]
        for server in self.servers["a"]:
            has_room = server.open < (self.ceiling or server.slots) and not self.was_ill(server)
            if not has_room:
                self._idle_since.pop(server, None)
            elif now() - self._idle_since.setdefault(server, now()) > IDLE_S:
                self._check_nobody_waits_for(server)

    def _check_nobody_waits_for(self, server):
        for ask in self.asks.values():
            if ask.is_waiting and now() - ask.at > IDLE_S and server in self.servers[ask.model]:
                self.check(False, "nothing waits while a server has room", f"{ask.prompt}, {server.name}")

    def on_answer(self, ask, answer):
        """answer: None if the client gave up."""
        ask.is_over = True
        if ask.tenant == LIMITED:
            self._check_budget_is_free(ask)
        if answer and b"upstream_frozen" in answer:
            self._check_ending(ask, answer)
        if answer is None or ask.sent_to:
            return
        self.check(answer, "an unsent request gets an answer", ask.prompt)
        self.seen["refused at shutdown"] += b'"draining"' in answer
        self.seen["refused after a revocation"] += answer.startswith(b"HTTP/1.1 401")
        if ask.tenant == "eve" and b'"circuit_open"' in answer:  # what the operator's breaker is for
            self.seen["refused by its own circuit"] += 1
        elif answer.startswith(b"HTTP/1.1 5") and now() < self.stopped_at:
            allowed = [server for server in self.servers[ask.model] if not self._is_cut_off(server, ask)]
            idle = [server.name for server in allowed if self._has_been_idle(server)]
            self.check(not idle, "nothing fails while a server has room", f"{ask.prompt}, {idle}")

    def _is_cut_off(self, server, ask):
        """The operator's breaker stops the tenant that opened it, and all others after a failed trial."""
        before, state = self._circuits.get((server, ask.model), ("", "closed"))
        if state == "open_for_tenant":
            return ask.tenant == "eve"
        return (before, state) == ("half_open", "open")

    def _has_been_idle(self, server):
        return not self.was_ill(server) and now() - self._idle_since.get(server, math.inf) > IDLE_S

    @contextmanager
    def reading_the_log(self):
        logger = logging.getLogger("edge")
        level = logger.level
        logger.setLevel(logging.INFO)
        logger.addHandler(self)
        try:
            yield
        finally:
            logger.removeHandler(self)
            logger.setLevel(level)

    def emit(self, record):
        self.check(record.levelno < logging.ERROR, "nothing goes wrong inside", record.msg)
        if record.msg == "circuit breaker":
            self._circuits[self._by_cluster.get(record.cluster), record.model] = (
                record.previous_state,
                record.state,
            )
        if record.msg != "server state":
            return
        self.seen[record.state] += 1
        subject = (record.cluster, getattr(record, "model", ""))
        is_change = self._logged.get(subject, "serving") == record.previous_state != record.state
        self.check(is_change and record.reason, "each change is logged once, with its cause", subject)
        self._logged[subject] = record.state
        if not subject[1]:
            self._reasons[record.cluster] = record.reason
        server = self._by_cluster.get(record.cluster)  # None for a fallback, which is always sound
        if record.state in ("failing", "down"):
            is_true = server is not None and self.was_ill(server)
            self.check(is_true, "no client changes a server's state", f"{subject}: {record.reason}")
