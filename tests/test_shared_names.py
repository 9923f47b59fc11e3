"""A project's own `forge`, `grid`, `edge` or `e2e` folder keeps importing in an environment that has ours."""

import os
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from praxis_shared_names import COMMANDS, PACKAGES
from tests.kit.guides import ROOT

MODULES = (
    *(f"{package}.helpers" for package in PACKAGES),
    *("forge.app.server", "grid.telemetry", "edge.main", "edge.config", "e2e.steps.login"),
)


@pytest.fixture
def project(tmp_path):
    for module in MODULES:
        file = tmp_path.joinpath(*module.split(".")).with_suffix(".py")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text("print('mine')\n")
    return tmp_path


def python(folder, *arguments, **env):
    return subprocess.check_output([sys.executable, *arguments], cwd=folder, text=True, env=os.environ | env)


def test_the_projects_modules_win_and_ours_fill_the_gaps(project):
    program = f"import {', '.join(MODULES)}; from forge.errors import ForgeError"
    assert python(project, "-c", program).split() == ["mine"] * len(MODULES)


def test_the_projects_own_program_runs(project):
    assert python(project, "-m", "edge.main") == "mine\n"


@pytest.mark.long
@pytest.mark.parametrize(
    "program", [["-m", "edge"], ["-m", "e2e.main"], [Path(sys.executable).with_name("praxis-edge")]]
)
def test_our_programs_run_from_the_projects_root(project, program):
    output = python(project, *program, "--help", PYTHONPATH=".")
    assert "usage" in output.lower()
    assert "mine" not in output.split()


def test_every_command_is_known_as_ours():
    scripts = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"]
    assert sorted(COMMANDS) == sorted(scripts)


@pytest.mark.slow
@pytest.mark.needs("pytest-3")
def test_the_plugin_leaves_a_run_of_the_distributions_pytest_alone(tmp_path):
    (tmp_path / "test_mine.py").write_text("def test_passes(): pass\ndef test_fails(): assert 1 == 2\n")
    argv = ["pytest-3", "-p", "pytest_praxis_forge"]
    env = os.environ | {"PYTHONPATH": str(ROOT)}
    done = subprocess.run(argv, cwd=tmp_path, env=env, capture_output=True, text=True, check=False)
    assert "1 failed, 1 passed" in done.stdout, done.stderr


@pytest.mark.slow
def test_the_lab_fixture_names_a_module_that_hides_forges_own(tmp_path):
    (tmp_path / "forge").mkdir()
    (tmp_path / "forge/errors.py").touch()
    (tmp_path / "test_mine.py").write_text("def test_it(lab): pass\n")
    with pytest.raises(subprocess.CalledProcessError) as failed:
        python(tmp_path, "-m", "pytest", "-p", "pytest_praxis_forge", PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
    assert f"{tmp_path}/forge/errors.py hides Forge's own `forge.errors`" in failed.value.output
