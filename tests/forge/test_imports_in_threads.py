"""Forge imports its adapters on first use, which is often in several threads at once."""

import ast
import os
import subprocess
import sys
from pathlib import Path

import pytest

import forge

pytestmark = pytest.mark.slow


_ROOT = Path(forge.__file__).parent
_MAIN_THREAD_ONLY = ("__main__.py", "cli", "embedded", "testing")

# The first thread is held just before it loads the `kubernetes` package, so that the second one overtakes it.
_TWO_THREADS = """
import sys, threading, time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from forge.app.adapters import Adapters

has_begun = threading.Event()

def hold(event, details):
    if event == "exec" and getattr(details[0], "co_filename", "").endswith("/kubernetes/__init__.py"):
        has_begun.set()
        time.sleep(0.5)

def second():
    assert has_begun.wait(60)
    return adapters.clusters

assert "kubernetes" not in sys.modules
sys.addaudithook(hold)
adapters = Adapters(SimpleNamespace(state_dir=Path.cwd()), "embedded", None)
with ThreadPoolExecutor(2) as pool:
    for call in [pool.submit(second), pool.submit(lambda: adapters.open_context("any"))]:
        call.result()
"""


def test_two_threads_may_load_the_kubernetes_client(tmp_path):
    done = subprocess.run(
        [sys.executable, "-c", _TWO_THREADS], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr


def _unlocked_imports(node, is_in_function=False):
    if isinstance(node, ast.With) and ast.unparse(node.items[0]) == "IMPORT_LOCK":
        return
    is_whole_package = isinstance(node, ast.Import) and "." not in ast.unparse(node)
    if is_in_function and isinstance(node, ast.Import | ast.ImportFrom) and not is_whole_package:
        yield node.lineno
    is_in_function |= isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    for child in ast.iter_child_nodes(node):
        yield from _unlocked_imports(child, is_in_function)


def test_every_import_on_first_use_holds_the_lock():
    files = [
        file for file in _ROOT.rglob("*.py") if file.relative_to(_ROOT).parts[0] not in _MAIN_THREAD_ONLY
    ]
    found = [f"{file}:{line}" for file in files for line in _unlocked_imports(ast.parse(file.read_bytes()))]
    assert found == []


@pytest.mark.parametrize(
    ("module", "unused"),
    [
        (
            "forge.app.logs.follow, forge.host.engine.host, forge.host.embedded.host",
            {"forge.spec.model", "forge.plan.diff", "forge.catalog"},
        ),
        ("forge.app.logs.follow, forge.host.engine.host", {"forge.spec.services", "asyncio", "filelock"}),
        ("forge.app.read_ahead, forge.host.compose", {"forge.spec.model", "forge.catalog"}),
        (
            "forge.app.down, forge.host.embedded.host, forge.host.clusters.drivers, forge.host.key_material",
            {"forge.app.up", "python_on_whales", "forge.host.pki"},
        ),
        (
            "forge.app.status",
            {
                "jsonpath",
                "e2b_dockerfile_utils",
                "pathspec",
                "kubernetes",
                "rich",
                "forge.app.up",
                "python_on_whales",
            },
        ),
    ],
)
def test_a_command_does_not_import_what_it_may_not_need(module, unused):
    loaded = subprocess.check_output(
        [sys.executable, "-c", f"import sys, {module}; print(*sys.modules)"], text=True
    )
    assert unused.intersection(loaded.split()) == set()


_PLAN = """
import sys
from forge.cli.main import run

assert run(["plan", "--runtime", "embedded"]) == 0
print(*sys.modules)
"""
_ONE_SERVICE = """
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: small}
spec: {services: [{name: web, command: [sleep, "60"]}]}
"""


def test_a_lab_without_clusters_is_planned_without_steps_faults_or_other_commands(tmp_path):
    (tmp_path / "forge.yaml").write_text(_ONE_SERVICE)
    alone = {"PATH": os.environ["PATH"], "XDG_STATE_HOME": str(tmp_path / "host")}  # no other test's lab
    alone["DOCKER_HOST"] = os.environ["DOCKER_HOST"]
    loaded = subprocess.check_output(
        [sys.executable, "-c", _PLAN], cwd=tmp_path, env=alone, text=True
    ).split()
    assert "forge.kinds.service" in loaded
    unused = {"forge.stack.steps", "forge.stack.run", "forge.app.faults.kinds", "forge.cli.commands.fault"}
    assert unused.intersection(loaded) == set()
