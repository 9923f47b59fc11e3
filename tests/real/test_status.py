"""`grid-admin status` reads a real API server, where an operator runs on a site's resources."""

import json
import os
import subprocess
import sys

import pytest

from grid import atomic
from grid.folder.settings_file import read_variables
from tests.grid.kit.broken_sites import BREAKAGES, check_breakage, model_server, quicken
from tests.grid.kit.chart_sites import admin
from tests.grid.kit.embedded_api import CRDS
from tests.grid.kit.host_sites import HostSite, await_status, status, wait_for
from tests.kind import fetch
from tests.kit.ports import dead_port, free_port
from tests.real.control_plane import started

pytestmark = [pytest.mark.apiserver, pytest.mark.long]


def test_it_names_each_fault_of_a_cluster(tmp_path_factory, tmp_path):
    if reason := fetch.unsupported():
        pytest.skip(reason)
    admin(tmp_path, "init east --host 127.0.0.1 --role edge")
    admin(tmp_path / "other", f"init east --host 127.0.0.1 --model chat=http://127.0.0.1:{dead_port()}")
    providers = tmp_path / "other/east/resources/providers.yaml"
    env = os.environ | {
        "GRID_SITE": "east",
        "GRID_TLS_DIR": str(tmp_path / "east/state/tls"),
        "GRID_ADMIN_ADDR": f"127.0.0.1:{free_port()}",
        "GRID_SWIM_BIND": f"127.0.0.1:{free_port()}",
    }
    with started(tmp_path_factory.mktemp("status")) as cluster:
        flags = ["--kubeconfig", cluster.kubeconfig]
        await_status(flags, 1, "lacks Grid's CRDs")
        cluster.run("kubectl", "apply", "--server-side", f"-f{CRDS}")
        await_status(flags, 1, "the operator is not running")
        cluster.run("kubectl", "create", "namespace", "grid-system")
        cluster.run(
            "kubectl",
            "apply",
            f"-f{tmp_path}/east/resources",
            f"-f{tmp_path}/east/secrets/grid-swim-key.yaml",
        )
        with subprocess.Popen([sys.executable, "-m", "grid.reconcile.main", *flags], env=env) as operator:
            try:
                await_status(flags, 1, " ok\n", "no provider GridSite")
                cluster.run("kubectl", "apply", f"-f{providers}")
                await_status(
                    flags,
                    1,
                    "chat east down Unavailable none health checks get no response: GET http://127.0.0.1:",
                )
                providers.write_text(providers.read_text().replace("production", "prodution"))
                cluster.run("kubectl", "apply", f"-f{providers}")
                await_status(flags, 1, "chat - down Pending none GridNetwork prodution does not exist")
            finally:
                operator.terminate()
        await_status(flags, 1, "the operator is not running")


@pytest.fixture(scope="module")
def server():
    with model_server() as made:
        yield made


@pytest.fixture(scope="module")
def on_cluster(tmp_path_factory, server):
    """A site whose operator uses the API server. Yields it, the flags for `status`, and its kubelet's job."""
    if reason := fetch.unsupported():
        pytest.skip(reason)
    folder = tmp_path_factory.mktemp("sites")
    address = f"127.244.{os.getpid() % 250}.1"
    admin(folder, f"init east --host {address} --model m={server.url}")
    site = HostSite(folder / "east", address)
    quicken(site)
    env = os.environ | read_variables(site.folder) | {"GRID_TLS_DIR": str(site.folder / "state/tls")}
    with started(tmp_path_factory.mktemp("cluster")) as cluster:
        flags = ["--kubeconfig", cluster.kubeconfig]
        cluster.run("kubectl", "apply", "--server-side", f"-f{CRDS}")
        cluster.run("kubectl", "wait", "--for=condition=Established", f"-f{CRDS}")
        cluster.run("kubectl", "create", "namespace", "grid-system")
        cluster.run("kubectl", "apply", f"-f{site.folder}/secrets/grid-swim-key.yaml")

        def sync():
            cluster.run("kubectl", "apply", f"-f{site.folder}/resources")
            for configmap in json.loads(cluster.run("kubectl", "get", "cm", "-ngrid-system", "-ojson"))[
                "items"
            ]:
                mount = site.folder / "state/configmaps/grid-system" / configmap["metadata"]["name"]
                for name, text in configmap["data"].items() if mount.exists() else ():
                    atomic.write(mount / name, text.encode(), 0o600)

        with subprocess.Popen([sys.executable, "-m", "grid.reconcile.main", *flags], env=env) as operator:
            try:
                site.start("provider", "edge")
                yield site, flags, sync
            finally:
                site.kill()
                operator.terminate()


@pytest.mark.parametrize("breakage", BREAKAGES)
def test_it_fails_exactly_while_requests_do(on_cluster, server, breakage):
    site, flags, sync = on_cluster
    check_breakage(breakage, site, server, flags, sync)


def test_a_probe_goes_through_the_clusters_edge(on_cluster, server):
    site, flags, sync = on_cluster
    wait_for(lambda: sync() or site.ask("m"), "ok")
    flags = [*flags, "--dir", site.folder.parent, "--probe"]
    await_status(flags, 1, "not probed: found no public address of the edge")
    flags += ["--url", f"https://{site.address}:9443"]
    server.status = 500
    assert "status 500 (out of order)" in status(*flags)[1]
    server.reset()
    assert status(*flags)[0] == 0
