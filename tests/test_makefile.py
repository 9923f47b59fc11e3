"""`make` names a missing prerequisite and recovers from a broken set-up. Offline, it stops at the install."""

import os
import shutil
import subprocess
import sys
import venv

import pytest

from tests.kit.guides import ROOT

pytestmark = pytest.mark.needs("make")


@pytest.fixture
def make(tmp_path):
    shutil.copytree(ROOT / "requirements", tmp_path / "requirements")
    for name in ("Makefile", "pyproject.toml"):
        shutil.copy(ROOT / name, tmp_path)

    def run(*arguments, **variables):
        env = {"PATH": os.environ["PATH"], "PIP_NO_INDEX": "1", "PIP_CONFIG_FILE": os.devnull, **variables}
        argv = ["make", f"PYTHON={sys.executable}", *arguments, ".venv/.ready"]
        return subprocess.run(argv, cwd=tmp_path, env=env, capture_output=True, text=True, check=False)

    return run


def test_a_missing_python_is_named(make):
    assert "Python 3.14 or newer is needed" in make("PYTHON=no-such-python").stderr


def test_a_missing_venv_package_is_named_and_leaves_nothing(make, tmp_path):
    (tmp_path / "ensurepip.py").write_text("raise ModuleNotFoundError")
    assert "apt install python3-venv" in make(PYTHONPATH=str(tmp_path)).stderr
    assert not (tmp_path / ".venv").exists()


@pytest.mark.long
@pytest.mark.parametrize("lost", ["pip", "python"])
def test_a_broken_virtualenv_is_made_again_and_a_failed_install_is_repeated_whole(make, tmp_path, lost):
    venv.create(tmp_path / ".venv", symlinks=True)
    python = tmp_path / ".venv/bin/python"
    if lost == "python":
        python.unlink()
        python.symlink_to(tmp_path / "uninstalled")
        (tmp_path / ".venv/.ready").touch()
    assert "--force-reinstall" not in make("--dry-run").stdout
    make()
    subprocess.run([python, "-m", "pip", "--version"], check=True)
    assert "--force-reinstall" in make("--dry-run").stdout
