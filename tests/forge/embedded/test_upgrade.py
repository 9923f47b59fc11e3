"""Daemons of the last release keep working when the source tree is upgraded underneath them."""

import shutil
import subprocess
import sys

import pytest

from forge.embedded.process.client import SupervisorClient
from forge.embedded.process.lifecycle import record
from forge.embedded.process.spec import ProcessPhase, ProcessSpec
from tests.forge.kit.embedded_cluster import definition, running, until
from tests.kit import release
from tests.kit.cel import needs_cel

pytestmark = pytest.mark.slow

CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
WIDGETS = "/apis/lab.test/v1/namespaces/default/widgets"


def upgrade(tree):
    shutil.rmtree(tree / "forge")
    shutil.copytree(release.ROOT / "forge", tree / "forge")


@pytest.mark.long
@needs_cel
def test_cluster_daemon_finds_its_lazy_imports(tmp_path, monkeypatch):
    tree = release.unpack(tmp_path / "source", release.NEWEST)
    monkeypatch.chdir(tree)  # `python -m` imports from the working directory first
    size = {"type": "string", "x-kubernetes-validations": [{"rule": "isQuantity(self)"}]}
    schema = {"type": "object", "properties": {"size": size}}
    widget = {"apiVersion": "lab.test/v1", "kind": "Widget", "metadata": {"name": "w"}}
    with running(tmp_path / "cluster") as cluster, cluster.client() as client:
        upgrade(tree)
        assert client.post(CRDS, json=definition("widgets", "Widget", schema)).status_code == 201
        until(client, WIDGETS)
        assert client.post(WIDGETS, json=widget | {"size": "large"}).status_code == 422
        stored = client.post(WIDGETS, json=widget | {"size": "1Gi"}).json()
        assert client.get(f"{WIDGETS}?fieldSelector=metadata.name=w").json()["items"] == [stored]
        assert client.get(f"{WIDGETS}?fieldSelector=colour=red").status_code == 400
        assert "size: 1Gi" in client.get(WIDGETS, headers={"Accept": "application/yaml"}).text
        assert client.get("/openapi/v3/apis/lab.test/v1").status_code == 200
    with running(tmp_path / "cluster") as cluster, cluster.client() as client:
        assert client.get(f"{WIDGETS}/w").json() == stored


def test_supervisor_serves_the_new_client(tmp_path):
    tree, folder = release.unpack(tmp_path / "source", release.NEWEST), tmp_path / "supervisor"
    subprocess.run(
        [sys.executable, "-m", "forge.embedded.process", "--dir", folder, "--scope", "upgrade"],
        cwd=tree,
        check=True,
    )
    client = SupervisorClient(folder)
    try:
        upgrade(tree)
        spec = ProcessSpec("idle", ("sleep", "60"), str(tmp_path / "idle" / "root"))
        assert client.create(spec, "upgrade", 0).phase is ProcessPhase.RUNNING
        client.stop("idle", "upgrade", 0)
        assert client.start(spec, "upgrade").run == 2
        assert [entry.status for entry in record.load(folder / "services")] == client.statuses()
    finally:
        for status in client.statuses():
            client.remove(status.name, status.id, "upgrade", 0)
        client.end()
