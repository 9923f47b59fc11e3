"""A check passes on the state that it claims, and on no other."""

from itertools import product
from types import SimpleNamespace

import pytest

from e2e.lab.grid_lab import MODEL
from e2e.lab.http_client import HttpResponse
from e2e.runner.scenario import CheckFailed, CheckPending, ScenarioContext
from e2e.scenarios.api_fallback import _apis_unused
from e2e.steps import checks
from grid.contract.overlay import Admission


def passes(check, lab=None, **memory):
    try:
        check(ScenarioContext(lab, memory))
    except CheckFailed, CheckPending:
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


def lab_with(**answers):
    """Return a lab whose methods give these answers."""
    return SimpleNamespace(**{name: lambda *_, answer=answer: answer for name, answer in answers.items()})


def lab_with_edge(**status):
    return lab_with(edge_status=SimpleNamespace(**status))


@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        (checks.closed_to_new("east"), [False, True, True]),
        (checks.closed_to_new("east", names=["other"]), [True, True, True]),
        (checks.closed_to_all("east"), [False, False, True]),
        (checks.open_to_new("east"), [True, False, False]),
        (checks.open_to_new("east", names=["east"]), [True, False, False]),
        (checks.open_to_new("east", names=["east", "west"]), [False, False, False]),
        (checks.ranks_first("east"), [True, False, False]),
    ],
)
def test_an_overlay_whose_first_site_is_open_draining_or_closed(condition, expected):
    def candidate(site, rank, admission=Admission.NEW_AND_EXISTING):
        return SimpleNamespace(site=site, cluster=site, rank=rank, admission=admission)

    found = []
    for admission in (Admission.NEW_AND_EXISTING, Admission.EXISTING_ONLY, Admission.NONE):
        candidates = [candidate("west", 1), candidate("east", 0, admission), candidate("central", 2)]
        lab = lab_with(read_overlay=SimpleNamespace(revision=1, candidates=candidates))
        found.append(passes(checks.overlay("", condition), lab))
    assert found == expected


@pytest.mark.parametrize(
    ("revision", "expected"), [(None, False), (3, False), (4, False), (5, True), (6, True)]
)
def test_a_new_revision_is_rendered_and_copied(revision, expected):
    lab = lab_with(read_overlay=SimpleNamespace(revision=revision), sync_status={"revision": revision})
    assert passes(checks.revision_changed(), lab, revision_before=4) is expected
    assert passes(checks.sync_has_revision(), lab, revision=5) is expected


@pytest.mark.parametrize(
    ("revision", "digest", "expected"),
    [(4, "d", False), (5, "d", True), (6, "d", True), (6, "forged", False)],
)
def test_serves_last_good(revision, digest, expected):
    rendered = [SimpleNamespace(revision=n, overlay=SimpleNamespace(digest="d")) for n in (4, 6)]
    lab = lab_with_edge(serving=SimpleNamespace(revision=revision, digest=digest))
    run = SimpleNamespace(
        lab=lab, revisions=rendered, recall={"revision_before": 5, "digest_before": "d"}.get
    )
    assert passes(lambda _: checks.serves_last_good(run)) is expected


@pytest.mark.parametrize(
    ("count", "wanted", "expected"),
    [(0, None, False), (1, None, False), (2, None, True), (2, "stale", True), (2, "other", False)],
)
def test_edge_rejected(count, wanted, expected):
    lab = lab_with_edge(rejections=count, last_rejection=SimpleNamespace(reason="stale"))
    assert passes(checks.edge_rejected(reason=wanted), lab, rejections_before=1) is expected


def test_checks_of_processes_and_workloads():
    marked = {"edge": {"id": "a", "pid": 7, "restarts": 0, "started_at": 0}, "ended": {"pid": None}}
    for name in ("edge", "ended", "absent"):
        assert passes(checks.baseline_exists([name]), marked=marked) is (name == "edge")
    for found, expected in [({}, True), ({"status": {"readyReplicas": 1}}, False), (None, False)]:
        lab = lab_with(kube=lab_with(get=found))
        assert passes(checks.no_ready_pods("east/a/deployment/sim"), lab) is expected
    for revision in (1, 2, 3):
        lab = lab_with(workload=revision)
        assert passes(checks.no_rollout("a", "b", "c"), lab, **{"workload a/b/c": 2}) is (revision == 2)
    for is_ready, wanted in product([False, True], repeat=2):
        lab = lab_with_edge(ready=is_ready, not_ready=())
        assert passes(checks.ready("us", wanted=wanted), lab) is (is_ready == wanted)


def test_error_code():
    bodies = [b'{"error": {"code": "busy"}}', b'{"error": {"code": "other"}}', b"{}", b"[]", b"busy"]
    check = checks.error_code("answer", "busy")
    assert [body for body in bodies if passes(check, answer=HttpResponse(503, body=body))] == bodies[:1]


@pytest.mark.parametrize(
    ("bearer_models", "key_models", "expected"),
    [
        pytest.param(["bearer-api"], ["key-api"], True, id="only the requests of the earlier step"),
        pytest.param(["bearer-api"], ["key-api", MODEL], False, id="a background request"),
        pytest.param(["bearer-api"], [], False, id="one log cannot be read"),
        pytest.param([], [], False, id="no log can be read"),
    ],
)
def test_apis_unused(bearer_models, key_models, expected):
    served = {"bearer-api": bearer_models, "key-api": key_models}

    def pod_log(_cluster, selector, _since_s):
        return [{"model": model} for app in served if app in selector for model in served[app]]

    assert passes(_apis_unused, SimpleNamespace(pod_log=pod_log)) is expected
