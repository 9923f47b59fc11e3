"""A fault in a fleet explains only the failures that nothing could have avoided."""

from dataclasses import replace

import pytest

from e2e.lab.http_client import HttpResponse
from e2e.runner.fleet_traffic import join_edge_logs, stream_error
from e2e.runner.observations import Outage, TrafficSample
from e2e.runner.outages import durations
from e2e.runner.verdict import judge_traffic

KILL = Outage("kill", "grid-edge-a", 10, 11, edge="a", noticed_at=13, restored_by=20)
PAUSE, STOP = replace(KILL, how="pause"), replace(KILL, how="stop")
HANG = Outage("partition", "east", 10, 11, clusters=("east",), noticed_at=16, restored_by=20)
STORE = Outage("pause", "grid-store", 10, 11)
DROPPED = TrafficSample(12, 0.1, 0, "r", "ConnectionAbortedError", edge="a", connected_at=9)
LATE = TrafficSample(12, 5, 504, "r", "upstream_first_byte_timeout", "east", edge="a", connected_at=9)


@pytest.mark.parametrize(
    ("sample", "outage", "allowed"),
    [
        pytest.param(DROPPED, KILL, True, id="connected-to-the-killed-edge"),
        pytest.param(replace(DROPPED, edge="b"), KILL, False, id="connected-to-the-other-edge"),
        pytest.param(replace(DROPPED, edge="", connected_at=12), KILL, False, id="a-new-connection"),
        pytest.param(replace(DROPPED, at=9), KILL, False, id="before-the-kill"),
        pytest.param(replace(DROPPED, status=503), KILL, False, id="an-error-response"),
        pytest.param(DROPPED, STOP, False, id="a-graceful-stop"),
        pytest.param(replace(DROPPED, connected_at=12), PAUSE, True, id="a-paused-edge-accepts"),
        pytest.param(replace(DROPPED, at=14, connected_at=14), PAUSE, False, id="out-of-rotation"),
        pytest.param(replace(DROPPED, at=21), PAUSE, False, id="after-the-resume"),
        pytest.param(LATE, HANG, True, id="sent-into-the-partition"),
        pytest.param(
            replace(LATE, status=200, error="upstream_idle_timeout"), HANG, True, id="a-stalled-stream"
        ),
        pytest.param(replace(LATE, at=17), HANG, False, id="after-the-edge-knew"),
        pytest.param(replace(LATE, cluster="west"), HANG, False, id="another-provider"),
        pytest.param(replace(LATE, error="upstream_connect_timeout"), HANG, False, id="it-could-have-moved"),
        pytest.param(replace(LATE, status=200, error="truncated"), HANG, False, id="a-cut-stream"),
        pytest.param(LATE, STORE, False, id="the-store-explains-nothing"),
        pytest.param(DROPPED, STORE, False, id="not-a-dropped-connection-either"),
    ],
)
def test_only_unavoidable_failures_pass(sample, outage, allowed):
    assert judge_traffic([sample], [], 30, [outage]).ok is allowed


def test_only_a_hung_provider_relaxes_the_request_bound():
    slow = replace(LATE, status=200, error="")
    assert durations([slow, LATE, replace(slow, at=17, took_s=1)], [HANG]) == ([1], [5, 5])
    assert durations([slow], [STORE]) == durations([slow], [KILL]) == ([5], [])
    assert durations([slow, replace(slow, edge="b")], [PAUSE]) == ([5], [])


def test_an_unlogged_request_gets_the_edge_of_its_connection():
    sent = tuple(TrafficSample(n, 0, 200, f"x-0-{n}", connected_at=at) for n, at in enumerate((0, 0, 2)))
    joined = join_edge_logs(sent, {"a": [], "b": [{"request_id": "x-0-0", "cluster": "east"}]})
    assert [(sample.edge, sample.cluster) for sample in joined] == [("b", "east"), ("b", ""), ("", "")]


@pytest.mark.parametrize(
    ("body", "error"),
    [
        (b"data: {}\n\ndata: [DONE]\n\n", ""),
        (b'data: {}\n\nevent: error\ndata: {"error": {"code": "upstream_reset"}}\n\n', "upstream_reset"),
        (b"data: {}\n\n", "truncated"),
        (b"", "truncated"),
    ],
)
def test_a_stream_must_end_with_done(body, error):
    assert stream_error(HttpResponse(200, body=body)) == error
