"""From nothing to a ready Deployment on one and two KIND clusters, beside a shell script that calls kind.

It starts an engine of its own, so run it as root after `make real-tools`, on an idle machine:

    tests/real/isolated .venv/bin/python -m tests.bench beside_kind

The script handles all clusters at once. Forge and the script take turns, and each ratio is the median of the
rounds' ratios. kind cannot stop a cluster, so `start` is compared with the script's `up`.
"""

import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path

from tests.bench.beside_compose import median_ratio
from tests.forge.kit.compose import box_image
from tests.kind import fixtures
from tests.kit import docker_engine

ROUNDS = 3
IMAGE = "praxis.test/bench:1"
SCRIPT = f"""
set -e
up() {{
  "$FORGE_KIND" get clusters | grep -qx "$1" || "$FORGE_KIND" create cluster --name "$1" --image "$NODE_IMAGE"
  "$FORGE_KIND" load docker-image {IMAGE} --name "$1"
  kubectl apply -f web.json
  kubectl rollout status deployment/web --timeout 5m
}}
status() {{ kubectl get nodes,deployments,pods; }}
down() {{ "$FORGE_KIND" delete cluster --name "$1"; }}
command=$1
shift
for cluster; do
  (export KUBECONFIG="$PWD/$cluster.kubeconfig"; "$command" "$cluster") &
  started="$started $!"
done
for job in $started; do wait "$job"; done
"""
WEB = {
    "name": "web",
    "image": IMAGE,
    "command": ["busybox", "httpd", "-f", "-p", "8000"],
    "readinessProbe": {"tcpSocket": {"port": 8000}, "periodSeconds": 1},
}
SCRIPT_COMMANDS = {"up": "up", "no-op up": "up", "status": "status", "down": "down"}
FORGE_COMMANDS = {
    "up": "up",
    "no-op up": "up",
    "status": "status",
    "stop": "stop",
    "start": "start",
    "down": "down",
}


def main() -> None:
    if reason := docker_engine.missing() or fixtures.unsupported():
        print(f"not measured: {reason}")
        return
    home = docker_engine.start(current=True)
    try:
        kind = fixtures.prepare(home.engine)
        box_image(home.engine, IMAGE)
        for clusters in (["east"], ["east", "west"]):
            with tempfile.TemporaryDirectory() as folder:
                report(clusters, *measure(Path(folder), kind, clusters))
    finally:
        docker_engine.end(home)


def measure(
    folder: Path, kind: fixtures.Kind, clusters: list[str]
) -> tuple[dict[str, list[float]], dict[str, list[float]]]:
    """Return Forge's and the script's times for each command."""
    write_lab(folder, kind, clusters)
    env = {**os.environ, **kind.env, "NODE_IMAGE": kind.node_image}
    env |= {"XDG_STATE_HOME": str(folder / "state"), "FORGE_RUNTIME": "docker"}
    env.pop("PYTHONDONTWRITEBYTECODE", None)

    def timed(*argv: str) -> float:
        began = time.perf_counter()
        subprocess.run(argv, cwd=folder, env=env, check=True, capture_output=True, stdin=subprocess.DEVNULL)
        return time.perf_counter() - began

    timed(sys.executable, "-m", "forge", "plan")  # so that no round compiles bytecode
    ours, theirs = defaultdict(list), defaultdict(list)
    for _ in range(ROUNDS):
        for name, command in SCRIPT_COMMANDS.items():
            theirs[name].append(timed("sh", "-c", SCRIPT, "sh", command, *clusters))
        for name, command in FORGE_COMMANDS.items():
            ours[name].append(timed(sys.executable, "-m", "forge", command))
    return ours, theirs | {"start": theirs["up"]}


def write_lab(folder: Path, kind: fixtures.Kind, clusters: list[str]) -> None:
    labels = {"app": "web"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [WEB]}}
    deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}}
    deployment["spec"] = {"selector": {"matchLabels": labels}, "template": template}
    (folder / "web.json").write_text(json.dumps(deployment))
    lab = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": "bench"}}
    lab["spec"] = {
        "wait": True,
        "images": [{"name": IMAGE, "load": "all"}],
        "stacks": {"web": {"steps": [{"type": "manifest", "path": "web.json"}]}},
        "clusters": [{"name": name, "nodeImage": kind.node_image, "stacks": ["web"]} for name in clusters],
    }
    (folder / "forge.yaml").write_text(json.dumps(lab))


def report(clusters: list[str], ours: dict[str, list[float]], theirs: dict[str, list[float]]) -> None:
    print(f"{f'clusters: {len(clusters)}':14} {'Forge':>8} {'script':>8} {'ratio':>7}")
    for name, times in theirs.items():
        own, other = statistics.median(ours[name]), statistics.median(times)
        print(f"{name:14} {own:6.2f} s {other:6.2f} s {median_ratio(ours[name], times):6.2f}x", flush=True)
