"""`up` after an edit to the first of five charts, beside a no-op `up` and that one `helm upgrade`.

    make real-tools
    tests/real/isolated .venv/bin/python -m tests.bench helm_edit

The charts run on a real API server without nodes. The three commands take turns, so that they share the noise.
"""

from __future__ import annotations

import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from tests.kind import fetch
from tests.real import control_plane

ROUNDS = 7
GOAL = 1.5
CHARTS = 5
TEMPLATE = """\
{{ range until 10 }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: "{{ $.Release.Name }}-{{ . }}"}
data: {edit: "{{ $.Values.edit }}"}
{{ end }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: "{{ .Release.Name }}-hook", annotations: {helm.sh/hook: "pre-install,pre-upgrade"}}
"""


def main() -> None:
    try:
        reason = fetch.unsupported() or not fetch.kubernetes()
    except fetch.CannotFetch as error:
        reason = error
    if reason:
        print(f"not measured: {reason}")
        return
    with tempfile.TemporaryDirectory() as name, control_plane.started(Path(name)) as cluster:
        rounds = measure(Path(name) / "lab", os.environ | cluster.env | {"XDG_STATE_HOME": name})
    for title, times in zip(("edit", "no-op", "helm upgrade"), zip(*rounds, strict=True), strict=True):
        print(f"{title}: {statistics.median(times):.2f} s ({min(times):.2f} to {max(times):.2f})")
    ratio = statistics.median(edit / (no_op + helm) for edit, no_op, helm in rounds)
    print(f"edit: {ratio:.2f}x of a no-op plus `helm upgrade`; goal {GOAL}x")


def measure(folder: Path, env: dict[str, str]) -> list[tuple[float, float, float]]:
    def timed(*argv: str) -> float:
        began = time.monotonic()
        subprocess.run(argv, cwd=folder, env=env, check=True, capture_output=True)
        return time.monotonic() - began

    def up(edit: int) -> float:
        write_lab(folder, edit)
        return timed(str(Path(sys.executable).with_name("praxis-forge")), "up")

    def helm(edit: int) -> float:
        return timed("helm", "upgrade", "--install", "plain", "./chart-0", f"--set=edit={edit}")

    for number in range(CHARTS):
        chart = folder / f"chart-{number}"
        (chart / "templates").mkdir(parents=True)
        (chart / "Chart.yaml").write_text(f"{{apiVersion: v2, name: chart-{number}, version: 1.0.0}}")
        (chart / "templates/objects.yaml").write_text(TEMPLATE)
    up(0)
    helm(0)
    return [(up(edit), up(edit), helm(edit)) for edit in range(1, ROUNDS + 1)]


def write_lab(folder: Path, edit: int) -> None:
    steps = [{"type": "helm", "release": f"app-{n}", "chart": f"chart-{n}"} for n in range(CHARTS)]
    spec = {
        "runtime": {"provider": "embedded"},
        "clusters": [{"name": "dev", "driver": "existing", "context": "real", "stacks": ["app"]}],
        "stacks": {"app": {"steps": [steps[0] | {"values": {"edit": edit}}, *steps[1:]]}},
    }
    head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": "charts"}}
    (folder / "forge.yaml").write_text(json.dumps(head | {"spec": spec}))
