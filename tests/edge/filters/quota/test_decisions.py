"""What a quota admits and counts, as docs/reference/spending.md states it. No gateway or store runs."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from edge.config.store import StoreOptions
from edge.filters.quota.filter import Quota
from edge.shared_memory import SharedMemory
from edge.store.client import Store
from edge.store.settings import StorePlan, StoreSettings
from edge.wire.faults import Cause, RemoteFault
from tests.edge.kit.calls import CHAT, SENT, WAITS, Call, chain_of, used
from tests.edge.kit.filter_bench import FilterHarness

EXCEEDED = "429 quota_exceeded"
UNAVAILABLE = "503 quota_unavailable"
LIMITS = {"requests": 10, "tokens": 1000}
WINDOW_LEFT = "40"


class ManualStore(Store):
    """Has no deadlines: the test gives each answer."""

    is_woken = False

    def wait(self, then):
        return SimpleNamespace(finish=lambda outcome: then(outcome == "answered"))

    def wake(self):
        self.is_woken = True


class Gateway:
    def __init__(self, *, has_store=False, memory=None, **options):
        self.harness = FilterHarness()
        self.harness.state.shared = memory
        self.store = ManualStore(self.harness.metrics)
        self.store.is_usable = True
        self.plan = StorePlan(StoreSettings(StoreOptions.model_construct(url="unix:///unused")))
        context = replace(self.harness.setup(), store=(self.store, self.plan) if has_store else None)
        self.quota = Quota.build(Quota.config.model_validate({"default": LIMITS} | options), context)

    def ask(self, asked=CHAT, **request):
        return Call(chain_of(self.quota), self.harness.clock, asked, **request)

    def left(self):
        """Return the requests and tokens that a free request is told of."""
        headers = self.ask(method=b"GET", path="models").receive({}).headers
        return tuple(int(headers[f"x-ratelimit-remaining-{unit}"]) for unit in ("requests", "tokens"))

    def hear(self, others):
        """Have the store report the others' requests, tokens and reserved tokens, or fail with None."""
        (command,) = self.plan.users[0].commands()
        command.done(others)


ENDS = {
    "it runs": (lambda _: None, (9, 850)),
    "it reports less than it reserved": (lambda call: call.receive(used(30, 7)).end(), (9, 963)),
    "it reports more than is left": (lambda call: call.receive(used(999, 7)).end(), (9, 0)),
    "the client hangs up": (lambda call: call.hang_up(), (9, 900)),
    "the provider redirects it": (lambda call: call.receive(399).end(), (9, 1000)),
    "the provider refuses it": (lambda call: call.receive(400).end(), (10, 1000)),
    "the provider fails": (lambda call: call.receive(500).end(), (10, 1000)),
    "the provider times out": (lambda call: call.fail(RemoteFault(Cause.FIRST_BYTE_TIMEOUT, unsent=False)), (9, 1000)),
}  # fmt: skip


@pytest.mark.parametrize(("end", "left"), ENDS.values(), ids=ENDS)
def test_what_a_request_leaves_of_a_quota(end, left):
    gateway = Gateway()
    end(gateway.ask())
    assert gateway.left() == left


def test_a_tool_call_counts_only_as_a_request():
    gateway = Gateway()
    call = gateway.ask(path="mcp", model=None)
    assert gateway.left() == (9, 1000)
    call.receive(used(5, 5)).end()
    assert gateway.left() == (9, 1000)


@pytest.mark.parametrize(("answer", "left"), [(used(100, 7), 1000), (used(400, 50), 700), (400, 1000)])
def test_the_next_window_pays_only_what_was_not_reserved(answer, left):
    gateway = Gateway()
    call = gateway.ask()
    gateway.harness.clock.at += 60
    call.receive(answer).end()
    assert gateway.left() == (10, left)
    gateway.ask().receive(used(left - 1, 0)).end()
    last = gateway.ask()
    assert gateway.ask().headers["retry-after"] == "1"
    last.receive(used(1, 0)).end()
    assert gateway.ask().headers["retry-after"] == WINDOW_LEFT


@pytest.mark.parametrize(
    ("limits", "retry_after"),
    [({"tokens": 251}, None), ({"tokens": 250}, "1"), ({"tokens": 101}, "1"), ({"tokens": 100}, WINDOW_LEFT), ({"requests": 2}, WINDOW_LEFT)],
)  # fmt: skip
@pytest.mark.parametrize("worker", [0, 1])
def test_a_refusal_after_100_used_and_150_reserved_tokens(limits, retry_after, worker):
    memory = SharedMemory(2)
    workers = [Gateway(memory=memory, tenants={"alice": limits}) for _ in range(2)]
    memory.worker = 0
    workers[0].ask().receive(used(60, 40)).end()
    workers[0].ask()
    memory.worker = worker
    call = workers[worker].ask()
    assert (None if call.outcome == SENT else call.headers["retry-after"]) == retry_after
    assert workers[worker].ask(tenant="bob").outcome == SENT


@pytest.mark.parametrize(
    ("others", "on_failure", "outcome", "left"),
    [
        ([9, 999, 0], "reject", SENT, (0, 0)),
        ([10, 0, 0], "local", EXCEEDED, (0, 1000)),
        ([11, 0, 0], "local", EXCEEDED, (0, 1000)),
        ([1, 1000, 0], "local", EXCEEDED, (9, 0)),
        (None, "local", SENT, (9, 850)),
        (None, "reject", UNAVAILABLE, (10, 1000)),
    ],
)
def test_a_tenants_first_request_waits_for_the_store(others, on_failure, outcome, left):
    gateway = Gateway(has_store=True, on_store_failure=on_failure)
    call = gateway.ask()
    assert call.outcome == WAITS
    gateway.hear(others)
    assert (call.outcome, gateway.left()) == (outcome, left)


@pytest.mark.parametrize("others", [[0, 0, 0], [10, 0, 0]])
def test_a_request_that_leaves_while_it_waits_costs_nothing(others):
    gateway = Gateway(has_store=True)
    gateway.ask().hang_up()
    gateway.hear(others)
    assert gateway.left() == (10 - others[0], 1000)


@pytest.mark.parametrize(("on_failure", "outcome"), [("local", SENT), ("reject", UNAVAILABLE)])
def test_nobody_waits_for_a_store_that_is_down(on_failure, outcome):
    unlimited = {"bob": {"requests": None, "tokens": None}}
    gateway = Gateway(has_store=True, on_store_failure=on_failure, tenants=unlimited)
    gateway.store.is_usable = False
    assert [gateway.ask().outcome, gateway.ask(tenant="bob").outcome] == [outcome, SENT]


def test_a_gateway_reports_at_half_of_its_overshoot_and_waits_beyond_it():
    gateway = Gateway(has_store=True, default={"requests": 100}, overshoot_percent=4)
    gateway.ask()
    gateway.hear([0, 0, 0])
    seen = [(gateway.ask().outcome, gateway.store.is_woken) for _ in range(5)]
    assert seen == [(SENT, False), (SENT, False), (SENT, True), (SENT, True), (WAITS, True)]


@pytest.mark.parametrize(("tokens", "is_reported"), [(175, False), (176, True)])
def test_an_answer_far_beyond_its_reservation_is_reported_at_once(tokens, is_reported):
    gateway = Gateway(has_store=True)
    call = gateway.ask()
    gateway.hear([0, 0, 0])
    call.receive(used(tokens, 0)).end()
    assert gateway.store.is_woken == is_reported


@pytest.mark.parametrize(
    ("known", "now", "outcomes"),
    [
        pytest.param([1, 950, 101], [1, 849, 0], [WAITS, SENT], id="a reservation has ended"),
        pytest.param([1, 950, 101], [1, 950, 101], [WAITS, EXCEEDED], id="it has not"),
        pytest.param([1, 950, 100], [1, 850, 0], [EXCEEDED, EXCEEDED], id="its end would not help"),
        pytest.param([1, 950, 0], [1, 950, 0], [EXCEEDED, EXCEEDED], id="nothing is reserved"),
        pytest.param([9, 0, 0], [9, 0, 0], [EXCEEDED, EXCEEDED], id="no request is left"),
    ],
)
def test_the_store_is_asked_once_before_another_gateways_reservation_refuses(known, now, outcomes):
    gateway = Gateway(has_store=True, overshoot_percent=100)
    gateway.ask()
    gateway.hear(known)
    call = gateway.ask()
    at_first = call.outcome
    gateway.hear(now)
    assert [at_first, call.outcome] == outcomes


def test_the_counts_of_gateways_add_up():
    gateway = Gateway(has_store=True)
    gateway.ask()
    gateway.hear([3, 150, 0])
    assert gateway.left() == (6, 700)


def test_a_tenant_beyond_the_table_gets_only_what_is_free():
    gateway = Gateway()
    gateway.ask()
    rows = gateway.quota.counts.rows
    rows.update(dict.fromkeys(range(99_999), rows["alice"]))
    refused = gateway.ask(tenant="bob")
    assert (refused.outcome, refused.headers["retry-after"]) == (UNAVAILABLE, "1")
    assert gateway.ask(tenant="bob", method=b"GET").outcome == SENT


@pytest.mark.parametrize(
    ("model", "answer", "micro_usd", "unpriced", "reporters"),
    [
        ("chat", used(30, 7), {"alice": 130}, 0, set()),
        ("chat", used(30, 7, cost=0.5), {"alice": 500_000}, 0, {"east-a"}),
        ("chat", 400, {}, 0, set()),
        ("other", used(30, 7), {}, 37, set()),
    ],
)
def test_a_quotas_prices_count_for_the_grid(model, answer, micro_usd, unpriced, reporters):
    gateway = Gateway(default={}, prices={"chat": {"input": 2, "output": 10}})
    gateway.ask(model=model, candidate="east-a").receive(answer).end()
    assert gateway.quota.spend.report().micro_usd == micro_usd
    assert gateway.harness.metrics.unpriced_tokens.value() == unpriced
    assert gateway.harness.build(Quota, prices={}).prices.cost_reporters == reporters


@pytest.mark.parametrize(
    ("seconds", "text"), [(59, "59s"), (60, "1m0s"), (3599, "59m59s"), (3600, "1h0m0s"), (7199, "1h59m59s")]
)
def test_the_reset_is_a_duration_as_go_prints_it(seconds, text):
    gateway = Gateway(window_secs=seconds)
    gateway.harness.clock.at -= gateway.harness.clock.wall()
    assert gateway.ask().receive({}).headers["x-ratelimit-reset-tokens"] == text
