"""The exit code of `up` agrees with `kubectl rollout status` and a request, wherever the mistake is."""

import json
import os
from dataclasses import dataclass

import pytest

from tests.forge.kit import operands, web_app
from tests.forge.kit.forked_forge import ForkedForge
from tests.kind import fetch
from tests.kind.fixtures import require_built_node
from tests.kit.docker_engine import new_name
from tests.kit.eventually import eventually
from tests.kit.ports import free_port

SOURCE = """\
import http.server, os, signal, time
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
time.sleep(0.3)
MISTAKE
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"VERSION" + os.environ["EDIT"].encode())
http.server.HTTPServer((os.environ.get("POD_IP", "0.0.0.0"), int(os.environ["PORT"])), Handler).serve_forever()
"""
CLUES = {
    "source": "no_such_module",
    "command": "pyhton3",
    "image name": "misspelt",
    "manifest": "invalid literal",
    "chart value": "invalid literal",
    "ConfigMap": "invalid literal",
}
OF_SERVICES = ("source", "command", "image name", "manifest")
UPTIME = {"FORGE_MIN_UPTIME": "2"}


@dataclass
class Lab:
    """One program, as a service or as a workload. With a *node_image* or an *engine*, the lab builds its image."""

    forge: ForkedForge
    is_service: bool
    has_engine: bool = False
    node_image: str = ""
    row: int = 0

    def __post_init__(self):
        self.forge.folder.mkdir()
        self.name, self.local_port = self.forge.folder.name, free_port()

    def put(self, name, content):
        path = self.forge.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content if isinstance(content, str) else json.dumps(content, indent=1))

    def write(self, place, *, is_wrong, has_probe):
        """Only *place* differs between the right and the wrong version."""

        def value(where, right, wrong):
            return wrong if is_wrong and place == where else right

        source = SOURCE.replace("MISTAKE", value("source", "", "import no_such_module"))
        image = {"name": f"{self.name}/app:dev"}
        command = [value("command", "python3", "pyhton3")]
        if self.has_engine:
            self.put("app/Containerfile", f"FROM {web_app.BASE}\nCOPY src /srv\n")
            self.put("app/src/main.py", source)
            image |= {"build": {"context": "app"}, "load": [] if self.is_service else ["all"]}
            command.append("/srv/main.py")
        elif place == "command":
            image["process"] = []
            command += ["-c", source]
        else:
            image["process"], command = ["python3", "-c", source], []
        name = value("image name", image["name"], "misspelt.invalid/app:dev")
        port = value(place if place in ("manifest", "chart value", "ConfigMap") else "", "8000", "http")
        runtime = {"provider": "docker" if self.has_engine else "embedded", "clusterPrefix": self.name}
        spec = {"runtime": runtime, "images": [image]}
        if self.is_service:
            spec["services"] = [self._service(name, command, port, has_probe)]
        else:
            spec |= self._cluster(place, self._container(name, command, has_probe), port)
        head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment"}
        self.put("forge.yaml", head | {"metadata": {"name": self.name}, "spec": spec})

    def _service(self, image, command, port, has_probe):
        service = {"name": f"app{self.row}", "image": image, "args": command, "network": "environment"}
        service |= {"env": {"PORT": port, "EDIT": ""}, "ports": [f"127.0.0.1:{self.local_port}:8000"]}
        check = {"type": "http", "port": 8000, "path": "/", "interval": "200ms", "retries": 100}
        return service | ({"healthCheck": check} if has_probe else {})

    def _container(self, image, command, has_probe):
        container = {"name": "app", "image": image, "args": command, "imagePullPolicy": "IfNotPresent"}
        probe = {"httpGet": {"port": 8000}, "periodSeconds": 1}
        return container | ({"readinessProbe": probe} if has_probe else {})

    def _cluster(self, place, container, port):
        name, labels = f"app{self.row}", {"app": f"app{self.row}"}
        settings = {"EDIT": "", "PORT": port if place == "ConfigMap" else "8000"}
        container["envFrom"] = [{"configMapRef": {"name": name}}]
        if place in ("manifest", "chart value"):
            container["env"] = [
                {"name": "PORT", "value": port if place == "manifest" else "{{ .Values.port }}"}
            ]
        template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
        deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}}
        deployment["spec"] = {"selector": {"matchLabels": labels}, "template": template}
        self.put("chart/Chart.yaml", {"apiVersion": "v2", "name": "app", "version": "1.0.0"})
        self.put("chart/templates/app.yaml", deployment)
        apply = {"type": "manifest", "path": "chart/templates/app.yaml"}
        if place == "chart value":
            apply = {"type": "helm", "release": name, "chart": "./chart", "values": {"port": port}}
        steps = [{"type": "configmap", "name": name, "data": settings}, apply]
        steps.append({"type": "service", "name": name, "port": 8000})
        cluster = {"name": "dev", "stacks": ["app"]} | (
            {"nodeImage": self.node_image} if self.node_image else {}
        )
        forward = {"name": name, "cluster": "dev", "localPort": self.local_port}
        network = {"loadBalancer": {"type": "none"}}
        return {
            "clusters": [cluster],
            "stacks": {"app": {"steps": steps}},
            "forwards": [forward],
            "network": network,
        }

    def has_rolled_out(self):
        if self.is_service:
            return True
        arguments = ("rollout", "status", f"deployment/app{self.row}", "--watch=false")
        return "successfully" in self.forge("cluster", "kubectl", "dev", "--", *arguments).stdout

    def answers(self):
        return web_app.answer("127.0.0.1", self.local_port) == "VERSION"


def check_row(lab, place, has_probe):
    is_refused = place == "image name" and lab.is_service  # before any change, so the old service runs on
    lab.row += 1
    lab.write(place, is_wrong=True, has_probe=has_probe)
    first = lab.forge("up", check=None)
    assert first.returncode != 0, first.stdout
    assert CLUES[place] in first.stderr
    assert is_refused or not lab.answers()

    lab.write(place, is_wrong=False, has_probe=has_probe)
    assert "not ready" not in lab.forge("up").stdout
    assert (lab.has_rolled_out(), lab.answers()) == (True, True)
    lab.forge("status")

    lab.write(place, is_wrong=True, has_probe=has_probe)
    edit = lab.forge("up", check=None)
    assert edit.returncode != 0, edit.stdout
    assert CLUES[place] in edit.stderr
    if not is_refused:
        lab.forge("status", check=6)


def opened(folder, env, **how):
    forge = ForkedForge(folder / new_name(), {"XDG_STATE_HOME": str(folder / "xdg"), **UPTIME, **env}, 400)
    yield Lab(forge, **how)
    forge("down")


def rows(places, in_ci):
    """Parametrize a test by place and probe. Rows that *in_ci* does not list are `long`."""
    found = []
    for place in places:
        for has_probe in (False, True):
            marks = [] if (place, has_probe) in in_ci else [pytest.mark.long]
            found.append(
                pytest.param(place, has_probe, marks=marks, id=f"{place}, {'a' if has_probe else 'no'} probe")
            )
    return pytest.mark.parametrize(("place", "has_probe"), found)


@pytest.fixture(scope="module")
def embedded_service(tmp_path_factory):
    yield from opened(tmp_path_factory.mktemp("service"), {}, is_service=True)


@pytest.fixture(scope="module")
def embedded_workload(tmp_path_factory):
    yield from opened(tmp_path_factory.mktemp("workload"), {}, is_service=False)


@pytest.fixture(scope="module")
def embedded_release(tmp_path_factory):
    path = f"{fetch.kubernetes()}{os.pathsep}{os.environ['PATH']}"
    yield from opened(tmp_path_factory.mktemp("release"), {"PATH": path}, is_service=False)


@pytest.fixture(scope="module")
def engine(docker):
    web_app.import_base(docker)
    return docker


@pytest.fixture(scope="module")
def docker_service(engine, tmp_path_factory):
    yield from opened(tmp_path_factory.mktemp("docker"), engine.environ(), is_service=True, has_engine=True)


@pytest.fixture(scope="module")
def kind_workload(engine, kind, tmp_path_factory):
    env = {**kind.env, "FORGE_MIN_UPTIME": ""}
    folder = tmp_path_factory.mktemp("kind")
    yield from opened(folder, env, is_service=False, has_engine=True, node_image=kind.node_image)


@pytest.mark.slow
@rows(OF_SERVICES, in_ci=[("source", False), ("command", True), ("image name", True), ("manifest", False)])
def test_an_embedded_service(embedded_service, place, has_probe):
    check_row(embedded_service, place, has_probe)


@pytest.mark.slow
@pytest.mark.needs("kubectl")
@rows([place for place in CLUES if place != "chart value"], in_ci=[("source", True), ("ConfigMap", False)])
def test_an_embedded_workload(embedded_workload, place, has_probe):
    check_row(embedded_workload, place, has_probe)


@pytest.mark.apiserver
@rows(["chart value"], in_ci=[("chart value", False)])
def test_an_embedded_release(embedded_release, place, has_probe):
    check_row(embedded_release, place, has_probe)


@pytest.mark.docker
@rows(OF_SERVICES, in_ci=[("source", False)])
def test_a_service_on_docker(docker_service, place, has_probe):
    check_row(docker_service, place, has_probe)


@pytest.mark.kind
@rows(CLUES, in_ci=[("source", False)])
def test_a_workload_on_kind(kind_workload, place, has_probe):
    check_row(kind_workload, place, has_probe)


@pytest.mark.kind
@pytest.mark.long
def test_the_node_says_which_build_a_pod_runs(kind_workload):
    lab = kind_workload

    def kubectl(*arguments):
        return lab.forge("cluster", "kubectl", "dev", "--", *arguments)

    def edit(mark):
        lab.put("app/src/main.py", SOURCE.replace("MISTAKE", f"# {mark}"))

    lab.row += 1
    lab.write("source", is_wrong=False, has_probe=True)
    lab.forge("up")
    sleep = ("--", "python3", "-c", "import time; time.sleep(9999)")
    kubectl("create", "deployment", "operated", f"--image={lab.name}/app:dev", *sleep)
    kubectl("rollout", "status", "deployment/operated")
    assert "earlier build" not in lab.forge("up").stderr
    edit("second")
    for command in ("up", "status"):
        assert "Deployment default/operated in dev runs an earlier build" in lab.forge(command).stderr

    operated = json.loads(kubectl("get", "pods", "--selector=app=operated", "-ojson").stdout)["items"][0]
    earlier = operated["status"]["containerStatuses"][0]["imageID"]
    kubectl("set", "image", "pods", f"--selector=app=app{lab.row}", f"app={earlier}")
    eventually(lambda: lab.forge("status", check=None).stdout, lambda text: "current build" in text)
    assert "not the lab's current build" in lab.forge("up", check=6).stderr


def write_objects(lab, *objects, then=()):
    """Replace the stack of a lab on KIND with one manifest, and the steps of *then*."""
    require_built_node("the toolbox image")
    lab.write("source", is_wrong=False, has_probe=True)
    document = json.loads((lab.forge.folder / "forge.yaml").read_text())
    document["spec"]["forwards"] = []
    document["spec"]["stacks"]["app"]["steps"] = [{"type": "manifest", "path": "objects.json"}, *then]
    lab.put("forge.yaml", document)
    lab.put("objects.json", operands.listed(*objects))


@pytest.mark.kind
def test_a_ttl_changes_nothing_about_a_job(kind_workload):
    lab = kind_workload
    write_objects(lab, operands.job("brief", "exit 1", backoffLimit=0, ttlSecondsAfterFinished=0))
    for _ in range(2):
        assert "BackoffLimitExceeded" in lab.forge("up", check=6).stderr
    assert "BackoffLimitExceeded" in lab.forge("status", check=6).stdout

    wait = {"type": "wait", "condition": "complete", "timeout": "1m"}
    waits = [
        wait | {"resource": "job/brief", "condition": "deleted"},
        wait | {"resource": "job/brief"},
        wait | {"resource": "jobs", "selector": "app in (brief)"},
    ]
    write_objects(lab, operands.job("brief", "true", ttlSecondsAfterFinished=0), then=waits)
    lab.forge("up", "--wait")
    lab.forge("cluster", "kubectl", "dev", "--", "delete", "events", "--field-selector=reason=Completed")
    assert "No changes" in lab.forge("up", "--wait").stdout


@pytest.mark.kind
@pytest.mark.long
@pytest.mark.parametrize("policy", ["Never", "OnFailure"])
def test_a_job_whose_pods_keep_failing(kind_workload, policy):
    write_objects(kind_workload, operands.job(policy.lower(), "echo BOOT FAILED; exit 1", restart=policy))
    failed = kind_workload.forge("up", check=6).stderr
    assert "BOOT FAILED" in failed.partition("FG0767")[2]


@pytest.mark.kind
@pytest.mark.long
def test_a_pod_that_always_pulls_a_built_image_gets_a_hint(kind_workload):
    lab = kind_workload
    lab.row += 1
    lab.write("source", is_wrong=False, has_probe=True)
    manifest = lab.forge.folder / "chart/templates/app.yaml"
    config = lab.forge.folder / "forge.yaml"
    for file in (manifest, config):
        text = file.read_text().replace(f"{lab.name}/app", f"localhost:1/{lab.name}/app")
        file.write_text(text.replace("IfNotPresent", "Always"))
    assert "imagePullPolicy: IfNotPresent" in lab.forge("up", check=6).stderr
