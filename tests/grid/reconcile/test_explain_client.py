"""The explain client finds the leader or reports why it cannot."""

import contextlib
import json
from collections.abc import AsyncIterator
from typing import Any

import pytest

from grid.kube.api import LEASE, POD, KubeError
from grid.reconcile.explain_client import ExplainError, ExplainRequest, find_leader_url, request_explanation
from grid.telemetry import admin
from tests.grid.kit.fake_kube import FakeKube
from tests.kit.ports import dead_port

SYSTEM = "grid-system"
QUESTION = ExplainRequest("production", "edge-us-east", "shared-model")


@contextlib.asynccontextmanager
async def answering(code: int, text: str) -> AsyncIterator[tuple[str, list[Any]]]:
    """Serve a stub explain endpoint and record its requests."""
    asked: list[Any] = []

    def answer(body: bytes) -> admin.AdminResponse:
        asked.append(json.loads(body))
        return admin.text(text, code)

    server = await admin.serve([admin.AdminRoute("/explain", answer, "POST")], "127.0.0.1", 0)
    try:
        yield f"http://127.0.0.1:{server.port}/", asked
    finally:
        await server.close()


async def test_the_response_text_is_returned() -> None:
    async with answering(200, "0  here") as (url, asked):
        assert await request_explanation(url, QUESTION) == "0  here\n"
    assert asked == [{"network": "production", "gateway": "edge-us-east", "model": "shared-model"}]


async def test_a_follower_names_the_leader() -> None:
    async with answering(409, "this replica does not lead; pod-b-1 does") as (url, _):
        with pytest.raises(ExplainError, match="pod-b-1 does"):
            await request_explanation(url, QUESTION)


@pytest.mark.parametrize("url", ["http://127.0.0.1:{port}", "not an address", "http://[::1"])
async def test_an_unreachable_operator_is_reported(url: str) -> None:
    with pytest.raises(ExplainError, match="cannot reach"):
        await request_explanation(url.format(port=dead_port()), QUESTION)


async def led(holder: str, status: dict[str, Any], spec: dict[str, Any] | None = None) -> FakeKube:
    kube = FakeKube()
    await kube.apply(
        LEASE,
        {"metadata": {"name": "grid-operator", "namespace": SYSTEM}, "spec": {"holderIdentity": holder}},
    )
    metadata = {"name": "grid-operator-abc-x1", "namespace": SYSTEM}
    await kube.apply(POD, {"metadata": metadata, "spec": spec or {}})
    await kube.apply(POD, {"metadata": metadata, "status": status}, "status")
    return kube


ADMIN = {
    "containers": [
        {"ports": [{"name": "swim", "containerPort": 1}, {"name": "admin", "containerPort": 9191}]}
    ]
}


@pytest.mark.parametrize(
    ("address", "spec", "url"),
    [
        pytest.param("10.0.0.7", None, "http://10.0.0.7:9090", id="the usual port"),
        pytest.param("10.0.0.7", ADMIN, "http://10.0.0.7:9191", id="the port its pod names"),
        pytest.param("fd00::7", None, "http://[fd00::7]:9090", id="IPv6"),
    ],
)
async def test_the_leader_address_comes_from_its_pod(
    address: str, spec: dict[str, Any] | None, url: str
) -> None:
    kube = await led("grid-operator-abc-x1-17", {"podIP": address}, spec)
    assert await find_leader_url(kube, SYSTEM) == url


@pytest.mark.parametrize(
    ("holder", "status", "why"),
    [
        pytest.param("", {"podIP": "10.0.0.7"}, "no operator holds", id="nobody leads"),
        pytest.param("another-9", {}, "cannot find the leader", id="its pod is gone"),
        pytest.param("grid-operator-abc-x1-17", {}, "no IP address yet", id="its pod has no address"),
    ],
)
async def test_a_failed_leader_lookup_gives_the_reason(holder: str, status: dict[str, Any], why: str) -> None:
    with pytest.raises(ExplainError, match=why):
        await find_leader_url(await led(holder, status), SYSTEM)


async def test_an_api_rejection_is_reported() -> None:
    kube = FakeKube(faults=[KubeError(403, "Forbidden")])
    with pytest.raises(ExplainError, match="403 Forbidden; pass its address with --url"):
        await find_leader_url(kube, SYSTEM)
