"""From a save until uvicorn serves it on real KIND, beside a tar through `kubectl exec` and release 0.5.0.

    make real-tools
    tests/real/isolated .venv/bin/python -m tests.bench edit_loop

Each Forge runs `up --watch` on a lab of its own, and an edit concerns one pod of a Helm chart. The clock
runs from writing the file until the pod's NodePort answers with the new text. No edit is left out as a warm-up.
"""

import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from tests.forge.kit import web_app
from tests.forge.kit.web_app import WebApp
from tests.kind import fixtures, image
from tests.kit import docker_engine, release

ROUNDS = 5
GOALS = [("reload", "tar", 1.5), ("restart", "0.5.0: restart", 1.0)]
PORTS = {"restart": 30001, "reload": 30002, "tar": 30003}
REST_S = 8
"""Between two edits, so that the run for the first has ended."""


def main() -> None:
    if reason := docker_engine.missing() or image.unsupported():
        print(f"not measured: {reason}")
        return
    home = docker_engine.start(current=True)
    try:
        with tempfile.TemporaryDirectory() as folder, ExitStack() as labs:
            times = measure(home.engine, Path(folder), labs)
    finally:
        docker_engine.end(home)
    for name, values in times.items():
        print(f"{name}: {statistics.median(values):.2f} s ({min(values):.2f} to {max(values):.2f})")
    for name, against, goal in GOALS:
        ratio = statistics.median(a / b for a, b in zip(times[name], times[against], strict=True))
        print(f"{name}: {ratio:.2f}x of `{against}`; goal {goal}x")


def measure(engine, folder: Path, labs: ExitStack) -> dict[str, list[float]]:
    os.environ |= {**fixtures.prepare(engine).env, "XDG_STATE_HOME": str(folder)}
    web_app.import_base(engine)
    node = fixtures.node_for_releases(engine)
    old = write_lab(folder / "old", node, ["restart"])
    new = write_lab(folder / "new", node, list(PORTS))
    labs.enter_context(watched(old, release.unpack(folder / "release", "0.5.0")))
    labs.enter_context(watched(new, release.ROOT))
    kubeconfig = folder / "kubeconfig"
    export = [
        os.environ["FORGE_KIND"],
        "export",
        "kubeconfig",
        "--name=new-dev",
        f"--kubeconfig={kubeconfig}",
    ]
    subprocess.run(export, check=True, capture_output=True)
    arms = {
        "tar": (new, "tar", partial(copy_with_tar, folder, kubeconfig)),
        "reload": (new, "reload", partial(new.put, "app/src/reload/main.py")),
        "0.5.0: restart": (old, "restart", partial(old.put, "app/src/restart/main.py")),
        "restart": (new, "restart", partial(new.put, "app/src/restart/main.py")),
    }
    times = defaultdict(list)
    for round_ in range(ROUNDS):
        for name, (app, workload, save) in arms.items():
            address = engine.container(app.node).address
            time.sleep(REST_S)
            word = f"edit {round_}"
            began = time.perf_counter()
            save(web_app.program(word))
            while web_app.answer(address, PORTS[workload], timeout_s=0.2) != word:
                assert time.perf_counter() < began + 120, (app.folder / "log").read_text()
                time.sleep(0.02)
            times[name].append(time.perf_counter() - began)
            print(f"{name}: {times[name][-1]:.2f} s at load {os.getloadavg()[0]:.1f}", flush=True)
    return times


def write_lab(folder: Path, node: str, workloads: list[str]) -> WebApp:
    app = WebApp(folder)
    rules = []
    for name in workloads:
        target = f"/srv/app/{name}"
        flags = [] if name == "restart" else ["--reload", f"--reload-dir={target}"]
        app.put(f"app/src/{name}/main.py", web_app.program("first"))
        app.deploy(name, [*web_app.SERVER, f"--app-dir={target}", *flags], PORTS[name])
        rule = {"source": f"src/{name}", "target": target, "restart": [f"deployment/{name}"]}
        if name == "reload":
            rule["reload"] = rule["restart"]
        rules.append(rule)
    app.configure(rules, node)
    return app


@contextmanager
def watched(app: WebApp, tree: Path):
    log = app.folder / "log"
    argv = [sys.executable, "-m", "forge", "--config", str(app.folder), "up", "--watch"]
    with log.open("w") as output, subprocess.Popen(argv, cwd=tree, stdout=output, stderr=output) as forge:
        try:
            while "watching for changes" not in log.read_text():
                assert forge.poll() is None, log.read_text()
                time.sleep(0.5)
            assert "up done" in log.read_text(), log.read_text()
            yield
        finally:
            forge.terminate()


def copy_with_tar(folder: Path, kubeconfig: Path, program: str) -> None:
    (folder / "main.py").write_text(program)
    script = 'tar -c main.py | kubectl --kubeconfig="$0" exec -i deployment/tar -- tar -x -C /srv/app/tar'
    subprocess.run(["sh", "-c", script, kubeconfig], cwd=folder, check=True)
