"""`grid-admin status` reads a real API server, where an operator runs on a site's resources."""

import os
import subprocess
import sys

import pytest

from tests.kind import fetch
from tests.kit.embedded_api import CRDS
from tests.kit.host_sites import await_status
from tests.kit.ports import dead_port, free_port
from tests.kit.sites import admin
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
                await_status(flags, 1, "chat east down health checks get no response: GET http://127.0.0.1:")
                providers.write_text(providers.read_text().replace("production", "prodution"))
                cluster.run("kubectl", "apply", f"-f{providers}")
                await_status(flags, 1, "chat - down GridNetwork prodution does not exist")
            finally:
                operator.terminate()
        await_status(flags, 1, "the operator is not running")
