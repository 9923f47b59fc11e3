"""The real command on a simulated Docker Desktop, on a Docker reached by TLS over TCP, and on Podman."""

import shutil
import subprocess
import sys

import httpx
import pytest
import yaml

from forge.spec.images import qualify
from tests.forge.kit.desktop import block_host_to_bridge, without_linux_calls
from tests.forge.kit.host_contract import PythonPrograms, free_port
from tests.forge.kit.praxis_forge import Forge
from tests.kind.fixtures import import_node
from tests.kit import docker_engine
from tests.kit.images import python_image

pytestmark = pytest.mark.slow

__all__ = ["free_port"]

IMAGE = "platform/python:dev"
SUBNET = "10.246.0.0/20"
REMOTE = "10.247.0.1"
"""An address that the tests add to their own namespace, for their own engine."""

WEB = {
    "name": "web",
    "image": IMAGE,
    "network": "environment",
    "args": list(PythonPrograms().serve(8080)),
    "healthCheck": {"type": "http", "port": 8080, "interval": "200ms", "timeout": "10s", "retries": 100},
}


@pytest.fixture
def make_lab(tmp_path):
    forge = Forge(tmp_path, timeout_s=400)

    def make(runtime, env, **spec):
        network = {"subnet": SUBNET, "loadBalancer": {"type": "none"}}
        document = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment"}
        document |= {"metadata": {"name": "platform"}}
        document["spec"] = {"runtime": {"provider": runtime}, "network": network, **spec}
        (tmp_path / "forge.yaml").write_text(yaml.safe_dump(document))
        forge.env = {"XDG_STATE_HOME": f"{tmp_path}/xdg", "DOCKER_HOST": f"unix://{tmp_path}/none", **env}
        return forge

    yield make
    forge("down", check=None)


@pytest.fixture(scope="module")
def remote(docker, tmp_path_factory):
    """Start a second engine that requires mutual TLS, as docker:dind does; yield the client's variables."""
    certs = tmp_path_factory.mktemp("certs")
    request = "openssl req -x509 -nodes -newkey rsa:2048 -subj /CN=test -keyout key.pem -out cert.pem -addext"
    names = f"subjectAltName=IP:{REMOTE},IP:127.0.0.1"
    subprocess.run([*request.split(), names], cwd=certs, check=True, capture_output=True)
    shutil.copy(certs / "cert.pem", certs / "ca.pem")
    subprocess.run(["ip", "address", "replace", f"{REMOTE}/32", "dev", "lo"], check=True)
    tls = (f"--tlscacert={certs}/ca.pem", f"--tlscert={certs}/cert.pem", f"--tlskey={certs}/key.pem")
    home = docker_engine.start(
        f"--host=tcp://{REMOTE}:2376", "--host=tcp://127.0.0.1:2376", "--tlsverify", *tls
    )
    python_image(home.engine, IMAGE)
    yield (
        home.engine,
        {"DOCKER_HOST": f"tcp://{REMOTE}:2376", "DOCKER_TLS_VERIFY": "1", "DOCKER_CERT_PATH": str(certs)},
    )
    docker_engine.end(home)
    subprocess.run(["ip", "address", "delete", f"{REMOTE}/32", "dev", "lo"], check=True)


def assert_lab_works(forge):
    forge("up")
    forge("plan", "--detailed-exitcode")
    assert forge.data("status")["ok"]
    assert "ready" in forge("service", "logs", "web").stdout
    assert forge("service", "exec", "web", "--", "sh", "-c", "echo inside").stdout == "inside\n"


@pytest.mark.docker
@pytest.mark.long  # the grid-edge lab on KIND has the same restrictions
def test_docker_desktop(docker, make_lab, tmp_path):
    python_image(docker, IMAGE)
    forge = make_lab("auto", docker.environ() | without_linux_calls(tmp_path), services=[WEB])
    with block_host_to_bridge(SUBNET):
        assert forge.data("doctor")["runtime"] == "docker"
        assert_lab_works(forge)
        forge("down")


@pytest.mark.long
@pytest.mark.docker
def test_a_remote_engine_runs_services(remote, make_lab, free_port):
    public = WEB | {
        "name": "public",
        "ports": [{"bindAddress": "0.0.0.0", "host": free_port, "container": 8080}],
    }
    with block_host_to_bridge(SUBNET):
        assert_lab_works(make_lab("docker", remote[1], services=[WEB, public]))
        assert httpx.get(f"http://{REMOTE}:{free_port}", trust_env=False).text == "hello"


@pytest.mark.long
@pytest.mark.docker
@pytest.mark.parametrize(
    ("spec", "named"),
    [
        ({"clusters": [{"name": "east"}]}, "KIND cluster 'east'"),
        ({"services": [WEB | {"ports": [{"bindAddress": "127.0.0.1", "host": 8080, "container": 8080}]}]}, "port 127.0.0.1:8080 of service 'web'"),
    ],
)  # fmt: skip
def test_a_remote_engine_refuses_unsupported_features_before_any_change(remote, make_lab, spec, named):
    engine, env = remote
    before = {network.id for network in engine.networks()}
    result = make_lab("docker", env, **spec)("up", check=None)
    assert "FG0303" in result.stderr
    assert named in result.stderr
    assert {network.id for network in engine.networks()} == before


@pytest.mark.long
@pytest.mark.docker
def test_a_volume_that_the_engine_cannot_see_is_named(remote, make_lab, tmp_path):
    forge = make_lab(
        "docker", remote[1], services=[WEB | {"volumes": [{"source": "mine/data", "target": "/data"}]}]
    )
    script = 'mkdir mine && mount -t tmpfs mine mine && mkdir mine/data && "$0" -m forge up'
    argv = ["unshare", "--mount", "--propagation=slave", "sh", "-c", script, sys.executable]
    result = subprocess.run(
        argv, cwd=tmp_path, env=forge.environ, capture_output=True, text=True, check=False
    )
    assert "a volume of service 'web' cannot work with the remote" in result.stderr


@pytest.mark.docker
def test_podman_runs_a_lab_and_gc_collects_it(podman, make_lab, tmp_path):
    python_image(podman, IMAGE)
    forge = make_lab("podman", {}, services=[WEB])
    assert_lab_works(forge)
    shutil.rmtree(tmp_path / ".forge")
    forge("gc")
    assert (podman.containers(), [network.name for network in podman.networks()]) == ([], ["podman"])


def assert_cluster_works(engine, env, kind, make_lab):
    import_node(engine)
    cluster = {"name": "east", "nodeImage": kind.node_image}
    env = {"FORGE_KIND": kind.env["FORGE_KIND"], **env}
    forge = make_lab(engine.runtime, env, clusters=[cluster], images=[{"name": IMAGE, "load": ["east"]}])
    forge("up")
    forge("plan", "--detailed-exitcode")
    (node,) = engine.containers()
    assert qualify(IMAGE) in engine.exec(node.id, ("ctr", "-n", "k8s.io", "images", "ls", "-q")).out.split()
    forge("down")
    assert (engine.containers(), engine.run("volume", "ls", "--quiet").split()) == ([], [])


@pytest.mark.kind
@pytest.mark.long
def test_kind_on_podman(podman, kind, make_lab):
    python_image(podman, IMAGE)
    assert_cluster_works(podman, {}, kind, make_lab)


@pytest.mark.kind
@pytest.mark.long
def test_kind_over_local_tcp_without_linux_calls(remote, kind, make_lab, tmp_path):
    engine, env = remote
    env = env | {"DOCKER_HOST": "tcp://127.0.0.1:2376"} | without_linux_calls(tmp_path)
    with block_host_to_bridge(SUBNET):
        assert_cluster_works(engine, env, kind, make_lab)
