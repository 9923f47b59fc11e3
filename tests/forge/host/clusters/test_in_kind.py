"""Image loading and MetalLB in real KIND clusters."""

import contextlib
import hashlib
import io
import json
import os
import subprocess
import tarfile
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest

from forge.errors import Interrupted, OperationFailed
from forge.host.clusters.drivers import open_clusters
from forge.host.images import image_list
from forge.host.images.loader import open_images
from forge.host.images.pull import ensure_image
from forge.host.kube.client import open_kube
from forge.host.metallb.install import MetalLB
from forge.host.metallb.startup import nodes_without_kube_proxy
from forge.plan.interfaces.clusters import Images
from forge.plan.resources import (
    BalancerResource,
    BuildRecipe,
    ClusterResource,
    Driver,
    ImageResource,
    PinnedFile,
    RegistryRoute,
    Secret,
)
from forge.plan.values import Key, Owner
from forge.spec.images import qualify
from tests.forge.host.clusters.conftest import SUBNET, an_owner, lab_network
from tests.forge.kit.clusters_contract import FINGERPRINT, silent
from tests.forge.kit.distribution import distribution, downloads
from tests.forge.kit.small_registry import registry
from tests.kind import fetch, metallb
from tests.kind.fixtures import require_built_node
from tests.kind.image import TOOLBOX
from tests.kit import images as kit
from tests.kit.docker_api import DockerApi
from tests.kit.docker_engine import new_name
from tests.kit.eventually import eventually

pytestmark = pytest.mark.slow


@dataclass(frozen=True, slots=True)
class Made:
    """A three-node cluster and its environment's state directory."""

    resource: ClusterResource
    owner: Owner
    state_dir: Path


@pytest.fixture(scope="module")
def cluster(docker: DockerApi, node_image: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Made]:
    owner, folder = an_owner(), tmp_path_factory.mktemp("in-kind")
    with pytest.MonkeyPatch.context() as patch, lab_network(docker, owner) as network:
        patch.setenv("FORGE_KIND", str(fetch.kind("sid")))  # the other modules use the older kind
        wanted = ClusterResource(
            "east",
            f"{owner.environment}-east",
            Driver.KIND,
            workers=2,
            node_image=node_image,
            network=network,
        )
        clusters = open_clusters("docker", folder, socket=docker.socket_path)
        key = Key("cluster", "east")
        clusters.create(key, wanted, owner, FINGERPRINT, silent, threading.Event())
        yield Made(wanted, owner, folder)
        found = clusters.observe(owner, {key: wanted}, {})[key]
        clusters.remove(found, wanted.full_name, threading.Event())


@pytest.fixture
def images(cluster: Made, docker: DockerApi) -> Images:
    return open_images("docker", cluster.state_dir, docker.socket_path)


@pytest.fixture
def tag(docker: DockerApi, tmp_path: Path) -> Callable[..., str]:
    """Create a tiny image and return its reference."""

    def tag(content: str, reference: str = "") -> str:
        reference = reference or f"praxis.test/{new_name()}:1"
        (tmp_path / "content").write_text(content)
        kit.import_tree(docker, reference, kit.tar({"/content": tmp_path / "content"}))
        return reference

    return tag


@pytest.fixture
def rebuild(docker, images, cluster, tmp_path):
    """Build an image of a 3 MB layer and a word, always under the same name."""
    base, reference = (f"praxis.test/{new_name()}:1" for _ in range(2))
    kit.import_tree(docker, base, kit.tar({"/noise": os.urandom(3_000_000)}))
    (tmp_path / "app").mkdir()
    (tmp_path / "app/Dockerfile").write_text(f"FROM {base}\nCOPY word /word\n")

    def rebuild(word):
        (tmp_path / "app/word").write_text(word + base)
        wanted = ImageResource(reference, build=BuildRecipe(str(tmp_path / "app")))
        images.build(wanted, cluster.owner, silent, threading.Event())
        return reference

    return rebuild


def identity(docker: DockerApi, reference: str) -> str:
    return str(docker.get(f"/images/{reference}/json")["Id"])


def node_identity(docker: DockerApi, reference: str) -> str:
    """Nodes know an image by the digest of its configuration, and the containerd store by its manifest's."""
    saved = subprocess.run(docker.argv("save", reference), capture_output=True, check=True).stdout
    with tarfile.open(fileobj=io.BytesIO(saved)) as archive:
        (image,) = json.load(archive.extractfile("manifest.json"))
        return f"sha256:{hashlib.sha256(archive.extractfile(image['Config']).read()).hexdigest()}"


def node(cluster: Made, name: str) -> str:
    return f"{cluster.resource.full_name}-{name}"


def load(images: Images, cluster: Made, reference: str, told: list[str] | None = None) -> str:
    tell = silent if told is None else told.append
    return images.load(reference, (cluster.resource,), tell, threading.Event())


@pytest.mark.long
@pytest.mark.kind
class TestLoad:
    def test_an_image_is_loaded_onto_every_node_and_stays(
        self, images: Images, cluster: Made, docker: DockerApi, tag: Any
    ) -> None:
        reference = tag("one")
        assert images.on_nodes(cluster.resource, (reference,)) == {}
        told: list[str] = []
        assert load(images, cluster, reference, told) == node_identity(docker, reference)
        assert told[0] == "saving the image"
        assert told[1].endswith("MB into 3 nodes")
        assert images.on_nodes(cluster.resource, (reference, "other:1")) == {
            reference: node_identity(docker, reference)
        }

    def test_an_image_is_loaded_by_digest_or_by_its_registrys_name(self, images, cluster, docker, tag):
        with registry() as source:
            pinned = f"{source.reference}@{source.digest}"
            ensure_image(docker, ImageResource(pinned), silent, threading.Event())
        for reference in (pinned, tag("named", f"docker.io/{new_name()}")):
            loaded = load(images, cluster, reference)
            assert images.on_nodes(cluster.resource, (reference,)) == {reference: loaded}
            assert loaded == node_identity(docker, reference)

    def test_a_second_load_does_not_save_the_image(self, images: Images, cluster: Made, tag: Any) -> None:
        reference = tag("one")
        load(images, cluster, reference)
        told: list[str] = []
        load(images, cluster, reference, told)
        assert told == []

    @pytest.mark.parametrize("is_retagged", [False, True])
    def test_a_begun_load_counts_only_for_the_same_image(self, images, cluster, docker, tag, is_retagged):
        reference, told = tag("one"), []
        images.begin_load(reference, cluster.resource, threading.Event())
        eventually(lambda: images.on_nodes(cluster.resource, (reference,)), bool, 120)
        if is_retagged:
            tag("two", reference)
        assert load(images, cluster, reference, told) == node_identity(docker, reference)
        assert ("saving the image" in told) == is_retagged

    def test_only_nodes_without_the_image_load_it(
        self, images: Images, cluster: Made, docker: DockerApi, tag: Any
    ) -> None:
        reference = tag("one")
        load(images, cluster, reference)
        forget(docker, node(cluster, "worker2"), reference)
        assert images.on_nodes(cluster.resource, (reference,)) == {}
        told: list[str] = []
        load(images, cluster, reference, told)
        assert told[-1].endswith("into 1 node")

    def test_another_image_under_the_same_name_is_loaded_again(
        self, images: Images, cluster: Made, docker: DockerApi, tag: Any
    ) -> None:
        reference = tag("one")
        load(images, cluster, reference)
        tag("two", reference)
        assert images.on_nodes(cluster.resource, (reference,)) == {}
        assert load(images, cluster, reference) == node_identity(docker, reference)
        assert images.on_nodes(cluster.resource, (reference,)) == {
            reference: node_identity(docker, reference)
        }

    def test_a_rebuild_sends_only_the_new_layer(self, images, cluster, docker, rebuild):
        sizes = []
        for word in ("one", "two", "one"):
            reference, told = rebuild(word), []
            assert load(images, cluster, reference, told) == node_identity(docker, reference)
            sizes.append(told[-1])
        assert sizes == [f"loading {size} MB into 3 nodes" for size in (3, "under 1", "under 1")]

    def test_nodes_pull_only_the_new_layer_from_a_registry(self, images, cluster, docker, rebuild, tmp_path):
        counts = []
        with distribution(tmp_path / "registry") as port:
            for word in ("one", "two"):
                reference = rebuild(word)
                via = RegistryRoute(f"127.0.0.1:{port}/app:1", f"{SUBNET}.1:{port}/app:1")
                loaded = images.load(reference, (cluster.resource,), silent, threading.Event(), via)
                assert loaded == node_identity(docker, reference)
                counts.append(downloads(tmp_path / "registry"))
        assert counts[1] - counts[0] <= 3 * 2 < counts[0]  # each node: the configuration and one layer

    def test_only_forges_own_hosts_files_are_replaced(self, images, cluster, docker):
        def files():
            return docker.exec(
                worker, ["sh", "-c", "cd /etc/containerd/certs.d; tail -qn1 *.test*/*"]
            ).out.split()

        worker = node(cluster, "worker")
        mine = "cd /etc/containerd; mkdir -p certs.d/mine.test; echo mine >certs.d/mine.test/hosts.toml"
        assert docker.exec(worker, ["sh", "-c", mine]).code == 0
        images.set_mirrors(cluster.resource, {"a.test:1": "#a\n", "b.test": "#b\n"}, silent)
        assert files() == ["#a", "#b", "mine"]
        images.set_mirrors(cluster.resource, {"b.test": "#c\n"}, silent)
        assert files() == ["#c", "mine"]
        with pytest.raises(OperationFailed, match=r"FG0853.*is not Forge's"):
            images.set_mirrors(cluster.resource, {"mine.test": ""}, silent)
        images.set_mirrors(cluster.resource, {}, silent)
        assert files() == ["mine"]

    def test_concurrent_loads_save_the_image_once(self, images: Images, cluster: Made, tag: Any) -> None:
        reference = tag("one")
        told: list[str] = []
        threads = [threading.Thread(target=load, args=(images, cluster, reference, told)) for _ in range(2)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(60)
        assert told.count("saving the image") == 1

    def test_an_image_missing_from_the_engine_is_refused(self, images: Images, cluster: Made) -> None:
        with pytest.raises(OperationFailed) as failed:
            load(images, cluster, "praxis.test/nowhere:1")
        assert (failed.value.code, failed.value.changed) == ("FG0712", False)

    def test_a_failed_import_reports_the_node_and_its_output(
        self, images: Images, cluster: Made, docker: DockerApi, tag: Any
    ) -> None:
        reference, worker = tag("one"), node(cluster, "worker")
        with broken(docker, worker, "/bin/ctr"), pytest.raises(OperationFailed, match=worker) as failed:
            load(images, cluster, reference)
        assert (failed.value.code, failed.value.why) == ("FG0713", "no space left on device")

    def test_an_import_fails_if_the_node_does_not_list_the_image(
        self, images: Images, cluster: Made, docker: DockerApi, tag: Any, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        """The other nodes get the image first, so that the short wait cannot fail one of them."""
        reference, worker = tag("one"), node(cluster, "worker")
        load(images, cluster, reference)
        forget(docker, worker, reference)
        monkeypatch.setattr(image_list, "_CATCH_UP_S", 1.0)
        not_shown = pytest.raises(OperationFailed, match=f"{worker}: the node does not list it")
        with broken(docker, worker, "/bin/ctr", code=0), not_shown:
            load(images, cluster, reference)

    def test_a_cancelled_load_stops_immediately(self, images: Images, cluster: Made, tag: Any) -> None:
        cancel = threading.Event()
        cancel.set()
        with pytest.raises(Interrupted):
            images.load(tag("one"), (cluster.resource,), silent, cancel)

    def test_a_load_leaves_no_files_on_disk(self, images: Images, cluster: Made, tag: Any) -> None:
        load(images, cluster, tag("one"))
        # A load writes the first of these records, and the builds in this cluster's lab write the others.
        records = {"node-images.json", "image-parents.json", "image-inputs.json"}
        assert {path.name for path in (cluster.state_dir / "cache").iterdir()} <= records


@pytest.mark.long
@pytest.mark.kind
class TestMetalLB:
    def test_a_service_gets_an_address_of_the_pool(
        self, cluster: Made, docker: DockerApi, request: pytest.FixtureRequest, tmp_path: Path
    ) -> None:
        require_built_node("the MetalLB stand-in's cold start")
        pool = f"{SUBNET.rpartition('.')[0]}.{int(SUBNET.rpartition('.')[2]) + 2}.10"
        manifest = tmp_path / "metallb.yaml"
        manifest.write_text(metallb.manifest(cold_start=True))
        digest = hashlib.sha256(manifest.read_bytes()).hexdigest()
        wanted = BalancerResource(
            "east", f"{pool}-{pool[:-2]}20", PinnedFile(path=str(manifest), sha256=digest)
        )
        clusters = open_clusters("docker", cluster.state_dir, socket=docker.socket_path)
        kube = open_kube(clusters.access("east"))
        request.addfinalizer(kube.close)
        told: list[str] = []
        refs = MetalLB().install(wanted, cluster.owner, kube, told.append, threading.Event())
        assert [r.kind for r in refs] == ["IPAddressPool", "L2Advertisement"]
        assert {"waiting for deployment controller", "waiting for daemonset speaker"} <= set(told)
        (pod,) = kube.find("pods", "metallb-system", selector="component=controller")
        assert pod["status"]["containerStatuses"][0]["restartCount"] == 0
        assert "startupProbe" in pod["spec"]["containers"][0]
        events = kube.find("events", "default")
        assert nodes_without_kube_proxy(events) == []
        assert nodes_without_kube_proxy([e for e in events if e["reportingComponent"] != "kube-proxy"])
        certificate = kube.get("v1", "Secret", "metallb-system", "webhook-tls")["data"]
        service = {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": "web", "namespace": "default"},
            "spec": {"type": "LoadBalancer", "ports": [{"port": 80}], "selector": {"app": "web"}},
        }
        kube.apply([service], owner=cluster.owner, progress=silent, cancel=threading.Event())

        def given() -> Any:
            found = kube.get("v1", "Service", "default", "web") or {}
            return found.get("status", {}).get("loadBalancer", {}).get("ingress")

        assert eventually(given) == [{"ip": pool, "ipMode": "VIP"}]
        again = MetalLB().install(wanted, cluster.owner, kube, silent, threading.Event())
        assert again == refs
        assert kube.get("v1", "Secret", "metallb-system", "webhook-tls")["data"] == certificate
        assert (
            kube.get("apps/v1", "Deployment", "metallb-system", "controller")["metadata"]["generation"] == 1
        )


@pytest.mark.docker
class TestBuild:
    @pytest.fixture
    def recipe(self, docker: DockerApi, tmp_path: Path) -> BuildRecipe:
        kit.python_image(docker, "praxis.test/base:dev")
        (tmp_path / "Dockerfile").write_text(
            "ARG BASE\nFROM $BASE\nARG TOKEN\nCOPY word /word\nRUN test $TOKEN = secret-token-1\n"
        )
        (tmp_path / "word").write_text("one")
        args = {"BASE": Secret("praxis.test/base:dev"), "TOKEN": Secret("secret-token-1")}
        return BuildRecipe(str(tmp_path), args=args)

    @pytest.fixture
    def build(self, docker: DockerApi, tmp_path: Path) -> Callable[..., str]:
        images = open_images("docker", tmp_path / "state", docker.socket_path)

        def build(recipe: BuildRecipe, reference: str, progress: Any = silent, cancel: Any = None) -> str:
            wanted = ImageResource(reference, build=recipe)
            return images.build(wanted, Owner("lab", "0"), progress, cancel or threading.Event())

        return build

    def test_a_build_reports_progress(self, build: Any, recipe: BuildRecipe, docker: DockerApi) -> None:
        told: list[str] = []
        reference = f"praxis.test/{new_name()}:1"
        assert build(recipe, reference, told.append) == identity(docker, reference)
        assert [line for line in told if "COPY word /word" in line]

    def test_an_unchanged_rebuild_gives_the_same_image(self, build: Any, recipe: BuildRecipe) -> None:
        reference = f"praxis.test/{new_name()}:1"
        assert build(recipe, reference) == build(recipe, reference)

    def test_a_failed_build_shows_output_but_no_build_arguments(
        self, build: Any, recipe: BuildRecipe
    ) -> None:
        wrong = replace(recipe, args={**recipe.args, "TOKEN": Secret("another-token-2")})
        with pytest.raises(OperationFailed) as failed:
            build(wrong, "praxis.test/broken:1")
        error = failed.value
        assert error.code == "FG0711"
        assert "non-zero code: 1" in error.why
        assert error.detail[0].startswith("$ ")
        assert "another-token-2" not in " ".join((error.why, *error.detail))

    def test_a_context_without_a_containerfile_is_refused(self, build: Any, tmp_path: Path) -> None:
        (tmp_path / "empty").mkdir()
        with pytest.raises(OperationFailed, match="no Containerfile and no Dockerfile") as failed:
            build(BuildRecipe(str(tmp_path / "empty")), "praxis.test/none:1")
        assert failed.value.code == "FG0711"

    def test_a_cancelled_build_stops(self, build: Any, recipe: BuildRecipe) -> None:
        dockerfile = Path(recipe.context) / "Dockerfile"
        dockerfile.write_text("FROM praxis.test/base:dev\nRUN sleep 300\n")
        cancel = threading.Event()

        def tell(line: str) -> None:
            if "sleep" in line:
                cancel.set()

        with pytest.raises(Interrupted):
            build(replace(recipe, args={}), "praxis.test/slow:1", tell, cancel)


def forget(docker: DockerApi, name: str, reference: str) -> None:
    """Remove an image from a node, as image garbage collection does."""
    ran = docker.exec(name, ["ctr", "-n", "k8s.io", "images", "rm", qualify(reference)])
    assert ran.code == 0, ran.text
    eventually(lambda: qualify(reference) not in docker.exec(name, ["crictl", "images", "-o", "json"]).out)


@contextlib.contextmanager
def broken(docker: DockerApi, name: str, program: str, code: int = 1) -> Iterator[None]:
    """Make the node's image imports report a full disk and exit with *code*."""

    def run(*argv: str) -> None:
        ran = docker.exec(name, argv)
        assert ran.code == 0, ran.text

    require_built_node(f"its {program}")
    run("cp", "--remove-destination", program, "/var/kept")
    only_imports = 'case "$*" in *import*) ;; *) exec /var/kept "$@" ;; esac'
    script = f"#!/bin/sh\\n{only_imports}\\necho no space left on device >&2\\nexit {code}\\n"
    replacement = f"{program}.new"  # the program is running, so it can only be replaced
    run("sh", "-c", f"printf '{script}' > {replacement}; chmod +x {replacement}; mv {replacement} {program}")
    try:
        yield
    finally:
        run("sh", "-c", f"cp /var/kept {replacement}; mv {replacement} {program}")


@pytest.mark.long
@pytest.mark.kind
def test_the_test_node_enforces_network_policies_between_workers(cluster: Made) -> None:
    require_built_node("the toolbox image")
    kubeconfig = cluster.state_dir / "clusters/east/kubeconfig"

    def kubectl(*arguments, document=None):
        argv = [fetch.kubernetes() / "kubectl", f"--kubeconfig={kubeconfig}", *arguments]
        return subprocess.run(
            argv, input=json.dumps(document), capture_output=True, text=True, check=True
        ).stdout

    def is_reached():
        script = f"/busybox nc -w 2 {address} 80 </dev/null && echo reached; true"
        return "reached" in kubectl("exec", "client", "--", "sh", "-c", script)

    rule = {"from": [{"podSelector": {"matchLabels": {"friend": "yes"}}}], "ports": [{"port": "web"}]}
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "friends"}}
    kubectl("create", "-f-", document=policy | {"spec": {"podSelector": {}, "ingress": [rule]}})
    kubectl("wait", "--for=create", "serviceaccount/default", "--timeout=90s")
    container = {
        "name": "web",
        "image": TOOLBOX,
        "command": ["/busybox", "httpd", "-f"],
        "ports": [{"name": "web", "containerPort": 80}],
        "readinessProbe": {"tcpSocket": {"port": 80}, "periodSeconds": 1},
    }
    for name, node in (("server", "worker"), ("client", "worker2")):
        spec = {"nodeName": f"{cluster.resource.full_name}-{node}", "containers": [container]}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
        kubectl("create", "-f-", document=pod)
    kubectl("wait", "--for=condition=Ready", "pod/server", "pod/client", "--timeout=120s")
    address = kubectl("get", "pod/server", "-ojsonpath={.status.podIP}")

    kubectl("label", "pod/client", "friend=yes")
    eventually(is_reached, bool)
    kubectl("label", "pod/client", "friend-")
    eventually(is_reached, lambda reached: not reached)
    kubectl("delete", "networkpolicy/friends")
    eventually(is_reached, bool)


@pytest.mark.long
@pytest.mark.kind
def test_coredns_is_probed_every_second_from_its_first_revision(cluster, docker):
    kubectl = ["kubectl", "--kubeconfig=/etc/kubernetes/admin.conf", "--namespace=kube-system"]
    found = docker.run("exec", node(cluster, "control-plane"), *kubectl, "get", "deploy/coredns", "-ojson")
    deployment = json.loads(found)
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    assert (container["readinessProbe"]["periodSeconds"], deployment["metadata"]["generation"]) == (1, 1)
