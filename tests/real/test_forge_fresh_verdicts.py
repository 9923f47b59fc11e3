"""On a lab that is already up, a command gives the verdict of a fresh lab, or says what is out of date.

Each seed plays a sequence of edits, failures, interruptions and commands on the embedded runtime, with real
helm. Each command also runs on a fresh lab that is made from the same files. If the used lab gives a notice,
the test does what the notice says and repeats the command. The two exit codes must then be equal.
"""

import json
import os
import random
import re
import signal
import subprocess
import sys
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from itertools import product

import pytest

from forge.app.lab import LabOptions, find
from forge.app.live_services import observe_services
from forge.plan.values import Phase
from tests.forge.kit.compose import write_files
from tests.forge.kit.sweeps import embedded_lab
from tests.kit.eventually import eventually
from tests.kit.repeats import some_of

pytestmark = pytest.mark.apiserver  # for its helm

CACHE = """
import socket
server = socket.create_server(("", 6000))
clients = []
while True:
    clients.append(server.accept())
"""
WEB = """
import os, socket
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
HAS_FALLBACK = %s
if os.path.exists("web.next"):  # stands for a user who saves just after this code was loaded
    os.replace("web.next", "web.py")
class App(BaseHTTPRequestHandler):
    def do_GET(self):
        try:
            if self.path == "/without-cache":
                raise OSError
            if not HAS_FALLBACK:
                socket.create_connection(("cache", 6000), 0.3).close()
            self.send_response(200)
        except OSError:
            self.send_response(200 if HAS_FALLBACK else 500)
        self.end_headers()
ThreadingHTTPServer(("", 8000), App).serve_forever()
"""
WORKER = """
import socket, sys, time
RECONNECTS = %s
health = None
while True:
    try:
        with socket.create_connection(("cache", 6000), 1) as cache:
            health = health or socket.create_server(("", 7000), backlog=4096)
            cache.settimeout(None)
            cache.recv(1)
    except OSError:
        pass
    if health and not RECONNECTS:
        sys.exit("error: lost the cache")
    time.sleep(0.1)
"""
CHECK = """
import os, urllib.request as r
r.build_opener(r.ProxyHandler({})).open(f"http://{os.environ['FORGE_WEB_ADDRESS']}/without-cache")
"""
PYTHON = (sys.executable, "-IS")
COMMANDS = {
    "up": ("up", "--wait"),
    "test": ("test", "--keep", "--", *PYTHON, "tests/check.py"),
    "sweep": (
        *("fault", "sweep", "kill:cache", "--url=http://web/", "--report=report"),
        *("--hold=1s", "--rest=200ms", "--recovery=5s", "--rate=5", "--request-timeout=20s"),
    ),
}
SAVE_DURING_UP = "save web during up"
NOTICES = ("part of the lab is down", "has not loaded your edits", "the lab may run old code")
PRINTED_COMMAND = re.compile(r"`\S*praxis-forge --runtime embedded (service (?:start|restart) [\w -]+)`")

SKIPPED_HOOK, OLD_CODE, DEAD_WORKER = 23, 32, 6
"""The seeds that find each of the three false passes of release 0.9.0."""
SEEDS = list(dict.fromkeys([SKIPPED_HOOK, OLD_CODE, DEAD_WORKER, *range(1, 41)]))


@dataclass(frozen=True)
class Project:
    """The three bugs that the files of a lab can have, whether `web` lists its sources, and what git lacks."""

    hook_passes: bool
    web_has_fallback: bool = True
    worker_reconnects: bool = True
    lists_sources: bool = False
    untracked: tuple[str, ...] = field(default=(), compare=False)

    def files(self):
        container = {"name": "seed", "image": "sh:1", "args": ["true" if self.hook_passes else "false"]}
        hook = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": "seed", "annotations": {"helm.sh/hook": "post-install"}},
            "spec": {"restartPolicy": "Never", "containers": [container]},
        }
        return {
            "cache.py": CACHE,
            "web.py": WEB % self.web_has_fallback,
            "worker.py": WORKER % self.worker_reconnects,
            "tests/check.py": CHECK,
            "chart/Chart.yaml": "{apiVersion: v2, name: app, version: 1.0.0}",
            "chart/templates/app.yaml": "{apiVersion: v1, kind: ConfigMap, metadata: {name: app}}",
            "chart/templates/seed.yaml": json.dumps(hook),
        }

    def spec(self):
        def service(name, port, **fields):
            check = {"type": "tcp", "port": port, "interval": "200ms", "retries": 300}
            return {"name": name, "command": [*PYTHON, f"{name}.py"], "healthCheck": check, **fields}

        sources = {"restartOnChange": ["web.py"]} if self.lists_sources else {}
        return {
            "images": [{"name": "sh:1", "process": ["sh", "-c"]}],
            "services": [
                service("cache", 6000),
                service("web", 8000, ports=["127.0.0.1::8000"], **sources),
                service("worker", 7000, dependsOn=["cache"]),
            ],
            "clusters": [{"name": "dev", "stacks": ["app"]}],
            "stacks": {"app": {"steps": [{"type": "helm", "release": "app", "chart": "./chart"}]}},
        }


def sequence(seed, rounds):
    """Return the first files, and the steps. Each round is one change or none, and then a command."""
    dice = random.Random(seed)
    project = Project(
        hook_passes=dice.random() < 0.5,
        worker_reconnects=dice.random() < 0.6,
        lists_sources=dice.random() < 0.25,
    )
    steps = ["up"]
    is_hook_broken = not project.hook_passes
    for _ in range(rounds):
        if is_hook_broken:
            change = dice.choice(["", "interrupt", "fix the hook", "fix the hook"])
            is_hook_broken = change != "fix the hook"
        else:
            change = dice.choice(["", "edit web", "edit web", "edit worker", "crash", "crash", "interrupt"])
        steps += filter(None, [change, dice.choice(["up", "test", "sweep", "sweep"])])
    # These are drawn last, so that each seed keeps its sequence.
    untracked = tuple(name for name in ("web.py", "worker.py") if dice.random() < 0.5)
    steps = [dice.choice([step, SAVE_DURING_UP]) if step == "edit web" else step for step in steps]
    return replace(project, untracked=untracked), steps


@contextmanager
def lab_of(project, folder, control_plane):
    with embedded_lab(folder, project.spec(), project.files()) as forge:
        forge.env |= control_plane.env | {"KUBECONFIG": str(folder / "kubeconfig")}
        for command in ("init", "add .", *(f"rm --cached {name}" for name in project.untracked)):
            subprocess.run(["git", *command.split()], cwd=folder, check=True, capture_output=True)
        yield forge


@pytest.fixture(scope="module")
def fresh_verdict(tmp_path_factory, control_plane):
    """A function that returns a command's exit code on a fresh lab. Each is measured once."""
    known = {}

    def verdict(project, command):
        if (project, command) not in known:
            with lab_of(project, tmp_path_factory.mktemp("fresh"), control_plane) as forge:
                known[project, command] = forge(*COMMANDS[command], check=None).returncode
        return known[project, command]

    return verdict


def after_following_notices(forge, command):
    """Run a command until it gives no notice. A restart may crash the worker, which takes one more round."""
    for _ in range(3):
        done = forge(*COMMANDS[command], check=None)
        said = " ".join(done.stderr.split())
        if not any(notice in said for notice in NOTICES):
            return done
        for printed in PRINTED_COMMAND.findall(said):
            forge(*printed.split())
    pytest.fail(f"the printed commands do not bring the lab up to date: {said}")


def crash_the_worker(forge):
    def worker():
        return observe_services(find(LabOptions(forge.folder))).live["worker"]

    live = worker()
    if live.phase is Phase.RUNNING:
        os.kill(live.pid, signal.SIGKILL)
        eventually(worker, lambda now: now.phase is not Phase.RUNNING)


def save_web_during_up(forge, code):
    write_files(forge.folder, {"web.next": code})
    forge("up", "--replace=service/web", check=None)
    eventually((forge.folder / "web.py").read_text, lambda saved: saved == code)


def play(seed, rounds, folder, control_plane, fresh_verdict):
    project, steps = sequence(seed, rounds)
    with lab_of(project, folder, control_plane) as forge:
        for number, step in enumerate(steps, 1):
            before = project.files()
            if step == "fix the hook":
                project = replace(project, hook_passes=True)
            elif step == "edit web":
                project = replace(project, web_has_fallback=not project.web_has_fallback)
            elif step == SAVE_DURING_UP:
                project = replace(project, web_has_fallback=not project.web_has_fallback)
                save_web_during_up(forge, project.files()["web.py"])
                continue
            elif step == "edit worker":
                project = replace(project, worker_reconnects=not project.worker_reconnects)
            elif step == "crash":
                crash_the_worker(forge)
            elif step == "interrupt":
                forge.killed_at(2 + (seed + number) % 6, "up", "--replace=service/web")
            else:
                done = after_following_notices(forge, step)
                story = f"{project} after: {', '.join(steps[:number])}\n{done.stdout}\n{done.stderr}"
                assert done.returncode == fresh_verdict(project, step), story
            write_files(folder, dict(project.files().items() - before.items()))


def test_one_round_of_a_sequence(tmp_path, control_plane, fresh_verdict):
    play(OLD_CODE, 1, tmp_path, control_plane, fresh_verdict)


def test_the_seeds_play_untracked_files_and_saves_during_up():
    played = set()
    for seed in SEEDS:
        project, steps = sequence(seed, 6)
        played.update((step, "web.py" in project.untracked) for step in steps)
    assert played >= set(product(("edit web", SAVE_DURING_UP), (True, False)))


@pytest.mark.long
@pytest.mark.parametrize("seed", some_of(SEEDS))
def test_a_used_lab_gives_a_fresh_labs_verdict_or_a_notice(seed, tmp_path, control_plane, fresh_verdict):
    play(seed, 6, tmp_path, control_plane, fresh_verdict)
