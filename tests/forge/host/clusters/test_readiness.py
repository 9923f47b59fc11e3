"""The readiness wait names whatever is still pending."""

import threading
from typing import Any

import pytest

from forge.errors import Interrupted, OperationFailed, Unhealthy
from forge.host.clusters import readiness
from forge.host.clusters.api import ApiUnreachable


class Answers:
    """A fake API that returns each path's responses in order, then repeats the last."""

    def __init__(self, **answers: list[Any]) -> None:
        self._answers = answers
        self.asked = 0

    def get(self, path: str, timeout_s: float = 0.0) -> tuple[int, Any]:
        self.asked += 1
        answers = self._answers[path.rpartition("/")[2]]
        found = answers.pop(0) if len(answers) > 1 else answers[0]
        if isinstance(found, Exception):
            raise found
        return found if isinstance(found, tuple) else (found, None)


def node(name: str, status: str = "True") -> dict[str, Any]:
    return {"metadata": {"name": name}, "status": {"conditions": [{"type": "Ready", "status": status}]}}


def nodes(*found: dict[str, Any]) -> tuple[int, Any]:
    return 200, {"items": list(found)}


def whole(**other: list[Any]) -> Answers:
    fresh: dict[str, list[Any]] = {"readyz": [200], "nodes": [nodes(node("a"))], "default": [200]}
    return Answers(**{**fresh, **other})


WANTED = readiness.ReadinessGoal("east", 1)


@pytest.mark.parametrize(
    ("api", "count", "missing"),
    [
        pytest.param(whole(), 1, "", id="nothing"),
        pytest.param(whole(readyz=[500]), 1, "its API to become ready", id="not ready"),
        pytest.param(whole(nodes=[nodes()]), 1, "its nodes (0 of 1 registered)", id="no node"),
        pytest.param(whole(), 2, "its nodes (1 of 2 registered)", id="one node of two"),
        pytest.param(
            whole(nodes=[nodes(node("b", "False"), node("a", "Unknown"))]),
            2,
            "node a, b to become Ready",
            id="nodes that are not ready",
        ),
        pytest.param(whole(nodes=[nodes({"metadata": {"name": "a"}})]), 1, "node a to become Ready", id="no status"),
        pytest.param(whole(nodes=[nodes()]), 0, "", id="no node is waited for"),
        pytest.param(whole(default=[404]), 1, "the default ServiceAccount", id="no account"),
    ],
)  # fmt: skip
def test_pending_readiness_checks(api: Any, count: int, missing: str) -> None:
    assert readiness.pending(api, readiness.ReadinessGoal("east", count)) == missing


def test_the_wait_returns_once_ready() -> None:
    api: Any = whole(readyz=[ApiUnreachable("no"), 500, 200], nodes=[nodes(), nodes(node("a"))])
    readiness.wait(api, WANTED, print, threading.Event())


def test_a_timeout_names_the_pending_check() -> None:
    api: Any = whole(default=[404])
    with pytest.raises(Unhealthy, match="the default ServiceAccount") as late:
        readiness.wait(api, WANTED, print, threading.Event(), timeout_s=0.0)
    assert (late.value.code, late.value.exit_code) == ("FG0703", 6)


def test_a_silent_api_is_reported_once_and_by_its_last_error() -> None:
    told: list[str] = []
    errors = [ApiUnreachable("refused"), ApiUnreachable("reset")]
    api: Any = whole(readyz=[*errors, *errors, 200])
    readiness.wait(api, WANTED, told.append, threading.Event())
    assert told == ["waiting for its API to answer (refused)"]
    api = whole(readyz=errors)
    with pytest.raises(Unhealthy, match=r"its API to answer \(reset\)"):
        readiness.wait(api, WANTED, print, threading.Event(), timeout_s=1.0)


def test_a_cancel_stops_the_wait() -> None:
    cancel = threading.Event()
    cancel.set()
    api: Any = whole(readyz=[500])
    with pytest.raises(Interrupted):
        readiness.wait(api, WANTED, print, cancel)


@pytest.mark.slow
def test_a_long_wait_reports_its_reason_once() -> None:
    told: list[str] = []
    cancel = threading.Event()
    api: Any = whole(default=[404])

    def tell(line: str) -> None:
        told.append(line)
        threading.Timer(0.6, cancel.set).start()

    with pytest.raises(Interrupted):
        readiness.wait(api, WANTED, tell, cancel)
    assert told == ["waiting for the default ServiceAccount"]


def test_the_wait_aborts_when_the_cluster_dies() -> None:
    api: Any = whole(readyz=[500])
    with pytest.raises(OperationFailed, match="it died"):
        readiness.wait(api, WANTED, print, threading.Event(), lambda: OperationFailed("FG0710", "it died"))
