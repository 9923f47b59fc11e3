"""A project's own `e2e` folder imports its own modules, in an environment that has ours."""

import subprocess
import sys

import pytest

TEST = """from e2e import helpers
from e2e.steps import login

def test_mine():
    assert (helpers.OWNER, login.OWNER) == ("me", "me")
"""


@pytest.fixture
def project(tmp_path):
    (tmp_path / "e2e/steps").mkdir(parents=True)
    for name in ("helpers.py", "steps/login.py"):
        (tmp_path / "e2e" / name).write_text("OWNER = 'me'\n")
    (tmp_path / "e2e/test_mine.py").write_text(TEST)
    return tmp_path


def python(folder, *arguments):
    done = subprocess.run(
        [sys.executable, *arguments], cwd=folder, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("is_package", [False, True])
def test_a_users_tests_import_their_own_modules(project, is_package):
    if is_package:
        (project / "e2e/__init__.py").touch()
    assert "1 passed" in python(project, "-m", "pytest", "-p", "no:hypothesispytest", "e2e")


@pytest.mark.slow
@pytest.mark.parametrize("module", ["e2e", "e2e.main"])
def test_the_verifier_still_runs_beside_that_folder(project, module):
    assert "grid-e2e" in python(project, "-m", module, "--version")
