"""What `grid-admin status` says of the certificate and the keys of the chart's edge."""

from datetime import timedelta
from types import SimpleNamespace

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256

from grid.admin.status.cluster_edge import inspect_gateway
from grid.admin.status.snapshot import GatewayView, Snapshot
from grid.contract.parse import parse
from grid.kube.api import CONFIG_MAP, DEPLOYMENT, SECRET, STATEFUL_SET, KubeError
from tests.grid.kit.chart_sites import admin, render
from tests.grid.kit.fake_kube import FakeKube
from tests.grid.kit.resources import site
from tests.kind import fetch
from tests.kit.overlays import current

pytestmark = pytest.mark.apiserver  # for helm


@pytest.fixture(scope="module", params=[DEPLOYMENT, STATEFUL_SET], ids=lambda kind: kind.name)
def chart(request, tmp_path_factory):
    if reason := fetch.unsupported():
        pytest.skip(reason)
    folder = tmp_path_factory.mktemp("sites")
    admin(folder, "init east")
    rendered = render(folder, "east", {"edge": {"persistence": {"enabled": request.param is STATEFUL_SET}}})
    objects = {kind: rendered[kind.name, "edge"] for kind in (CONFIG_MAP, request.param)}
    objects[SECRET] = yaml.safe_load((folder / "east/secrets/public-tls.yaml").read_text())
    certificate = x509.load_pem_x509_certificate((folder / "east/public.crt").read_bytes())
    return SimpleNamespace(objects=objects, certificate=certificate)


async def report(chart, *, days_left=20, other_role="provider", faults=()):
    kube = FakeKube()
    for kind, document in chart.objects.items():
        document["metadata"]["namespace"] = "grid-system"
        await kube.create(kind, document)
    kube.faults += faults
    gateway = GatewayView(
        "edge", "grid-system", parse(current([], consumer={"gateway": "edge", "site": "east"})), None
    )
    snapshot = Snapshot("east", gateways=[gateway])
    snapshot.add("gridsites", site("east", role="combined"))
    snapshot.add("gridsites", site("west", role=other_role))
    now = chart.certificate.not_valid_after_utc - timedelta(days=days_left)
    await inspect_gateway(snapshot, gateway, kube, now)
    return "\n".join(snapshot.problems), "\n".join(snapshot.remarks)


async def test_the_only_edge_is_mentioned_when_its_certificate_ends(chart):
    assert await report(chart) == ("", "")
    problems, _ = await report(chart, days_left=0.5)
    assert "Secret grid-system/public-tls is valid only until" in problems
    problems, _ = await report(chart, days_left=100_000)
    assert "Secret grid-system/public-tls is valid only from" in problems


async def test_another_edge_brings_remarks_and_no_fault(chart):
    problems, remarks = await report(chart, other_role="edge")
    assert not problems
    assert f"{chart.certificate.fingerprint(SHA256()).hex()[:16]} for api.example.com" in remarks
    assert "other edges keep their own" in remarks


@pytest.mark.parametrize("refusals", [2, 3], ids=["to workloads", "to anything"])
async def test_a_reader_without_access_learns_that_nothing_was_checked(chart, refusals):
    found = await report(chart, faults=[KubeError(403, "Forbidden")] * refusals)
    assert found == ("", "Public certificate of edge: not checked (403 Forbidden)")
