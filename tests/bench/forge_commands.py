"""Wall time of Forge's commands, side by side with release 0.1.0.

Each version runs from its own source tree against its own grid-edge lab on the embedded runtime. The ratio is
taken round by round, so drift in the machine's speed cancels out.
"""

import os
import re
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.e2e.kit import grid_labs
from tests.kit import release
from tests.kit.backends import free_port

ROUNDS = 11


def main() -> None:
    with tempfile.TemporaryDirectory() as folder, ExitStack() as cleanup:
        try:
            old = release.unpack(Path(folder, "old"))
        except pytest.skip.Exception as reason:
            print(f"not measured: {reason}")
            return
        old_config = old / "environments/grid-edge/forge.yaml"
        old_config.write_text(
            re.sub(r"host: 844\d", lambda _: f"host: {free_port()}", old_config.read_text())
        )
        shared = {**os.environ, "XDG_STATE_HOME": f"{folder}/xdg", "FORGE_RUNTIME": "embedded"}
        shared.pop("PYTHONDONTWRITEBYTECODE", None)
        versions = [
            {**shared, "PYTHONPATH": str(source), "FORGE_CONFIG": str(config)}
            for source, config in ((old, old_config), (release.ROOT, grid_labs.copied(Path(folder, "new"))))
        ]
        print(f"{'command':32} {'0.1.0':>8} {'current':>8} {'ratio':>7}  budget")
        compare("--help", versions, ["--help"])
        compare(
            "config validate, 200 services",
            versions,
            ["-c", str(_large(folder)), "config", "validate"],
            "1 s",
        )
        for env in versions:
            cleanup.callback(timed, env, ["down"])
            timed(env, ["up"])
        compare("no-op up of grid-edge", versions, ["up"], expect="No changes")


def compare(
    name: str, versions: list[dict[str, str]], arguments: list[str], budget: str = "", expect: str = ""
) -> None:
    _warm_up, *rounds = ([timed(env, arguments, expect) for env in versions] for _ in range(ROUNDS + 1))
    old, new = (statistics.median(column) * 1000 for column in zip(*rounds, strict=True))
    ratio = statistics.median(after / before for before, after in rounds)
    print(f"{name:32} {old:6.0f}ms {new:6.0f}ms {ratio:6.1f}x  {budget}", flush=True)


def timed(env: dict[str, str], arguments: list[str], expect: str = "") -> float:
    start = time.perf_counter()
    done = subprocess.run(
        [sys.executable, "-m", "forge", *arguments],
        cwd=env["PYTHONPATH"],
        env=env,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    assert expect in done.stdout, done.stdout
    return time.perf_counter() - start


def _large(folder: str) -> Path:
    lines = [
        "apiVersion: forge.praxis.dev/v1alpha1",
        "kind: Environment",
        "metadata: {name: large}",
        "spec:",
        "  runtime: {}",
        "  services:",
    ]
    for n in range(200):
        needs = f"dependsOn: [s{n - 1}], " if n else ""
        lines.append(
            f"    - {{name: s{n}, image: 'app:1', network: environment, {needs}env: {{A: b, C: d}}, "
            f"ports: [{{bindAddress: 127.0.0.1, host: {30000 + n}, container: 80}}], args: [run, --fast], "
            "healthCheck: {type: tcp, port: 80, interval: 1s, timeout: 1s, retries: 3}}"
        )
    path = Path(folder) / "large.yaml"
    path.write_text("\n".join(lines) + "\n")
    return path
