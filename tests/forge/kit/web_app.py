"""A uvicorn application, installed on KIND from a Helm chart, for the edit loop's tests and benchmark."""

import importlib.util
import json
import shutil
import urllib.request
from http.client import HTTPException
from pathlib import Path

from tests.kit import images

BASE = "praxis.test/uvicorn:dev"
SERVER = ["python3", "-m", "uvicorn", "main:app", "--host=0.0.0.0", "--lifespan=off", "--no-access-log"]
RELOADING_SERVER = [*SERVER, "--reload"]
_PACKAGES = ("uvicorn", "click", "h11")
_CONTAINERFILE = f"""\
FROM {BASE}
COPY --chown=1000 src /srv/app
WORKDIR /srv/app
USER 1000
"""
_PROGRAM = """\
print("serving WORD")

async def app(scope, receive, send):
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": b"WORD"})
"""
_PASSWORD = """\
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}-password
stringData:
  password: {{ randAlphaNum 16 | quote }}
"""


def import_base(engine) -> None:
    tar = Path(shutil.which("tar"))
    files = images.python_files() | {"/bin/tar": tar} | images.library_files([tar])
    for package in _PACKAGES:
        folder = Path(importlib.util.find_spec(package).origin).parent
        for path in folder.rglob("*.py"):
            files[f"/packages/{path.relative_to(folder.parent)}"] = path
    tree = images.tar(files | images.compiled(files))
    images.import_tree(engine, f"{BASE}-source", tree, "ENV PYTHONPATH=/packages PYTHONUNBUFFERED=1")
    recipe = f"FROM {BASE}-source\nRUN python3 -m compileall -q /packages\n"
    engine.run("build", f"--tag={BASE}", "-", stdin=recipe.encode(), env={"DOCKER_BUILDKIT": "0"})


def program(word: str) -> str:
    return _PROGRAM.replace("WORD", word)


def answer(address: str, port: int, timeout_s: float = 5) -> str | None:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(f"http://{address}:{port}", timeout=timeout_s) as response:
            return response.read().decode()
    except OSError, HTTPException:
        return None


class WebApp:
    """The files of a lab with one cluster, `dev`. The folder's name is the lab's."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.image = f"{folder.name}/app:dev"
        self.node = f"{folder.name}-dev-control-plane"
        self.put("app/Containerfile", _CONTAINERFILE)
        self.put("chart/Chart.yaml", "{apiVersion: v2, name: app, version: 1.0.0}")
        self.put("chart/templates/password.yaml", _PASSWORD)
        self.edit("first")

    def put(self, name: str, text: str) -> None:
        (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / name).write_text(text)

    def edit(self, word: str) -> None:
        self.put("app/src/main.py", program(word))

    def deploy(self, name: str, command: list[str], node_port: int | None = None, **pod) -> None:
        labels = {"app": name}
        pod["containers"] = [{"name": "main", "image": self.image, "command": command}]
        spec = {
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod},
        }
        self._template("apps/v1", "Deployment", name, spec)
        if node_port:
            ports = [{"port": 8000, "nodePort": node_port}]
            self._template("v1", "Service", name, {"type": "NodePort", "selector": labels, "ports": ports})

    def configure(self, rules: list[dict], node_image: str | None = None, services=(), **helm) -> None:
        image = {"name": self.image, "build": {"context": "app", "liveUpdate": rules}}
        runtime = {"provider": "docker", "clusterPrefix": self.folder.name}
        spec = {"runtime": runtime, "images": [image], "services": list(services)}
        if node_image:
            image["load"] = ["all"]
            spec["network"] = {"loadBalancer": {"type": "none"}}
            spec["clusters"] = [{"name": "dev", "nodeImage": node_image, "stacks": ["app"]}]
            spec["stacks"] = {
                "app": {"steps": [{"type": "helm", "release": "app", "chart": "./chart", **helm}]}
            }
        head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment"}
        self.put("forge.yaml", json.dumps(head | {"metadata": {"name": self.folder.name}, "spec": spec}))

    def _template(self, api_version: str, kind: str, name: str, spec: dict) -> None:
        document = {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec}
        self.put(f"chart/templates/{name}-{kind.lower()}.yaml", json.dumps(document, indent=1))
