"""A cached node image saves the loads of a new cluster, and changes nothing else about it."""

import json
import threading
from contextlib import contextmanager

import pytest

from forge.errors import OperationFailed
from forge.host.clusters.kind import nodes, owner_mount
from forge.host.clusters.state_files import ClusterDirectory
from forge.host.clusters.targets import initial_metadata
from forge.host.engine import labels
from forge.host.images import caches, node_image
from forge.host.images.loader import open_images
from forge.plan.resources import ClusterResource, Driver
from forge.plan.values import Owner
from tests.forge.kit.clusters_contract import silent
from tests.forge.kit.forked_forge import ForkedForge
from tests.kind import image as node
from tests.kind.fixtures import left_over
from tests.kit.docker_engine import new_name
from tests.kit.eventually import eventually
from tests.kit.images import import_tree, python_image, tar

pytestmark = pytest.mark.kind

APP = "praxis.test/cached-app:dev"
CONTAINERFILE = """\
FROM praxis.test/base:dev
RUN echo old >/tmp/deleted && python3 -c "import os; os.makedirs('/srv/emptied/inner')"
RUN rm -r /tmp/deleted /srv/emptied && python3 -c "import os; os.mkdir('/srv/emptied'); os.chown('/srv/emptied', 7, 7)"
COPY word /srv/word
"""
PROGRAM = """
import os, time
print(open('/srv/word').read(), os.listdir('/tmp'), os.listdir('/srv/emptied'), os.stat('/srv/emptied').st_uid)
time.sleep(9999)
"""


def build_upon(docker, base, instruction, tag):
    recipe = f"FROM {base}\n{instruction}\n".encode()
    docker.run("build", f"--tag={tag}", "-", stdin=recipe, env={"DOCKER_BUILDKIT": "0"})


@pytest.mark.long
def test_a_node_boots_with_the_cached_images_and_takes_a_newer_one(docker, kind, tmp_path, monkeypatch):
    reference, name = f"praxis.test/{new_name()}:1", new_name()
    base = "praxis.test/node:with-a-store"  # as the official image has one
    build_upon(
        docker, node.TAG, "RUN mkdir -p /var/lib/containerd && touch /var/lib/containerd/preloaded", base
    )
    cluster = ClusterResource(name, name, Driver.KIND, node_image=base, loads=(reference,))
    (tmp_path / "config.json").write_text(
        '{"proxies": {"default": {"httpProxy": "http://me:hunter2@proxy.test"}}}'
    )
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))

    def images(lab):
        return open_images("docker", tmp_path / lab, docker.socket_path)

    owner = Owner(name, name)
    (mark,) = owner_mount.with_owner({}, owner)["extraMounts"]

    def load(lab):
        ClusterDirectory(tmp_path / lab, name).write(initial_metadata(cluster, owner, ""))
        told = []
        return images(lab).load(reference, [cluster], told.append, threading.Event()), told

    @contextmanager
    def booted(image):
        as_node = [f"--label={nodes.CLUSTER}={name}", "--privileged", "--volume=/var", "--tmpfs=/run"]
        as_node.append(f"--volume={mark['hostPath']}:{mark['containerPath']}:ro")
        container = docker.run("run", "--detach", *as_node, image)
        try:
            assert eventually(lambda: reference in docker.exec(container, ["crictl", "images"]).out)
            yield docker.container(container)
        finally:
            docker.run("rm", "--force", "--volumes", container)

    def cache():
        return images("first").cache_node_image(cluster, silent, threading.Event())

    import_tree(docker, reference, tar({"/word": b"one"}))
    assert node_image.find(docker, cluster) is None
    tag = cache()
    assert node_image.find(docker, cluster) == tag
    assert "hunter2" not in json.dumps(docker.image(tag))

    import_tree(docker, reference, tar({"/word": b"two"}))
    with booted(tag) as container:
        assert labels.owner_of(container.labels) is None
        assert docker.exec(container.id, ["ls", "/var/lib/containerd/preloaded"]).code == 0
        newer_id, told = load("first")
        assert "saving the image" in told
        with pytest.raises(OperationFailed) as refused:
            caches.clear(docker, (), dry_run=False)
        assert (refused.value.code, tag in refused.value.why) == ("FG0854", True)

    with booted(cache()) as container:
        assert load("second") == (newer_id, [])
        users_snapshot = docker.run("commit", container.id)
    assert caches.stored_node_images(docker) == [caches.StoredNodeImage(tag, (reference,), ())]
    docker.run("image", "rm", "--no-prune", users_snapshot)

    docker.run("tag", tag, "praxis.test/mine:1")
    assert caches.stored_node_images(docker) == []
    docker.run("image", "rm", "praxis.test/mine:1")
    assert [image.name for image in caches.clear(docker, (), dry_run=False)[1]] == [tag]
    assert node_image.find(docker, cluster) is None


@pytest.mark.long
def test_a_node_image_without_containerd_is_reported_and_leaves_nothing(docker, tmp_path):
    python_image(docker, "praxis.test/base:dev")
    cluster = ClusterResource(
        "a", "a", Driver.KIND, node_image="praxis.test/base:dev", loads=("praxis.test/base:dev",)
    )
    before = left_over(docker)
    with pytest.raises(OperationFailed) as failed:
        open_images("docker", tmp_path, docker.socket_path).cache_node_image(
            cluster, silent, threading.Event()
        )
    assert (failed.value.code, "containerd: not found" in failed.value.why) == ("FG0858", True)
    assert left_over(docker) == before


@pytest.fixture
def forge(docker, kind, tmp_path):
    python_image(docker, "praxis.test/base:dev")
    (tmp_path / "app").mkdir()
    (tmp_path / "app/Dockerfile").write_text(CONTAINERFILE)
    (tmp_path / "app/word").write_text("one")
    container = {"name": "app", "image": APP, "command": ["python3", "-uc", PROGRAM]}
    pod = {"metadata": {"labels": {"app": "app"}}, "spec": {"containers": [container]}}
    pod["spec"]["terminationGracePeriodSeconds"] = 0
    deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "app"}}
    deployment["spec"] = {"selector": {"matchLabels": {"app": "app"}}, "template": pod}
    (tmp_path / "app.yaml").write_text(json.dumps(deployment))
    wait = {"type": "wait", "resource": "deployment/app", "condition": "available", "timeout": "3m"}
    build = {"context": "app", "liveUpdate": [{"source": "word", "target": "/srv/word"}]}
    spec = {
        "runtime": {"provider": "docker"},
        "clusters": [{"name": "a", "nodeImage": node.TAG, "stacks": ["app"]}],
        "images": [{"name": APP, "build": build, "load": "all"}],
        "stacks": {"app": {"steps": [{"type": "manifest", "path": "app.yaml"}, wait]}},
    }
    document = {
        "apiVersion": "forge.praxis.dev/v1alpha1",
        "kind": "Environment",
        "metadata": {"name": "warm"},
    }
    (tmp_path / "forge.yaml").write_text(json.dumps(document | {"spec": spec}))
    forge = ForkedForge(tmp_path, {**kind.env, "XDG_STATE_HOME": str(tmp_path / "xdg")}, timeout_s=400)
    before = left_over(docker)
    yield forge
    forge("down")
    forge("cache", "clear")
    assert left_over(docker) == before
    assert forge.data("cache", "list") == {"caches": [], "nodeImages": []}


@pytest.mark.long
def test_a_lab_runs_the_engines_image_whatever_the_cached_node_image_holds(forge, docker):
    def served():
        return eventually(
            lambda: forge("cluster", "kubectl", "a", "--", "logs", "deployment/app").stdout
        ).strip()

    forge("up")
    (cached,) = forge.data("cache", "nodes")["clusters"]
    assert [image["name"] for image in forge.data("cache", "list")["nodeImages"]] == [cached["image"]]
    assert forge.data("plan")["changes"] == []
    forge("down")

    said = forge("up").stderr
    assert (cached["image"] in said, "saving the image" in said) == (True, False)
    assert served() == "one [] [] 7"
    (forge.folder / "app/word").write_text("two")
    said = forge("up").stderr
    assert ("loading one layer" in said, "saving the image" in said) == (True, False)
    forge("stop")
    forge("start")
    assert served() == "two [] [] 7"
    forge("down")

    assert cached["image"] not in forge("cluster", "create", "a").stderr
    forge("down")
    assert cached["image"] in forge("up").stderr
    assert served() == "two [] [] 7"
    forge("down")

    intact = docker.image_id(cached["image"])
    build_upon(docker, intact, "RUN echo damaged >/praxis-forge/store.tar", cached["image"])
    assert "trying again without the cached node image" in forge("up").stderr
    assert served() == "two [] [] 7"
    docker.run("image", "rm", cached["image"])
