"""A drill of the compose-shop template beside its sweep with kills, and that sweep beside the last release's.

It starts an engine of its own, so run it as root after `make real-tools`. It takes about 15 minutes:

    tests/real/isolated .venv/bin/python -m tests.bench drill

Each command gets a project that Compose has just started, and must find the application's bug.
"""

import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from tests.forge.kit.compose import compose_environ
from tests.forge.kit.server_images import shop_images
from tests.kit import docker_engine, release

URL = "--url=http://127.0.0.1:8080/"
SWEEP = ("sweep", "*", "kill:*", URL, "--expect=balancer", "--expect=db")
DRILL = ("drill", URL, "--restart")


def main() -> None:
    if reason := docker_engine.missing():
        print(f"not measured: {reason}")
        return
    home = docker_engine.start(current=True)
    try:
        shop_images(home.engine)
        with tempfile.TemporaryDirectory() as folder:
            env = os.environ | home.engine.environ() | compose_environ(Path(folder))
            env |= {"XDG_STATE_HOME": f"{folder}/state", "FORGE_RUNTIME": "docker"}
            project = Path(folder, "shop")
            shutil.copytree(release.ROOT / "environments/compose-shop", project)
            drill_s = timed(project, env, release.ROOT, DRILL)
            sweep_s = timed(project, env, release.ROOT, SWEEP)
            released_s = timed(project, env, release.source(release.NEWEST), SWEEP)
    finally:
        docker_engine.end(home)
    print(f"drill {drill_s:.0f} s, {drill_s / sweep_s:.2f}x the sweep with kills (goal: at most 0.5x)")
    print(f"sweep {sweep_s:.0f} s, {sweep_s / released_s:.2f}x that of {release.NEWEST} (goal: below 1x)")


def timed(project: Path, env: dict[str, str], tree: Path, arguments: tuple[str, ...]) -> float:
    def run(*argv: str, check: bool = True) -> str:
        own_env = env | {"PYTHONPATH": str(tree)}
        return subprocess.run(
            argv, cwd=project, env=own_env, check=check, capture_output=True, text=True
        ).stdout

    forge = (sys.executable, "-m", "forge")
    run("docker", "compose", "up", "-d", "--wait")
    try:
        run(*forge, "attach")
        began = time.perf_counter()
        output = run(*forge, "fault", *arguments, check=False)
        took_s = time.perf_counter() - began
    finally:
        run(*forge, "detach", check=False)
        run("docker", "compose", "down", "-v", "-t0")
    print(output, flush=True)
    if "never recovered" not in output:
        raise RuntimeError("the command did not find the bug, so its time means nothing")
    return took_s
