"""The KIND driver on real nodes: creation, ownership, restarts and removal."""

import contextlib
import subprocess
import sys
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from forge.errors import Interrupted, NotOurs, OperationFailed, ToolMissing
from forge.host.clusters.drivers import open_clusters
from forge.host.clusters.kind import nodes
from forge.host.clusters.kind.address_probe import AddressProbe
from forge.host.clusters.kind.boot import NodeBoot
from forge.host.engine.labels import resource_labels
from forge.host.kube import kubeconfig
from forge.plan.interfaces.clusters import ClusterAccess, Clusters
from forge.plan.resources import ClusterResource, Driver
from forge.plan.values import Key, Owner, Phase
from forge.render.details import detail_text
from tests.forge.kit.clusters_contract import EAST, FINGERPRINT, ClustersContract, Make, silent
from tests.forge.kit.desktop import block_host_to_bridge
from tests.kit import docker_engine
from tests.kit.docker_api import DockerApi
from tests.kit.eventually import eventually

pytestmark = pytest.mark.kind


def nobody(_: ClusterAccess) -> str:
    raise AssertionError("a KIND cluster is not reached through the client for stacks")


class TestKindClusters(ClustersContract):
    @pytest.fixture
    def owner(self, lab_owner: Owner) -> Owner:
        return lab_owner

    @pytest.fixture(autouse=True)
    def command(self, kind_binary: Path, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
        monkeypatch.setenv("FORGE_KIND", str(kind_binary))
        monkeypatch.setenv("HOME", str(tmp_path / "home"))

    @pytest.fixture(autouse=True)
    def users_kubeconfig_is_neither_read_nor_locked_nor_written(self, tmp_path, monkeypatch):
        kube, files = tmp_path / "home" / ".kube", {"config": "this is no kubeconfig", "config.lock": ""}
        kube.mkdir(parents=True)
        for name, text in files.items():
            (kube / name).write_text(text)
        monkeypatch.setenv("KUBECONFIG", str(kube / "config"))
        yield
        assert {path.name: path.read_text() for path in kube.iterdir()} == files

    @pytest.fixture
    def clusters(self, docker: DockerApi, tmp_path: Path) -> Clusters:
        return open_clusters("docker", tmp_path / "state", nobody, docker.socket_path)

    @pytest.fixture
    def make(self, node_image: str, network: str, owner: Owner) -> Make:
        def make(name: str, **fields: Any) -> ClusterResource:
            settled = {"node_image": node_image, "network": network, **fields}
            return ClusterResource(name, f"{owner.environment}-{name}", Driver.KIND, **settled)

        return make

    @pytest.mark.long
    def test_a_created_cluster_is_running_owned_and_reachable(
        self, create, look, clusters, make, owner, docker
    ):
        """Its addresses can also be probed, with and without a route from the host."""
        super().test_a_created_cluster_is_running_owned_and_reachable(create, look, clusters, make, owner)
        present = nodes.find(docker)[make("east").full_name]
        (container,) = docker.inspect_containers([present[0].id])
        (address,) = (network.ip_address for network in container.networks.values())
        probe = AddressProbe(docker, present)
        for route in (contextlib.nullcontext(), block_host_to_bridge(f"{address}/32")):
            with route:
                assert [probe.is_pending(address, port) for port in (6443, 6444)] == [False, True]

    @pytest.mark.long  # the grid-edge lab checks that `down` leaves nothing
    def test_removing_leaves_nothing_and_may_be_done_twice(
        self, create, look, clusters, make, docker, monkeypatch
    ):
        """Unlike creation, it needs no kind command."""

        def create_and_lose_kind(wanted):
            create(wanted)
            monkeypatch.setenv("FORGE_KIND", "/nowhere/kind")
            with pytest.raises(ToolMissing):
                create(make("west"))

        super().test_removing_leaves_nothing_and_may_be_done_twice(create_and_lose_kind, look, clusters, make)
        assert docker.get("/containers/json", {"all": True}) == []
        assert docker.get("/volumes")["Volumes"] in (None, [])

    @pytest.mark.long
    def test_create_replaces_an_owned_cluster(self, create, look, make):
        super().test_create_replaces_an_owned_cluster(create, look, make)

    @pytest.mark.long  # a container with kind's labels covers it too
    def test_a_foreign_cluster_is_reported_and_left_alone(self, create, look, make, other_owner):
        super().test_a_foreign_cluster_is_reported_and_left_alone(create, look, make, other_owner)

    @pytest.mark.long  # stopping and starting a lab covers it too
    def test_a_stopped_cluster_can_be_restarted_or_removed(self, create, look, clusters, make):
        super().test_a_stopped_cluster_can_be_restarted_or_removed(create, look, clusters, make)

    @pytest.mark.long  # every lab of several clusters covers it too
    def test_concurrently_created_clusters_are_distinct(self, create, look, make):
        super().test_concurrently_created_clusters_are_distinct(create, look, make)

    @pytest.mark.long
    def test_a_creation_cancelled_midway_leaves_nothing(
        self, create: Any, look: Any, make: Make, docker: DockerApi, tmp_path: Path
    ) -> None:
        cancel = threading.Event()

        def stop_at_the_second_step(_: str) -> None:
            if nodes.find(docker, make("east").full_name):
                cancel.set()

        with pytest.raises(Interrupted):
            create(make("east"), cancel=cancel, progress=stop_at_the_second_step)
        assert look(make("east")) == {}
        assert docker.get("/containers/json", {"all": True}) == []
        assert not (tmp_path / "state" / "clusters" / "east").exists()

    @pytest.mark.long
    def test_a_failed_creation_keeps_its_nodes_until_it_is_removed(
        self,
        clusters: Clusters,
        create: Any,
        look: Any,
        make: Make,
        kind_binary: Path,
        docker: DockerApi,
        tmp_path: Path,
        monkeypatch: Any,
    ) -> None:
        failing = tmp_path / "kind"
        failing.write_text(f'#!/bin/sh\n{kind_binary} "$@"\necho "ERROR: failed to join node" >&2\nexit 1\n')
        failing.chmod(0o755)
        monkeypatch.setenv("FORGE_KIND", str(failing))
        with pytest.raises(OperationFailed) as failed:
            create(make("east"))
        assert (failed.value.code, failed.value.why) == ("FG0702", "failed to join node")
        assert failed.value.detail[0].startswith(
            f"$ {failing} create cluster --name {make('east').full_name}"
        )
        found = look(make("east"))[EAST]
        assert found.phase is Phase.BROKEN
        logs = {Path(name).name: text for name, text in clusters.node_logs("east", 10).items()}
        assert logs["kubelet.log"]
        assert " stderr F " in logs["kube-apiserver.log"]
        assert " stderr F " in logs["etcd.log"]
        clusters.remove(found, make("east").full_name, threading.Event())
        assert look(make("east")) == {}
        assert docker.get("/containers/json", {"all": True}) == []

    @pytest.mark.parametrize(
        ("script", "why"),
        [
            pytest.param("exit 0", "No such file", id="it made nothing"),
            pytest.param(
                "echo words >$KUBECONFIG; exit 0", "is not a kubeconfig", id="it wrote no kubeconfig"
            ),
            pytest.param("kill -9 $$", "kind exited with 137", id="it was killed"),
        ],
    )
    def test_an_invalid_kind_binary_is_reported(
        self, create: Any, look: Any, make: Make, tmp_path: Path, monkeypatch: Any, script: str, why: str
    ) -> None:
        (tmp_path / "kind").write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / "kind").chmod(0o755)
        monkeypatch.setenv("FORGE_KIND", str(tmp_path / "kind"))
        with pytest.raises(OperationFailed, match=why) as failed:
            create(make("east"))
        assert failed.value.code == "FG0702"
        assert look(make("east")) == {}

    @pytest.mark.long
    def test_the_next_command_recognizes_a_killed_creation(
        self, create: Any, look: Any, make: Make, docker: DockerApi, tmp_path: Path, owner: Owner
    ) -> None:
        wanted = make("east")
        with subprocess.Popen(_creating(tmp_path / "state", docker, wanted, owner)) as command:
            eventually(lambda: nodes.find(docker, wanted.full_name))
            command.kill()
        eventually(lambda: not _runs_kind(wanted.full_name))
        found = look(wanted)[EAST]
        assert (found.owner, found.phase) == (owner, Phase.BROKEN)
        assert found.fingerprint == FINGERPRINT
        assert detail_text(found.detail) == "its creation did not finish"
        (left,) = (tmp_path / "state/clusters/east").glob("kind-*")
        identity = create(wanted)
        assert not left.exists()
        assert look(wanted)[EAST].id == identity

    @pytest.mark.long
    def test_a_cluster_recovers_from_an_engine_restart_at_any_address(
        self, create: Any, look: Any, make: Make, clusters: Clusters, docker: DockerApi
    ) -> None:
        wanted = make("east", workers=1)
        identity = create(wanted)
        server = clusters.access("east").server
        home = docker_engine.EngineHome(Path(docker.socket_path).parent)
        docker_engine.halt(home)
        docker_engine.launch(home)
        found = look(wanted)[EAST]
        assert (found.phase, found.id) == (Phase.STOPPED, identity)
        file = clusters.access("east").kubeconfig
        file.write_bytes(kubeconfig.read(file).with_server("https://127.0.0.1:1").text())
        present = nodes.find(docker)[wanted.full_name]
        nodes.start(docker, present)  # as a restart policy does
        booting = NodeBoot.inspect(docker, present)
        clusters.start(found, wanted, silent, threading.Event())
        assert NodeBoot.inspect(docker, present) == booting, "nodes that were only booting were restarted"
        assert (look(wanted)[EAST].phase, look(wanted)[EAST].id) == (Phase.RUNNING, identity)
        assert clusters.access("east").server == server

    @pytest.mark.long
    def test_a_halted_node_is_reported_and_started(
        self, create: Any, look: Any, make: Make, clusters: Clusters, docker: DockerApi
    ) -> None:
        wanted = make("east", workers=1)
        create(wanted)
        worker = f"{wanted.full_name}-worker"
        for verb, state in (("pause", "paused"), ("kill", "exited")):
            docker.post(f"/containers/{worker}/{verb}")
            found = look(wanted)[EAST]
            assert (found.phase, detail_text(found.detail)) == (Phase.STOPPED, f"node {worker} is {state}")
            clusters.start(found, wanted, silent, threading.Event())
            assert look(wanted)[EAST].phase is Phase.RUNNING

    @pytest.mark.long
    def test_a_lost_or_stale_kubeconfig_is_regenerated(
        self, create: Any, look: Any, make: Make, clusters: Clusters
    ) -> None:
        wanted = make("east")
        identity = create(wanted)
        before = clusters.access("east")
        file = before.kubeconfig
        good = kubeconfig.read(file)
        for spoil, detail in (
            (file.unlink, "its kubeconfig is missing"),
            (
                lambda: file.write_bytes(good.with_server("https://127.0.0.1:1").text()),
                f"its API is at {good.server} now",
            ),
        ):
            spoil()
            found = look(wanted)[EAST]
            assert (found.phase, detail_text(found.detail)) == (Phase.STOPPED, detail)
            told: list[str] = []
            clusters.start(found, wanted, told.append, threading.Event())
            assert told == []  # nothing was restarted for it
            assert look(wanted)[EAST].id == identity
            assert (clusters.access("east").server, clusters.access("east").context) == (
                before.server,
                before.context,
            )

    @pytest.mark.long
    def test_a_cluster_without_its_marker_is_recognized_by_identity(
        self, create: Any, look: Any, make: Make, docker: DockerApi, owner: Owner
    ) -> None:
        identity = create(make("east"))
        argv = ["docker", "--host", f"unix://{docker.socket_path}", "exec"]
        argv += [f"{make('east').full_name}-control-plane"]
        argv += ["kubectl", "--kubeconfig=/etc/kubernetes/admin.conf", "-n", "kube-system"]
        subprocess.run([*argv, "delete", "configmap", "forge-owner"], check=True, capture_output=True)
        found = look(make("east"))[EAST]
        assert (found.owner, found.phase, found.id) == (owner, Phase.RUNNING, identity)

    @pytest.mark.parametrize("on_a_network_of", ["nobody", "another environment"])
    def test_a_foreign_kind_cluster_is_left_alone(
        self,
        create: Any,
        look: Any,
        clusters: Clusters,
        make: Make,
        docker: DockerApi,
        other_owner: Owner,
        on_a_network_of: str,
    ) -> None:
        """A container with kind's labels is enough to simulate a foreign cluster."""
        wanted = make("east")
        owner = None if on_a_network_of == "nobody" else other_owner
        with _network_of(docker, owner) as name:
            body = {
                "Image": wanted.node_image,
                "Entrypoint": ["sleep", "infinity"],
                "Labels": {nodes.CLUSTER: wanted.full_name, nodes.ROLE: "control-plane"},
                "HostConfig": {"NetworkMode": name},
            }
            made = docker.post("/containers/create", {"name": f"{wanted.full_name}-control-plane"}, body)
            docker.post(f"/containers/{made['Id']}/start")
            found = look(wanted)[EAST]
            assert found.owner == owner
            with pytest.raises(NotOurs):
                create(wanted)
            with pytest.raises(NotOurs):
                clusters.remove(replace(found, owner=OURS), wanted.full_name, threading.Event())
            assert docker.get(f"/containers/{made['Id']}/json")["State"]["Running"]
            docker.delete(f"/containers/{made['Id']}", {"force": True, "v": True})


OURS = Owner("lab", "0" * 32)


def _creating(state_dir: Path, docker: DockerApi, wanted: ClusterResource, owner: Owner) -> list[str]:
    """Start a process that creates the cluster, for the test to kill."""
    code = (
        "import sys, threading; from pathlib import Path\n"
        "from forge.host.clusters.drivers import open_clusters\n"
        "from forge.plan.resources import ClusterResource, Driver\n"
        "from forge.plan.values import Key, Owner\n"
        "folder, socket, full, image, network, name, identity, mark = sys.argv[1:]\n"
        "wanted = ClusterResource('east', full, Driver.KIND, node_image=image, network=network)\n"
        "open_clusters('docker', Path(folder), None, socket).create(Key('cluster', 'east'), wanted,\n"
        "    Owner(name, identity), mark, print, threading.Event())\n"
    )
    words = (wanted.full_name, str(wanted.node_image), str(wanted.network))
    own = (owner.environment, owner.environment_id, FINGERPRINT)
    return [sys.executable, "-c", code, str(state_dir), docker.socket_path, *words, *own]


def _runs_kind(full_name: str) -> bool:
    argvs = (file.read_bytes() for file in Path("/proc").glob("[0-9]*/cmdline") if file.exists())
    wanted = f"create\0cluster\0--name\0{full_name}".encode()
    with contextlib.suppress(OSError):
        return any(wanted in argv for argv in argvs)
    return True


@contextlib.contextmanager
def _network_of(docker: DockerApi, owner: Owner | None) -> Iterator[str]:
    """Create a network labelled for *owner*, or an unlabelled one."""
    name = docker_engine.new_name()
    labels = {} if owner is None else resource_labels(Key("network", "lab"), owner, "f")
    made = docker.post("/networks/create", body={"Name": name, "CheckDuplicate": True, "Labels": labels})
    try:
        yield name
    finally:
        docker.delete(f"/networks/{made['Id']}")
