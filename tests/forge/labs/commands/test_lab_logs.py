"""`logs`, and the crash reports of `up`, on two embedded clusters and a service."""

import json
import threading
from contextlib import contextmanager

import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.praxis_forge import read_until
from tests.kit.docker_engine import new_name

pytestmark = pytest.mark.slow

LAB = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: %s}
spec:
  runtime: {provider: embedded}
  images: [{name: "sh:1", process: []}]
  services: [{name: door, image: "sh:1", args: [sh, -c, "echo open; exec sleep 9999"]}]
  clusters: [{name: east, stacks: [app]}, {name: west, stacks: [app]}]
  stacks:
    app:
      steps:
        - {type: manifest, path: app.yaml}
        - {type: wait, resource: deployment/web, condition: available, timeout: 3m}
"""


def deploy(forge, script, init="echo migrated"):
    def container(name, script):
        return {
            "name": name,
            "image": "sh:1",
            "command": ["sh", "-c", script],
            "envFrom": [{"secretRef": {"name": "db"}}],
        }

    pod = {
        "containers": [container("main", f"{script}; exec sleep 9999")],
        "initContainers": [container("migrate", init)],
    }
    labels = {"app": "web"}
    spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
    objects = [
        {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": "db"},
            "stringData": {"W": "battery-staple"},
        },
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec},
    ]
    (forge.folder / "app.yaml").write_text("\n---\n".join(map(json.dumps, objects)))


@contextmanager
def running(forge, *arguments):
    with forge.running(*arguments) as process:
        watchdog = threading.Timer(300, process.kill)
        watchdog.start()
        try:
            yield process
        finally:
            watchdog.cancel()


@pytest.fixture(scope="module")
def forge(tmp_path_factory):
    folder = tmp_path_factory.mktemp("logs")
    forge = ForkedForge(folder, {"XDG_STATE_HOME": str(tmp_path_factory.mktemp("xdg"))}, 300)
    (folder / "forge.yaml").write_text(LAB % new_name())
    deploy(forge, "echo one; echo two")
    try:
        forge("up")
        yield forge
    finally:
        down = forge("down")
    assert [line.split()[1] for line in down.stdout.splitlines()] == ["cluster/east", "cluster/west", "done"]
    assert down.stderr == ""


def test_logs_are_selected_merged_and_followed_across_new_pods_and_restarts(forge):
    def texts(*arguments):
        return forge("logs", "--no-prefix", *arguments).stdout.split()

    assert sorted(texts()) == sorted(["open", *["migrated", "one", "two"] * 2])
    assert texts("east/web") == ["migrated", "one", "two"]
    assert texts("west", "--tail=1") == ["migrated", "two"]
    assert texts("--since=1ms") == []
    assert "available: door, east, web, west" in forge("logs", "wbe", check=2).stderr

    with running(forge, "logs", "--follow", "--no-prefix", "east", "door") as logs:
        seen = read_until(logs.stdout, "two")
        mark = f"{forge.folder}/$HOSTNAME.ran"
        deploy(forge, f"mkdir {mark} 2>&- && echo crashing && exit 1; echo again", init=":")
        forge("up")
        seen += read_until(logs.stdout, "again")
        forge("up", "--replace=service/door")
        seen += read_until(logs.stdout, "open")
    assert sorted(seen.split()) == ["again", "crashing", "migrated", "one", "open", "open", "two"]


def test_up_shows_the_masked_log_of_an_init_container_before_its_wait_fails(forge):
    deploy(forge, ":", init="echo cannot log in with $W; exit 3")
    with running(forge, "up") as up:
        output = read_until(up.stderr, "cannot log in with")
    assert output.endswith("/migrate exited with 3\n  cannot log in with ***\n")
    assert "failed" not in output
