"""The test runner never turns a real failure green, and no skip goes unseen."""

import os
import subprocess
import sys

import pytest

from tests.kit.release import ROOT

HEAD = """
from pathlib import Path

import pytest

pytestmark = pytest.mark.long


def failed_before():
    mark = Path("failed")
    try:
        return mark.exists()
    finally:
        mark.touch()
"""
ONCE = "def test_it(): assert failed_before()"
GIVEN = "from hypothesis import given, strategies"
CONFTEST = "def pytest_addoption(parser): parser.addoption('--harsh', action='store_true')"


def run(folder, tests, *arguments, **env):
    (folder / "pytest.ini").write_text("[pytest]\nmarkers = long")
    (folder / "conftest.py").write_text(CONFTEST)
    (folder / "test_toy.py").write_text(f"{HEAD}\n{tests}\n")
    (folder / "test_other.py").write_text("def test_other(): open('other', 'a').write('x')")
    inherited = {k: v for k, v in os.environ.items() if not k.startswith(("PRAXIS_TEST", "PYTEST"))}
    # In the shared folder, each run would delete what earlier test runs have left.
    inherited["PYTEST_DEBUG_TEMPROOT"] = str(folder)
    done = subprocess.run(
        [sys.executable, "-m", "tests.run", "-p", "tests.plugins.skips", "-rfE", *arguments],
        cwd=folder,
        env=inherited | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", **env},
        capture_output=True,
        text=True,
        check=False,
    )
    return done.returncode, done.stdout + done.stderr


@pytest.mark.long
@pytest.mark.parametrize("arguments", [(), ("-p", "xdist", "-n", "1")], ids=["serial", "xdist"])
def test_a_test_that_fails_once_is_named_and_only_its_module_runs_again(tmp_path, arguments):
    code, output = run(tmp_path, ONCE, *arguments)
    assert (code, (tmp_path / "other").read_text()) == (0, "x")
    assert output.endswith("UNSTEADY, failed and then passed:\n  test_toy.py::test_it\n")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("tests", "arguments"),
    [
        pytest.param("def test_it(request): assert not request.config.option.harsh", ["--harsh"], id="it depends on an argument", marks=pytest.mark.long),
        pytest.param("left = []\ndef test_a(): left.append(1)\ndef test_b(): assert not left", [], id="an earlier test causes it"),
        pytest.param("@pytest.fixture(scope='module')\ndef lab():\n yield\n assert failed_before()\ndef test_it(lab): ...", [], id="a teardown"),
        pytest.param(f"{GIVEN}\nFIXED = failed_before()\n@given(strategies.none())\ndef test_it(x): assert FIXED", [], id="a property"),
        pytest.param(f"{GIVEN}\ndef test_it():\n fixed = failed_before()\n @given(strategies.none())\n def law(x): assert fixed\n law()", [], id="an inner property", marks=pytest.mark.long),
        pytest.param("@pytest.mark.parametrize('seed', [1])\ndef test_it(seed): assert failed_before()", [], id="a seeded property", marks=pytest.mark.long),
        pytest.param("FIXED = failed_before()\n@pytest.mark.parametrize('n', range(6))\ndef test_it(n): assert FIXED", [], id="many failures"),
        pytest.param(f"del pytestmark\n{ONCE}", [], id="a quick test"),
        pytest.param(f"{ONCE}\ndef test_later(): ...", ["-x"], id="the run stopped early"),
    ],
)  # fmt: skip
def test_failures_that_stay_red(tmp_path, tests, arguments):
    code, output = run(tmp_path, tests, *arguments)
    assert code == pytest.ExitCode.TESTS_FAILED, output


@pytest.mark.slow
def test_a_worker_with_only_an_unsteady_test_does_not_excuse_another_workers_failure(tmp_path):
    (tmp_path / "test_seeded.py").write_text(
        f"{HEAD}\n@pytest.mark.parametrize('seed', [1])\ndef test_it(seed): assert False"
    )
    code, output = run(tmp_path, ONCE, "-pxdist", "-n2", "--dist=loadfile", "test_seeded.py", "test_toy.py")
    assert code == pytest.ExitCode.TESTS_FAILED, output


SKIPS = """
@pytest.mark.needs("sh", "no-such-program")
@pytest.mark.parametrize("n", [1, 2])
def test_program(n): ...

@pytest.mark.corpus
def test_corpus(): ...

@pytest.mark.skipif(True, reason="later")
def test_unexplained(): ...

@pytest.mark.xfail
def test_known(): assert False
"""


def test_the_run_ends_with_the_skips_and_their_remedies(tmp_path):
    code, output = run(tmp_path, SKIPS)
    assert code == 0
    assert [line for line in output.splitlines() if line.strip()][-4:-1] == [
        "    2  no-such-program is not on PATH: install the package no-such-program",
        "    1  this machine has no test corpus: set PRAXIS_TEST_CORPUS; see docs/testing.md",
        "    1  later",
    ]


@pytest.mark.slow
def test_ci_allows_only_the_skips_that_the_machine_forces(tmp_path):
    code, output = run(tmp_path, SKIPS, PRAXIS_TEST_SKIPS="fail")
    assert code == pytest.ExitCode.TESTS_FAILED
    assert "1 skipped, 1 xfailed, 3 errors" in output


def test_a_misspelt_corpus_is_refused(tmp_path):
    code, output = run(tmp_path, SKIPS, PRAXIS_TEST_CORPUS="nowhere")
    assert (code, "correct or unset it" in output) == (pytest.ExitCode.USAGE_ERROR, True)


@pytest.mark.long
@pytest.mark.parametrize(
    ("corpus", "message"),
    [("", "set PRAXIS_TEST_CORPUS"), ("typo", "typo/data/kubernetes-oracle has no recordings")],
)
def test_replaying_no_recordings_fails(corpus, message):
    env = os.environ | {"PRAXIS_TEST_CORPUS": corpus}
    argv = [sys.executable, "-m", "tests.forge.embedded.oracle"]
    done = subprocess.run(argv, cwd=ROOT, env=env, capture_output=True, text=True, check=False)
    assert (done.returncode, message in done.stdout) == (1, True)


MARKED = ("-p", "tests.plugins.marked_modules", "-o", "markers=kind")


@pytest.mark.slow
def test_a_stage_imports_only_modules_with_its_marker(tmp_path):
    (tmp_path / "test_broken.py").write_text("raise ImportError")
    code, said = run(tmp_path, "@pytest.mark.kind\ndef test_it(): pass", *MARKED, "--modules-marked=kind")
    assert (code, "1 passed" in said) == (0, True)


@pytest.mark.slow
def test_the_quick_stage_imports_no_module_that_is_marked_as_a_whole(tmp_path):
    (tmp_path / "test_broken.py").write_text("raise ImportError\npytestmark = [pytest.mark.kind]")
    code, said = run(tmp_path, "@pytest.mark.kind\ndef test_it(): pass", *MARKED, "--quick-modules")
    assert (code, "2 passed" in said) == (0, True)


@pytest.mark.long
def test_a_marked_test_can_be_named(tmp_path):
    assert run(tmp_path, "@pytest.mark.kind\ndef test_it(): pass", *MARKED, "test_toy.py::test_it")[0] == 0


@pytest.mark.slow
def test_a_marker_that_its_stage_would_miss_fails_collection(tmp_path):
    code, said = run(tmp_path, "@getattr(pytest.mark, 'kind')\ndef test_it(): pass", *MARKED)
    assert (code, "write `pytest.mark.kind` in this module" in said) == (2, True)


@pytest.mark.long
def test_a_module_stays_on_one_worker_whatever_its_parameters_say(tmp_path):
    tests = """
@pytest.fixture(scope="module")
def lab():
    open("lab", "x").close()

@pytest.mark.parametrize("host", ["localhost", "::1", "fd00::1"])
def test_it(lab, host): ...
"""
    code, output = run(tmp_path, tests, "-pxdist", "-ptests.plugins.spread", "-n2", "--dist=loadgroup")
    assert code == 0, output


@pytest.mark.slow
def test_a_release_gets_no_second_run(tmp_path):
    assert run(tmp_path, ONCE, PRAXIS_TEST_RETRY="0")[0] == 1
