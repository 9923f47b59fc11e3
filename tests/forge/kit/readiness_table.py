"""A lab with a mistake in a chosen place, and the check that `up` and `status` report it."""

import json
from dataclasses import dataclass

import pytest

from tests.forge.kit import web_app
from tests.forge.kit.forked_forge import ForkedForge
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


@dataclass
class Lab:
    """One program, as a service or as a workload. With a *node_image* or an *engine*, the lab builds its image."""

    forge: ForkedForge
    is_service: bool
    has_engine: bool = False
    node_image: str = ""
    row: int = 0

    def __post_init__(self):
        self.forge.folder.mkdir(exist_ok=True)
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
