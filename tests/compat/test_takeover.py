"""A lab that a release brought up survives an in-place upgrade of the checkout."""

import json
import os
import secrets
import shutil
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

import pytest
import yaml
from kubernetes import client, config

from tests.forge.kit import two_clusters
from tests.forge.kit.runtime_labs import write_lab
from tests.kind.fixtures import node_for_releases, use_test_node
from tests.kit import release
from tests.kit.backends import free_port
from tests.kit.images import python_image

pytestmark = pytest.mark.slow

BASE = "praxis.test/echo-base:dev"


class Checkout:
    """An editable install of the release, so that the daemons it starts run the release's code too."""

    def __init__(self, folder: Path, version: str, env: dict[str, str]) -> None:
        self.source = release.unpack(folder / "source", version)
        self.lab = self.source / "environments" / "two-clusters"
        self.env = {**os.environ, "XDG_STATE_HOME": str(folder / "xdg"), **env}
        self.python = folder / "venv" / "bin" / "python"
        venv.create(folder / "venv", symlinks=True)
        (site,) = folder.glob("venv/lib/python*/site-packages")
        (site / "praxis.pth").write_text(f"{self.source}\n{sysconfig.get_path('purelib')}\n")

    def upgrade(self) -> None:
        shutil.rmtree(self.source / "forge")
        shutil.copytree(release.ROOT / "forge", self.source / "forge")
        for module in release.ROOT.glob("praxis_*.py"):
            shutil.copy(module, self.source)

    def forge(self, *arguments: str):
        return json.loads(self.output(*arguments, "--output", "json"))["data"]

    def upgrade_stopped(self, version: str) -> None:
        """Follow the upgrade step for an embedded lab that runs under a release before the last one."""
        if version in release.since("0.4.0"):
            self.forge("stop")
            self.upgrade()
        else:
            self.upgrade()
            self.forge("stop")
        self.forge("start")

    def output(self, *arguments: str, code: int = 0) -> str:
        argv = [self.python, "-m", "forge", *arguments]
        done = subprocess.run(argv, cwd=self.lab, env=self.env, capture_output=True, timeout=500, check=False)
        assert done.returncode == code, (done.stdout + done.stderr).decode()
        return done.stdout.decode()

    def api(self, cluster: str) -> client.ApiClient:
        return config.new_client_from_config(str(self.lab / ".forge" / "clusters" / cluster / "kubeconfig"))

    def object_ids(self) -> dict[tuple[str, str, str], str]:
        ids = {}
        for cluster in two_clusters.CLUSTERS:
            with self.api(cluster) as api:
                for kind in ("config_map", "secret", "service", "pod"):
                    items = getattr(client.CoreV1Api(api), f"list_namespaced_{kind}")("echo").items
                    ids |= {(cluster, kind, item.metadata.name): item.metadata.uid for item in items}
        return ids

    def keys_and_secrets(self) -> dict[str, bytes]:
        state = self.lab / ".forge"
        paths = [*state.glob("secrets/**/*"), *state.glob("runtime/certs/**/*")]
        return {str(path.relative_to(state)): path.read_bytes() for path in paths if path.is_file()}


@pytest.mark.parametrize(
    "runtime",
    [
        pytest.param("embedded", marks=pytest.mark.slow),
        pytest.param("docker", marks=[pytest.mark.kind, pytest.mark.long]),
    ],
)
@pytest.mark.parametrize(
    "version",  # CI takes a Procfile and a Compose project over from the newest release
    [
        release.OLDEST,
        *(pytest.param(one, marks=pytest.mark.long) for one in (*release.BETWEEN, release.NEWEST)),
    ],
)
def test_a_released_lab_is_taken_over_with_nothing_lost(runtime, version, request, tmp_path) -> None:
    checkout = Checkout(tmp_path, version, {"FORGE_RUNTIME": runtime, "ECHO_BASE": BASE})
    file, port = checkout.lab / "forge.yaml", free_port()
    document = yaml.safe_load(file.read_text())
    # On Docker, the releases give some names a subnet inside the clusters' Service range, and cannot come up.
    suffix = version.replace(".", "-") if runtime == "docker" else secrets.token_hex(3)
    document["metadata"]["name"] = f"old-{suffix}"
    document["spec"]["services"][0]["ports"][0]["host"] = port
    document["spec"]["secrets"] = [{"name": "token"}]
    file.write_text(yaml.safe_dump(document))
    if runtime == "docker":
        checkout.env |= request.getfixturevalue("kind").env
        python_image(request.getfixturevalue("docker"), BASE)
        use_test_node(file, node=node_for_releases(request.getfixturevalue("docker")))
    try:
        checkout.forge("up")
        checkout.forge("evidence", "mark")
        with checkout.api("east") as api:
            client.CoreV1Api(api).create_namespaced_config_map("echo", {"metadata": {"name": "by-hand"}})
        objects, keys = checkout.object_ids(), checkout.keys_and_secrets()
        assert ("east", "config_map", "by-hand") in objects
        assert {"secrets/token/value", "runtime/certs/echo/tls.key"} <= keys.keys()

        is_restarted = runtime == "embedded" and version != release.NEWEST
        if is_restarted:
            checkout.upgrade_stopped(version)
        else:
            checkout.upgrade()
        checkout.forge("up")

        assert checkout.object_ids() == objects
        assert checkout.keys_and_secrets() == keys
        assert is_restarted or checkout.forge("evidence", "diff")["differences"] == []
        assert checkout.forge("plan")["changes"] == []
        assert two_clusters.said(port) == "door > west > east"
        with checkout.api("east") as api:  # kubectl needs this, and the release loads it on first use
            url = f"{api.configuration.host}/openapi/v3/api/v1"
            assert api.rest_client.pool_manager.request("GET", url).status == 200

        document = yaml.safe_load(file.read_text())
        document["spec"]["services"][0]["env"]["NAME"] = "front"
        document["spec"]["stacks"]["peers"]["steps"].append(
            {"type": "configmap", "name": "later", "namespace": "echo", "data": {"a": "b"}}
        )
        file.write_text(yaml.safe_dump(document))
        checkout.forge("up")
        assert two_clusters.said(port) == "front > west > east"
        assert ("west", "config_map", "later") in checkout.object_ids()
    finally:
        checkout.forge("down")
    assert not (checkout.lab / ".forge").exists()


@pytest.mark.parametrize("version", release.newest_in_ci("0.6.0"))
def test_a_lab_from_a_procfile_keeps_its_processes_and_runs_its_release_once(version, tmp_path) -> None:
    checkout = Checkout(tmp_path, version, {"FORGE_RUNTIME": "embedded"})
    checkout.lab = tmp_path / f"shop-{secrets.token_hex(3)}"
    checkout.lab.mkdir()
    (checkout.lab / "Procfile").write_text("release: echo migrated >> runs\nworker: sleep 600\n")
    checkout.forge("config", "init")
    try:
        checkout.forge("up")
        checkout.forge("evidence", "mark")

        if version == release.NEWEST:
            checkout.upgrade()
        else:
            checkout.upgrade_stopped(version)
            checkout.forge("evidence", "mark")
        assert checkout.forge("plan")["changes"] == []
        checkout.forge("up")
        assert checkout.forge("evidence", "diff")["differences"] == []
        for command in ("stop", "start", "status"):
            checkout.forge(command)
    finally:
        checkout.forge("down")
    assert (checkout.lab / "runs").read_text() == "migrated\n"


SERVE = """
import os, socket
server = socket.create_server(("", int(os.environ["PORT"])))
while True:
    server.accept()[0].sendall(b"served")
"""
CALL = """
import os, socket, sys, dns.message, dns.query
answer = dns.query.udp(dns.message.make_query(sys.argv[1], "A"), "127.0.0.11", timeout=30).answer
try:
    print(socket.create_connection((answer[0][0].address, int(os.environ["PORT"])), 30).recv(6).decode())
except ConnectionError:
    print("refused")
"""


def test_a_released_supervisor_goes_on_working_while_its_source_is_replaced(tmp_path) -> None:
    """The supervisor loads its name server on the first query, and other files whenever it starts a process."""
    checkout = Checkout(tmp_path, release.NEWEST, {"FORGE_RUNTIME": "embedded"})
    checkout.lab = tmp_path / "shop"
    checkout.lab.mkdir()
    port = free_port()
    service = {
        "image": "server:1",
        "network": "environment",
        "args": [sys.executable, "-c", SERVE],
        "env": {"PORT": str(port)},
        "healthCheck": {"type": "tcp", "port": port, "interval": "200ms", "retries": 300},
    }
    services = [{"name": name, **service} for name in ("web", "db")]
    write_lab(checkout.lab, images=[{"name": "server:1", "process": []}], services=services)

    def call_db() -> str:
        return checkout.output("service", "exec", "web", "--", sys.executable, "-c", CALL, "db").strip()

    try:
        checkout.forge("up")
        checkout.forge("evidence", "mark")
        checkout.forge("fault", "refuse", "db")

        checkout.upgrade()
        assert [fault["name"] for fault in checkout.forge("fault", "list")["faults"]] == ["refuse:db"]
        assert call_db() == "refused"
        checkout.forge("fault", "restore", "--all")
        assert call_db() == "served"
        assert checkout.forge("plan")["changes"] == []
        assert checkout.forge("evidence", "diff")["differences"] == []

        checkout.forge("fault", "kill", "db")
        checkout.forge("up")
        assert call_db() == "served"
    finally:
        checkout.forge("down")
