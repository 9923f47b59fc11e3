"""Opening, probing and closing a cluster's circuit."""

import pytest

from edge.chain import Attempt, Exchange
from edge.filters.circuit_breaker.filter import CircuitBreaker
from edge.filters.secret_reader import FilterConfigError
from edge.wire.faults import Cause, End, RemoteFault
from edge.wire.pool import Cluster, Endpoint
from tests.edge.kit.filter_bench import FilterHarness, on_body, run_end, run_reply, status_of

MOVED = Attempt("east", None, Cause.REFUSED)
RULE = {"name": "east", "consecutive_failures": 2, "recovery_window_secs": 10, "half_open_timeout_secs": 5}


def breaker(bench: FilterHarness) -> CircuitBreaker:
    made = bench.build(CircuitBreaker, clusters=[RULE])
    assert isinstance(made, CircuitBreaker)
    return made


def begin(bench: FilterHarness, made: CircuitBreaker, cluster: str = "east") -> tuple[Exchange, int | None]:
    exchange = bench.exchange(made)
    exchange.cluster = cluster
    return exchange, status_of(on_body(exchange))


def ask(
    bench: FilterHarness, made: CircuitBreaker, outcome: int | Cause | End | Attempt, cluster: str = "east"
) -> int | None:
    """Return the breaker's rejection status, or else complete the request with *outcome*."""
    exchange, status = begin(bench, made, cluster)
    match outcome:
        case Cause():
            exchange.fault = RemoteFault(outcome, unsent=False)
            run_end(exchange)
        case End():
            run_end(exchange, outcome)
        case Attempt():
            exchange.attempts, exchange.cluster = (outcome,), "west"
            run_reply(exchange, 200)
            run_end(exchange)
        case int():
            run_reply(exchange, outcome)
            run_end(exchange)
    return status


@pytest.mark.parametrize(
    ("outcomes", "opens"),
    [
        pytest.param([500, 503], True, id="two in a row"),
        pytest.param([500, 200, 500], False, id="a success between"),
        pytest.param([Cause.RESET, Cause.REFUSED], True, id="no answer"),
        pytest.param([404, 429], False, id="the client's own mistakes"),
        pytest.param([End.CLIENT_GONE, End.CLIENT_GONE], False, id="clients that leave"),
        pytest.param([Cause.FULL, Cause.FULL], False, id="our own bound"),
        pytest.param([MOVED, MOVED], True, id="gave way to another that answered"),
    ],
)
def test_outcomes_that_open_the_circuit(outcomes: list[int | Cause | End | Attempt], opens: bool) -> None:
    bench = FilterHarness()
    made = breaker(bench)
    for outcome in outcomes:
        assert ask(bench, made, outcome) is None
    assert begin(bench, made)[1] == (503 if opens else None)


def test_an_open_circuit_sets_retry_after() -> None:
    bench = FilterHarness()
    made = breaker(bench)
    ask(bench, made, 500)
    ask(bench, made, 500)
    bench.clock.at += 3
    exchange = bench.exchange(made)
    exchange.cluster = "east"
    response = on_body(exchange)
    assert response is not None
    fields = dict(response.fields)
    assert (fields[b"retry-after"], fields[b"x-circuit-state"]) == (b"7", b"open")


def test_one_probe_at_a_time_closes_it_or_opens_it_again() -> None:
    bench = FilterHarness()
    made = breaker(bench)
    ask(bench, made, 500)
    ask(bench, made, 500)
    bench.clock.at += 10
    probe, status = begin(bench, made)
    assert status is None
    assert ask(bench, made, 200) == 503
    run_reply(probe, 500)
    run_end(probe)
    assert ask(bench, made, 200) == 503
    bench.clock.at += 10
    assert [ask(bench, made, 200) for _ in range(3)] == [None, None, None]


def test_a_hanging_probe_blocks_others_only_temporarily() -> None:
    bench = FilterHarness()
    made = breaker(bench)
    ask(bench, made, 500)
    ask(bench, made, 500)
    bench.clock.at += 10
    begin(bench, made)
    assert ask(bench, made, 200) == 503
    bench.clock.at += 5
    assert ask(bench, made, 200) is None


def test_a_probe_whose_client_left_makes_room_for_another() -> None:
    bench = FilterHarness()
    made = breaker(bench)
    ask(bench, made, 500)
    ask(bench, made, 500)
    bench.clock.at += 10
    assert ask(bench, made, End.CLIENT_GONE) is None
    assert ask(bench, made, 200) is None


def test_clusters_do_not_share_a_circuit() -> None:
    bench = FilterHarness()
    made = breaker(bench)
    ask(bench, made, 500)
    ask(bench, made, 500)
    assert ask(bench, made, 200, "west") is None


def test_a_reload_keeps_it_open() -> None:
    bench = FilterHarness()
    made = breaker(bench)
    ask(bench, made, 500)
    ask(bench, made, 500)
    assert ask(bench, breaker(bench), 200) == 503


def test_an_unknown_cluster_is_refused() -> None:
    with pytest.raises(FilterConfigError, match="no cluster 'north'"):
        FilterHarness().build(CircuitBreaker, clusters=[{**RULE, "name": "north"}])


def test_an_open_circuit_gives_way_to_the_route_s_next_cluster() -> None:
    bench = FilterHarness()
    made = breaker(bench)
    for _ in range(2):
        ask(bench, made, 500)
    exchange = bench.exchange(made)
    exchange.cluster = "east"

    def other(_: RemoteFault) -> Cluster | None:
        exchange.cluster = "west" if exchange.cluster == "east" else None
        return Cluster("west", [Endpoint("h", 1)]) if exchange.cluster else None

    exchange.next_upstream = other
    assert on_body(exchange) is None
    assert [(a.cluster, a.cause) for a in exchange.attempts] == [("east", Cause.NO_ENDPOINT)]
    assert exchange.cluster == "west"


def test_a_streaming_probe_closes_the_circuit_at_its_first_event() -> None:
    bench = FilterHarness()
    made = breaker(bench)
    ask(bench, made, 500)
    ask(bench, made, 500)
    bench.clock.at += 10
    probe = begin(bench, made)[0]
    run_reply(probe, 200)
    assert ask(bench, made, 200) == 503
    probe.observer.observe(b"data: {}\n\n", is_framed=False)
    probe.on_first_event()
    assert ask(bench, made, 200) is None


def test_an_idle_open_circuit_takes_a_burst_and_reopens_at_one_failure() -> None:
    bench = FilterHarness()
    made = breaker(bench)
    ask(bench, made, 500)
    ask(bench, made, 500)
    bench.clock.at += 30
    assert [begin(bench, made)[1] for _ in range(3)] == [None] * 3
    ask(bench, made, 500)
    assert ask(bench, made, 200) == 503


def test_at_a_provider_gateway_each_model_of_a_backend_has_its_own_circuit() -> None:
    bench = FilterHarness()
    made = breaker(bench)

    def status_for(model: str) -> int | None:
        exchange = bench.exchange(made)
        exchange.cluster = "east"
        exchange.candidate = f"id of {model}"
        exchange.model = model
        status = status_of(on_body(exchange))
        exchange.fault = RemoteFault(Cause.RESET, unsent=False)
        run_end(exchange)
        return status

    assert [status_for(model) for model in ("embed", "embed", "embed", "chat")] == [None, None, 503, None]
