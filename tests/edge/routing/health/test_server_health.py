"""A server's state, from the evidence of its attempts."""

import pytest

from edge.money.tokens.token_usage import read_answer
from edge.routing.health.error_text import event_result, status_result
from edge.routing.health.health_registry import HealthRegistry
from edge.routing.health.server_health import BRIEFLY_S, AttemptReport, Result, ServerHealth, State
from tests.edge.routing.health.health_reports import show


def seen(result, **more):
    return AttemptReport(result, result.value, **{"sent_at": 0.0, "tenant": "acme", **more})


KEYLESS = {"tenant": None, "is_only_tenant": True}
ERROR = seen(Result.ERROR)
PROBED_ERROR = seen(Result.ERROR, can_probe=True)


@pytest.mark.parametrize(
    ("reports", "state", "is_suspect"),
    [
        pytest.param([seen(Result.UNREACHABLE)], State.DOWN, False, id="no connection"),
        pytest.param([seen(Result.SHED)], State.BUSY, False, id="queue full"),
        pytest.param([seen(Result.UNAVAILABLE, has_other_requests=True)], State.BUSY, False, id="503 beside running work"),
        pytest.param([seen(Result.SUCCESS), seen(Result.UNAVAILABLE)], State.BUSY, False, id="503 beside a success"),
        pytest.param([seen(Result.UNAVAILABLE)] * 50, State.SERVING, False, id="one tenant's 503 from an idle server"),
        pytest.param([seen(Result.UNAVAILABLE), seen(Result.UNAVAILABLE, tenant="other")], State.FAILING, False, id="two tenants' 503"),
        pytest.param([seen(Result.UNAUTHORIZED, can_probe=True)], State.SERVING, True, id="a header can cause a 401"),
        pytest.param([seen(Result.SILENCE)] * 50, State.SERVING, False, id="one tenant's timeouts, without probes"),
        pytest.param([seen(Result.SILENCE), seen(Result.SILENCE, tenant="other")], State.FAILING, False, id="two tenants' timeouts"),
        pytest.param([PROBED_ERROR, seen(Result.CIRCUIT_OPEN, can_probe=True)], State.SERVING, True, id="an error opened a circuit"),
        pytest.param([seen(Result.CIRCUIT_OPEN, can_probe=True)], State.SERVING, True, id="an open circuit, and no news"),
        pytest.param([seen(Result.SUCCESS), seen(Result.CIRCUIT_OPEN, can_probe=True)], State.SERVING, False, id="an open circuit beside a success"),
        pytest.param([seen(Result.UNAVAILABLE, **KEYLESS)], State.FAILING, False, id="503 from an idle server, without keys"),
        pytest.param([seen(Result.SILENCE, **KEYLESS)], State.FAILING, False, id="a timeout, without keys or probes"),
        pytest.param([seen(Result.ERROR, **KEYLESS)] * 5, State.FAILING, False, id="errors, without keys or probes"),
        pytest.param([seen(Result.SILENCE, can_probe=True)], State.SERVING, True, id="a timeout"),
        pytest.param([seen(Result.SUCCESS), seen(Result.SILENCE)], State.SERVING, False, id="one slow request"),
        pytest.param([PROBED_ERROR] * 5, State.SERVING, True, id="errors in a row"),
        pytest.param([*[PROBED_ERROR] * 4, seen(Result.SUCCESS), PROBED_ERROR], State.SERVING, False, id="a success between"),
        pytest.param([*[PROBED_ERROR] * 4, seen(Result.ABANDONED), PROBED_ERROR], State.SERVING, True, id="a hang-up between"),
        pytest.param([ERROR] * 50, State.SERVING, False, id="one tenant's errors, without probes"),
        pytest.param([*[ERROR] * 4, seen(Result.ERROR, tenant="other")], State.FAILING, False, id="two tenants' errors"),
        pytest.param([seen(Result.ABANDONED)] * 50, State.SERVING, False, id="hang-ups, without probes"),
    ],
)  # fmt: skip
@pytest.mark.parametrize("pause_s", [0.0, 60.0])
def test_what_the_evidence_amounts_to(reports, pause_s, state, is_suspect):
    registry = HealthRegistry()
    server = registry.server("id", "own", "llama")
    for count, each in enumerate(reports):
        now = 1.0 + count * pause_s
        registry.expire({}, now)
        show(server, each, now)
        registry.publish("id", server)
    if pause_s and reports[-1].result is Result.CIRCUIT_OPEN:  # a success a minute ago is no news
        is_suspect = True
    assert (server.state, server.suspicion is not None) == (state, is_suspect)


def test_an_answer_that_was_asked_for_before_the_failure_does_not_undo_it():
    server = ServerHealth("own", "llama")
    show(server, seen(Result.NOT_READY), 5.0)
    show(server, seen(Result.SUCCESS, sent_at=4.0), 6.0)
    assert server.state is State.FAILING
    show(server, seen(Result.SUCCESS, sent_at=7.0), 8.0)
    assert server.state is State.SERVING


def test_refusals_and_answers_in_turn_are_one_busy_spell():
    registry, changes = HealthRegistry(), []
    registry.on_change = lambda server, _: changes.append(server.state)
    server = registry.server("id", "own", "llama")
    for tenth, result in enumerate([Result.SHED, Result.SUCCESS] * 50 + [Result.SUCCESS] * 20):
        show(server, seen(result, sent_at=tenth / 10), tenth / 10)
        registry.publish("id", server)
    assert changes == [State.BUSY, State.SERVING]
    assert not registry.troubled


def test_only_a_passed_health_check_ends_a_failed_one_although_grid_lists_the_cluster():
    registry = HealthRegistry()
    registry.mark_down("own", "failed its health checks", 10.0)
    registry.expire({"own": 1.8e9}, 11.0)
    assert registry.avoided_as("own", 11.0) is State.DOWN
    registry.restore("own", "passed a health check")
    assert registry.avoided_as("own", 12.0) is State.SERVING


def test_one_request_at_a_time_tries_a_server_that_was_down():
    registry = HealthRegistry()
    server = registry.server("own", "own")
    show(server, seen(Result.UNREACHABLE), 0.0)
    registry.publish("own", server)
    assert [registry.avoided_as("own", at) for at in (0.0, BRIEFLY_S)] == [State.DOWN, State.SERVING]
    registry.start_trial("own", BRIEFLY_S)
    assert [registry.avoided_as("own", at) for at in (BRIEFLY_S, 2 * BRIEFLY_S)] == [
        State.DOWN,
        State.SERVING,
    ]


@pytest.mark.parametrize(
    ("status", "text", "result"),
    [
        (503, b'{"error":{"message":"The request queue is full."}}', Result.SHED),
        (503, b'{"error":"server busy, please try again.  maximum pending requests exceeded"}', Result.SHED),
        (503, b'{"error":{"code":503,"message":"Loading model"}}', Result.NOT_READY),
        (503, b"upstream connect error", Result.UNAVAILABLE),
        (529, b"", Result.SHED),
        (404, b'{"error":{"message":"The model `llama` does not exist."}}', Result.ERROR),
        (404, b'{"error":{"code":"previous_response_not_found"}}', Result.REFUSED),
        (400, b"the queue is full", Result.REFUSED),
    ],
)
def test_what_an_error_response_says(status, text, result):
    assert status_result(status, text) is result


@pytest.mark.parametrize(
    ("piece", "result"),
    [
        (b'data: {"error": {"message": "dead", "code": 500}}\n\ndata: [DONE]\n\n', Result.ERROR),
        (b'data: {"error": {"message": "The request queue is full.", "code": 503}}\n\n', Result.SHED),
        (b'event: error\ndata: {"type":"error","error":{"type":"overloaded_error"}}\n\n', Result.SHED),
        (b'error: {"code":500,"message":"dead"}\n\n', Result.ERROR),
        (b'data: {"error": {"message": "too long", "code": 400}}\n\n', Result.REFUSED),
        (b'data: {"id":"1","error":{"code":502},"choices":[{"finish_reason":"error"}]}\n\n', Result.ERROR),
        (b'data: {"choices":[{"delta":{},"finish_reason":"error"}]}\n\n', Result.ERROR),
        (b'data: {"choices":[{"error":{"code":429}}]}\n\n', Result.SHED),
        (b'data: {"message":"dead","object":"error"}\n\n', Result.ERROR),
        (b"event: error\ndata: server busy\n\n", Result.SHED),
        (b'data: {"response":{"instructions":"busy","error":{}},"type":"response.failed"}\n\n', Result.ERROR),
    ],
)
def test_what_an_error_event_says(piece, result):
    assert event_result(read_answer(b'data: {"choices":[]}\n\n' + piece).error) is result
    assert read_answer(piece + b'data: {"choices":[]}\n\n' * 1000).has_failed


@pytest.mark.parametrize(
    ("body", "has_failed"),
    [
        (b'\n \n{"id": "1", "error": {"code": 502}}', True),
        (b'[{"error": {"code": 429}}]', True),
        (b'{"error": "The model has crashed."}', True),
        (b'{"status": "completed", "error": null, "output": []}', False),
        (b'{"choices": [{"message": {"error": {"code": 500}}}]}', False),
        (b'data: {"error":null,"text":"\\nevent: error\\ndata: {\\"error\\":{}}"}\n\n', False),
        (b'data: {"type":"response.mcp_call.failed","item":{"error":"no such tool"}}\n\n', False),
    ],
)
def test_only_the_structure_of_an_answer_shows_a_failure(body, has_failed):
    assert read_answer(body).has_failed is has_failed


def test_a_good_start_does_not_end_a_failure():
    server = ServerHealth("own", "llama")
    show(server, seen(Result.NOT_READY), 5.0)
    server.progress(6.0, 7.0, is_complete=False)
    assert server.state is State.FAILING
