"""The last release's public functions, classes and `python -m` entry points still work as they were called."""

from __future__ import annotations

import ast
import importlib
import inspect
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kit import release

MODULES = (
    *("forge/errors.py", "forge/spec/load.py", "forge/spec/model.py"),
    *("forge/plan/diff.py", "forge/plan/order.py", "forge/plan/values.py"),
    *("grid/contract/*.py", "grid/crdt/*.py", "grid/scoring/gates.py"),
    *("grid/mesh/udp.py", "grid/seal/aead.py", "grid/swim/node.py", "grid/swim/tuning.py"),
    *("grid/reconcile/meshing.py", "grid/reconcile/gossip.py", "grid/reconcile/remembered.py"),
    *("grid/reconcile/marking.py", "grid/reconcile/swim_keys.py", "grid/reconcile/own_place.py"),
    *("edge/chain.py", "edge/routing/select.py", "edge/wire/chunks.py", "edge/wire/framing.py"),
    *("edge/wire/messages.py", "edge/wire/repeats.py"),
)
PROGRAMS = (
    *("forge", "forge.embedded", "forge.embedded.process", "grid.reconcile.main", "grid.sync.main"),
    *("edge", "edge.main", "edge.simulator", "edge.simulator.main", "e2e.main"),
)


@pytest.fixture(scope="module")
def released(tmp_path_factory) -> Path:
    return release.unpack(tmp_path_factory.mktemp("release"))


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


@pytest.mark.parametrize("pattern", MODULES)
def test_released_names_and_signatures_are_kept(released: Path, pattern: str) -> None:
    files, found = sorted(released.glob(pattern)), []
    assert files
    for file in files:
        name = ".".join(file.relative_to(released).with_suffix("").parts).removesuffix(".__init__")
        found += breaks(ast.parse(file.read_bytes()), importlib.import_module(name), name)
    assert not found, "\n".join(found)


@pytest.mark.parametrize("old", ["def gone(): ...", "def unpack(place): ...", "def unpack(): ..."])
def test_a_removed_name_or_changed_parameter_is_noticed(old: str) -> None:
    assert len(list(breaks(ast.parse(old), release, "release"))) == 1


def test_scripts_that_the_release_installed_still_find_their_function(released: Path) -> None:
    for target in tomllib.loads((released / "pyproject.toml").read_text())["project"]["scripts"].values():
        module, function = target.split(":")
        assert callable(getattr(importlib.import_module(module), function))


@pytest.mark.slow
@pytest.mark.parametrize("module", PROGRAMS)
def test_released_modules_still_run(module: str) -> None:
    assert "usage" in subprocess.check_output([sys.executable, "-m", module, "--help"], text=True).lower()
