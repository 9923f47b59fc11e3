"""Each release's public functions, classes and `python -m` entry points still work as they were called."""

from __future__ import annotations

import ast
import importlib
import inspect
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from importlib import metadata
from pathlib import Path

import pytest
from packaging.version import Version

import edge.moved
import forge
from forge import moved
from forge.errors import OperationFailed
from tests.kit import release

ALWAYS = (
    *("forge/errors.py", "forge/spec/load.py", "forge/spec/model.py"),
    *("forge/plan/diff.py", "forge/plan/order.py", "forge/plan/values.py"),
    *("grid/contract/*.py", "grid/crdt/*.py", "grid/scoring/gates.py"),
    *("edge/chain.py", "edge/routing/select.py", "edge/wire/framing.py"),
)
MODULES = {
    "0.1.0": (
        *ALWAYS,
        *("grid/mesh/udp.py", "grid/seal/aead.py", "grid/swim/node.py", "grid/swim/tuning.py"),
        *("grid/reconcile/meshing.py", "grid/reconcile/gossip.py", "grid/reconcile/remembered.py"),
        *("grid/reconcile/marking.py", "grid/reconcile/swim_keys.py", "grid/reconcile/own_place.py"),
        *("edge/wire/chunks.py", "edge/wire/messages.py", "edge/wire/repeats.py"),
    ),
    "0.2.0": (
        *ALWAYS,
        *("forge/host/command.py", "forge/host/engine/create_args.py", "forge/host/images/pull.py"),
        *("forge/host/kube/api_client.py", "forge/host/kube/kubeconfig.py", "forge/host/system/probe.py"),
        *("forge/jsonpath.py", "forge/kinds/steps/helm.py", "forge/state/migrations.py"),
        *("grid/kube/leader_election.py", "grid/reconcile/observe/metrics_scraper.py"),
        *("edge/overlay_reload.py", "edge/shared_memory.py", "edge/filters/circuit_breaker/*.py"),
    ),
    "0.3.0": (*ALWAYS, "forge/api/__init__.py", "forge/api/lab.py", "forge/testing/plugin.py"),
    "0.4.0": (
        *ALWAYS,
        *("forge/api/lab.py", "forge/api/faults.py", "forge/api/history.py", "forge/api/linearizability.py"),
        *("forge/api/traffic.py", "forge/api/observations.py", "forge/testing/plugin.py"),
    ),
    "0.5.0": (
        *ALWAYS,
        *("forge/api/lab.py", "forge/api/faults.py", "forge/api/history/__init__.py", "forge/api/traffic.py"),
        *("forge/api/observations.py", "forge/testing/plugin.py"),
    ),
}
MODULES["0.6.0"] = MODULES["0.5.0"]
MODULES["0.7.0"] = (
    *MODULES["0.6.0"],
    *("edge/arguments.py", "edge/key_commands.py", "edge/key_store.py"),
    *("edge/reports.py", "edge/reprice_command.py"),
)
MODULES["0.8.0"] = (
    *MODULES["0.7.0"],
    "forge/threads.py",
    "e2e/catalog.py",
    "e2e/scenarios/drain.py",
    "edge/exchange.py",
    "edge/filters/registry.py",
    "edge/main.py",
    "edge/request_state.py",
    "edge/routing/token_cost.py",
    "forge/app/faults/kind.py",
    "forge/app/faults/kinds/__init__.py",
    "forge/app/faults/kinds/traffic.py",
    "forge/app/faults/network.py",
    "forge/delete.py",
    "forge/host/engine/client.py",
    "forge/kubeyaml.py",
    "forge/plan/faults.py",
    "forge/plan/impairment.py",
    "forge/plan/objects.py",
    "forge/spec/fields.py",
    "forge/spec/steps.py",
    "forge/stack/apply.py",
    "forge/stack/inputs.py",
    "forge/stack/manifests.py",
    "forge/stack/step.py",
    "forge/stack/steps/helm.py",
    "forge/stack/task.py",
    "grid/scoring/constraints.py",
)
"""The list is closed. It also covers forge/cli/commands/fault.py, whose functions are tested as commands."""
MODULES["0.9.0"] = MODULES["0.8.0"]
MODULES["0.10.0"] = MODULES["0.9.0"]
MODULES["0.11.0"] = MODULES["0.10.0"]
PROGRAMS = (
    *("forge", "forge.embedded", "forge.embedded.process", "grid.reconcile.main", "grid.sync.main"),
    *("edge", "edge.main", "edge.simulator", "edge.simulator.main", "e2e.main"),
)


def breaks(definition: ast.Module | ast.ClassDef, current: object, path: str) -> Iterator[str]:
    """Differences from a released module or class that would stop a caller."""
    fields = {name for base in getattr(current, "__mro__", ()) for name in inspect.get_annotations(base)}
    for node in definition.body:
        match node:
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name) | ast.ClassDef(name=name):
                pass
            case ast.AnnAssign(target=ast.Name(id=name)) | ast.Assign(targets=[ast.Name(id=name)]):
                if isinstance(definition, ast.Module):
                    continue
            case _:
                continue
        if (name.startswith("_") and name != "__init__") or name in fields:
            continue
        if not hasattr(current, name):
            yield f"{path}.{name} is gone"
        elif isinstance(node, ast.ClassDef):
            yield from breaks(node, getattr(current, name), f"{path}.{name}")
        elif hasattr(node, "args") and not accepts(getattr(current, name), node.args):
            yield f"{path}.{name} no longer accepts ({ast.unparse(node.args)})"


def accepts(function: object, old: ast.arguments) -> bool:
    if not callable(function):  # a property
        return True
    now = inspect.signature(getattr(function, "__func__", function)).parameters
    positional, keywords = [a.arg for a in old.posonlyargs + old.args], {a.arg for a in old.kwonlyargs}
    added = [p for p in now.values() if p.name not in {*positional, *keywords}]
    return (
        list(now)[: len(positional)] == positional
        and keywords <= now.keys()
        and all(p.default is not p.empty or p.kind in (p.VAR_POSITIONAL, p.VAR_KEYWORD) for p in added)
    )


@pytest.mark.parametrize(("version", "pattern"), [(v, p) for v in release.COMMITS for p in MODULES[v]])
def test_released_names_and_signatures_are_kept(version, pattern) -> None:
    if pattern.endswith("api_client.py") and metadata.version("kubernetes").startswith("36."):
        pytest.skip(
            "this machine's `kubernetes` is older than any release accepted, and has another call_api"
        )
    files, found = sorted(release.source(version).glob(pattern)), []
    assert files
    for file in files:
        name = ".".join(file.relative_to(release.source(version)).with_suffix("").parts).removesuffix(
            ".__init__"
        )
        found += breaks(ast.parse(file.read_bytes()), importlib.import_module(name), name)
    assert not found, "\n".join(found)


@pytest.mark.parametrize("old", ["def gone(): ...", "def unpack(place): ...", "def unpack(): ..."])
def test_a_removed_name_or_changed_parameter_is_noticed(old: str) -> None:
    assert len(list(breaks(ast.parse(old), release, "release"))) == 1


@pytest.mark.parametrize(("old", "new"), (moved.MOVED | edge.moved.MOVED).items())
def test_a_moved_module_has_its_released_name_too(old: str, new: str) -> None:
    package, _, name = old.rpartition(".")
    assert importlib.import_module(old) is importlib.import_module(new)
    assert getattr(importlib.import_module(package), name) is importlib.import_module(new)


@pytest.mark.parametrize(
    "folder",
    ["forge/plan", "forge/stack", "forge/embedded/process", "forge/sweep", "edge/routing", "edge/money"],
)
def test_every_module_of_a_regrouped_folder_has_its_released_name(folder: str) -> None:
    source = release.source("0.11.0")
    files = [file.relative_to(source) for file in (source / folder).rglob("*.py") if file.stem != "__main__"]
    assert files
    for file in files:
        importlib.import_module(".".join(file.with_suffix("").parts).removesuffix(".__init__"))


@pytest.mark.parametrize(
    "statement",
    [
        "from forge.plan.faults import Fault",
        "from forge.plan.faults import *; Fault",
        "from forge.plan import readiness; readiness.judge",
        "from forge.plan.restarts import RestartTrigger",
        "from forge.stack.readiness import rollout; import forge.stack.rollout as old; assert old is rollout",
        "from forge.embedded.process.network import Network",
        "from edge.routing.health import ServerHealth",
        "from forge.sweep.drill.run import Drill",
    ],
)
def test_an_old_import_works_as_a_programs_first(statement: str) -> None:
    subprocess.run([sys.executable, "-c", statement], check=True)


def test_the_version_differs_from_every_release() -> None:
    assert Version(forge.__version__) > max(map(Version, release.COMMITS))


@pytest.mark.parametrize("version", release.COMMITS)
def test_scripts_that_a_release_installed_still_find_their_function(version) -> None:
    for target in tomllib.loads((release.source(version) / "pyproject.toml").read_text())["project"][
        "scripts"
    ].values():
        module, function = target.split(":")
        assert callable(getattr(importlib.import_module(module), function))


@pytest.mark.long
@pytest.mark.parametrize(
    "name", tomllib.loads((release.ROOT / "pyproject.toml").read_text())["project"]["scripts"]
)
def test_every_command_prints_its_version(name: str) -> None:
    said = subprocess.check_output([Path(sys.executable).with_name(name), "--version"], text=True)
    assert forge.__version__ in said


@pytest.mark.slow
@pytest.mark.parametrize("module", PROGRAMS)
def test_released_modules_still_run(module: str) -> None:
    assert "usage" in subprocess.check_output([sys.executable, "-m", module, "--help"], text=True).lower()


def test_a_transient_failure_can_be_marked_and_recognized_under_the_released_name():
    error = OperationFailed("FG0302", "the engine is restarting")
    assert not error.may_pass
    error.may_pass = True
    assert error.is_transient
    assert error.may_pass
