"""A lab's registries, on a real engine and the real registry."""

import base64
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx
import pytest

from forge.errors import OperationFailed
from forge.host.images.push import push_image
from tests.forge.kit.clusters_contract import silent
from tests.forge.kit.distribution import distribution, downloads, pull, registry_image
from tests.forge.kit.forked_forge import ForkedForge
from tests.kind import image as node
from tests.kind.fixtures import left_over
from tests.kit.docker_engine import new_name
from tests.kit.eventually import eventually
from tests.kit.images import import_tree, python_image, tar

pytestmark = pytest.mark.slow

HOST = "upstream.test"


@pytest.fixture
def forge(docker, tmp_path):
    env = {"DOCKER_HOST": f"unix://{docker.socket_path}", "XDG_STATE_HOME": str(tmp_path / "xdg")}
    forge = ForkedForge(tmp_path, env, timeout_s=400)
    before = left_over(docker)
    yield forge
    forge("down")
    forge("cache", "clear")
    assert left_over(docker) == before


@pytest.fixture
def gateway(docker):
    """This machine, as containers see it."""
    address = docker.get("/networks/bridge")["IPAM"]["Config"][0]
    return address.get("Gateway") or address["Subnet"].rpartition(".")[0] + ".1"


def write(forge, docker, registry, **spec):
    document = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": "reg"}}
    spec |= {"runtime": {"provider": "docker"}, "registry": {"image": registry_image(docker), **registry}}
    (forge.folder / "forge.yaml").write_text(json.dumps(document | {"spec": spec}))


def cache_address(docker):
    return f"{docker.container('reg-cache-upstream-test').address}:5000"


def publish(docker, port, repository):
    name = f"praxis.test/{new_name()}:1"
    import_tree(docker, name, tar({"/content": name.encode()}))
    push_image(docker, name, f"127.0.0.1:{port}/{repository}:1", silent, threading.Event())
    return name


def await_stored(docker, blobs):
    """A cache stores a blob in the background, after it has served it."""
    (volume,) = [v for v in docker.get("/volumes")["Volumes"] if HOST in v["Name"]]
    data = Path(volume["Mountpoint"])
    assert eventually(lambda: all(any(data.glob(f"**/_layers/sha256/{d[7:]}/link")) for d in blobs))
    return data


@pytest.mark.long
@pytest.mark.docker
def test_a_cache_outlives_down_and_serves_offline(forge, docker, gateway, tmp_path):
    upstream = tmp_path / "upstream"
    with distribution(upstream) as port:
        publish(docker, port, "team/app")
        write(forge, docker, {"caches": [{"host": HOST, "url": f"http://{gateway}:{port}"}]})
        forge("up")
        blobs = pull(cache_address(docker), "team/app", "1")
        data = await_stored(docker, blobs)
        assert "FG0854" in forge("cache", "clear", check=1).stderr
        forge("down")

        (data / "scheduler-state.json").write_text('{"cut short')
        before = downloads(upstream)
        forge("up")
        assert pull(cache_address(docker), "team/app", "1") == blobs
        assert downloads(upstream) == before > 0
        publish(docker, port, "team/other")
        assert pull(cache_address(docker), "team/other", "1")
    assert pull(cache_address(docker), "team/app", "1") == blobs  # the upstream went away while it ran
    forge("down")

    forge("up")  # and now it starts without one
    assert pull(cache_address(docker), "team/app", "1") == blobs
    upload = httpx.post(f"http://{cache_address(docker)}/v2/team/app/blobs/uploads/", trust_env=False)
    assert upload.status_code == 405
    forge("down")
    assert [c["host"] for c in forge.data("cache", "clear", "--dry-run")["caches"]] == [HOST]
    assert "FG0408" in forge("cache", "clear", "other.test", check=2).stderr
    forge("cache", "clear", HOST)
    assert forge.data("cache", "list")["caches"] == []


@pytest.mark.docker
def test_a_login_reaches_the_upstream_and_nothing_else(forge, docker, gateway):
    password, logins = "s3cr3t: {{ x }} #\"'\\ é", []

    class Upstream(BaseHTTPRequestHandler):
        def do_GET(self):
            if self.path.startswith("/token"):
                logins.append(base64.b64decode(self.headers["Authorization"].split()[1]).decode())
            self.send_response(401)
            self.send_header("WWW-Authenticate", f'Bearer realm="{url}/token"')
            self.end_headers()

        do_HEAD = do_GET  # noqa: N815

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer((gateway, 0), Upstream) as server:
        url = f"http://{gateway}:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            cache = {"host": HOST, "url": url, "username": "me", "password": "${env:LOGIN}"}
            write(
                forge, docker, {"local": True, "caches": [cache]}, inputs=[{"name": "LOGIN", "secret": True}]
            )
            forge.env = {**forge.env, "LOGIN": password}
            runs = [forge("up")]
            with pytest.raises(httpx.HTTPStatusError):
                pull(cache_address(docker), "team/app", "1")
        finally:
            server.shutdown()
    assert set(logins) == {f"me:{password}"}
    runs += [forge("config", "show", "--resolved"), forge("service", "logs", "cache-upstream-test")]
    containers = docker.get("/containers/json")
    stored = [path.read_text("latin-1") for path in (forge.folder / ".forge").rglob("*") if path.is_file()]
    assert "s3cr3t" not in str([runs, containers, stored])
    (published,) = [port for c in containers for port in c["Ports"] if "PublicPort" in port]
    assert published["IP"] == "127.0.0.1"
    assert f"127.0.0.1:{published['PublicPort']}" in forge("service", "port", "local-registry").stdout


@pytest.mark.long
@pytest.mark.docker
def test_a_push_leaves_no_tag_and_reports_a_failure(docker, tmp_path):
    with distribution(tmp_path) as port:
        name = publish(docker, port, "team/app")
        assert len(pull(f"127.0.0.1:{port}", "team/app", "1")) == 2
    with pytest.raises(OperationFailed, match="connection refused") as failed:
        push_image(docker, name, f"127.0.0.1:{port}/team/app:1", silent, threading.Event())
    assert failed.value.code == "FG0852"
    assert docker.get(f"/images/{name}/json")["RepoTags"] == [name]


@pytest.mark.kind
@pytest.mark.long
def test_registries_come_and_go_in_a_running_cluster(forge, docker, kind, gateway, tmp_path):
    def kubectl(*words):
        return forge("cluster", "kubectl", "a", "--", *words).stdout

    def deployment(name, image):
        command = ["python3", "-uc", "import time; print(open('/word').read()); time.sleep(9999)"]
        container = {"name": name, "image": image, "imagePullPolicy": "Always", "command": command}
        pod = {
            "metadata": {"labels": {"app": name}},
            "spec": {"containers": [container], "terminationGracePeriodSeconds": 0},
        }
        spec = {"selector": {"matchLabels": {"app": name}}, "template": pod}
        return json.dumps(
            {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}
        )

    forge.env = {**forge.env, **kind.env}
    python_image(docker, "praxis.test/base:dev")
    (tmp_path / "app").mkdir()
    (tmp_path / "app/Dockerfile").write_text("FROM praxis.test/base:dev\nCOPY word /word\n")
    (tmp_path / "app/word").write_text("one")
    (tmp_path / "app.yaml").write_text(
        f"{deployment('built', 'team/app:dev')}\n---\n{deployment('pulled', f'{HOST}/base:1')}"
    )
    cluster = {"name": "a", "nodeImage": node.TAG}
    images = [{"name": "team/app:dev", "build": {"context": "app"}, "load": "all"}]
    write(forge, docker, {}, clusters=[cluster], images=images)
    forge("up")
    identity = docker.container("forge-a-control-plane").id

    with distribution(tmp_path / "upstream") as port:
        push_image(docker, "team/app:dev", f"127.0.0.1:{port}/base:1", silent, threading.Event())
        waits = [
            {"type": "wait", "resource": f"deployment/{n}", "condition": "available", "timeout": "3m"}
            for n in ("built", "pulled")
        ]
        stacks = {"app": {"steps": [{"type": "manifest", "path": "app.yaml"}, *waits]}}
        registry = {"local": True, "caches": [{"host": HOST, "url": f"http://{gateway}:{port}"}]}
        write(forge, docker, registry, clusters=[cluster | {"stacks": ["app"]}], images=images, stacks=stacks)
        assert "restarting containerd" in forge("up").stderr
        assert '"GET /v2/base/manifests/1 ' in (tmp_path / "upstream/log").read_text()  # it had the layers
    assert "localhost:" in kubectl(
        "-n", "kube-public", "get", "configmap/local-registry-hosting", "-o", "yaml"
    )

    (tmp_path / "app/word").write_text("two")
    said = forge("up").stderr
    assert ("pulling into 1 node" in said, "saving the image" in said) == (True, False)
    assert [kubectl("logs", f"deployment/{name}").strip() for name in ("built", "pulled")] == ["two", "one"]
    assert forge.data("plan")["changes"] == []

    write(forge, docker, {}, clusters=[cluster], images=images)
    forge("up")
    assert docker.exec(identity, ["ls", "/etc/containerd/certs.d"]).out.split() in ([], ["_default"])
    assert "local-registry-hosting" not in kubectl("-n", "kube-public", "get", "configmaps")
