"""A check passes on the state that it claims, and on no other."""

from types import SimpleNamespace

import pytest

from e2e.lab.http_client import HttpResponse
from e2e.runner.scenario import CheckFailed, CheckPending, ScenarioContext
from e2e.steps import checks


def passes(check, lab=None, **memory):
    try:
        check(ScenarioContext(lab, memory))
    except (CheckFailed, CheckPending):
        return False
    return True


@pytest.mark.parametrize(
    ("status", "wanted", "expected"),
    [(200, 200, True), (503, 200, False), (0, 200, False), (200, 403, False)],
)
def test_has_status(status, wanted, expected):
    assert passes(checks.has_status("answer", wanted), answer=HttpResponse(status)) is expected


@pytest.mark.parametrize(("restarted", "expected"), [("other", True), ("edge", False)])
def test_nothing_restarted(restarted, expected):
    change = SimpleNamespace(service=restarted, field="pid", before=7, after=8)
    lab = SimpleNamespace(api=SimpleNamespace(changed_services=lambda _: [change]))
    assert passes(checks.nothing_restarted(["edge"]), lab) is expected


@pytest.mark.parametrize(
    ("cluster", "served_id", "expected"),
    [("gateway-east", "r1", True), ("gateway-west", "r1", False), ("gateway-east", "r2", False)],
)
def test_handled_by(cluster, served_id, expected):
    lab = SimpleNamespace(
        log=lambda _: [{"request_id": "r1", "cluster": cluster}],
        pod_log=lambda *_: [{"request_id": served_id, "provider": "sim"}],
    )
    answer = HttpResponse(200, {"x-request-id": "r1"})
    assert passes(checks.handled_by("answer", "east"), lab, answer=answer) is expected


@pytest.mark.parametrize(("served", "expected"), [(4, False), (5, True), (6, True)])
def test_edge_has_revision(served, expected):
    status = SimpleNamespace(serving=SimpleNamespace(revision=served, digest="d"))
    lab = SimpleNamespace(edge_status=lambda _: status)
    assert passes(checks.edge_has_revision(), lab, revision=5) is expected
