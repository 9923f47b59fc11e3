"""A real API server with Grid's CRDs and RBAC, in the shape that the operator's tests take."""

import json
from contextlib import asynccontextmanager

import pytest

from grid.kube.api import CONFIG_MAP, GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER, LEASE
from grid.kube.client import connect
from tests.grid.kit.embedded_api import CRDS, SYSTEM, EmbeddedApi
from tests.kind import fetch
from tests.real.control_plane import started


@pytest.fixture(scope="session")
def grid_control_plane(tmp_path_factory):
    if reason := fetch.unsupported():
        pytest.skip(reason)
    with started(tmp_path_factory.mktemp("grid-api")) as cluster:
        cluster.run("kubectl", "apply", "--server-side", f"-f{CRDS}", f"-f{CRDS.parent}/rbac")
        cluster.run("kubectl", "wait", "--for=jsonpath={.status.conditions[1].status}=True", "crd", "--all")
        yield cluster


@asynccontextmanager
async def real_api(cluster):
    """An emptied API. The client is an admin's, and the kubeconfig has only the operator's rights."""
    kinds = ",".join(kind.plural for kind in (GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER, CONFIG_MAP, LEASE))
    cluster.run("kubectl", "-n", SYSTEM, "delete", kinds, "--all", "--wait=false")
    config = json.loads(cluster.kubeconfig.read_text())
    config["users"][0]["user"] = {
        "token": cluster.run("kubectl", "-n", SYSTEM, "create", "token", "grid-operator").strip()
    }
    limited = cluster.kubeconfig.with_name("operator")
    limited.write_text(json.dumps(config))
    client = await connect("", str(cluster.kubeconfig))
    try:
        yield EmbeddedApi(limited, client)
    finally:
        await client.close()
