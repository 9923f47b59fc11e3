"""Every test belongs to a suite of the Makefile, whatever its markers and its file."""

import itertools
import re
import shlex
import subprocess
import sys
import tomllib

import pytest

from tests import long as long_parts
from tests.kit.guides import ROOT
from tests.long import PARTS, Part, selection
from tests.plugins import spread

pytestmark = pytest.mark.needs("make")

IN_CI = ("test", "test-slow", "test-real", "test-grid-kind")


def pytest_runs(*targets):
    """Return the arguments of each pytest that these targets start."""
    argv = ["make", "--dry-run", "ARGS=", *targets]
    recipes = subprocess.check_output(argv, cwd=ROOT, text=True)
    return [shlex.split(arguments) for arguments in re.findall(r"-m (?:tests\.run|pytest) (.*)", recipes)]


def paths_of(run):
    return tuple(argument for argument in run if argument.startswith("tests"))


def values_of(flag, run):
    return tuple(argument.partition("=")[2] for argument in run if argument.startswith(f"{flag}="))


def selects(run, path, has_marker):
    if not path.startswith(paths_of(run) or "tests") or path.startswith(values_of("--ignore", run)):
        return False
    for markers in values_of("--modules-marked", run):
        if not any(has_marker[name] for name in markers.split(",")):
            return False
    return eval(run[run.index("-m") + 1], {}, has_marker)  # a marker expression is also Python


def test_every_test_belongs_to_a_suite():
    options = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["pytest"]["ini_options"]
    markers = [line.partition(":")[0] for line in options["markers"]]
    markers.append("hypothesis")
    in_ci = pytest_runs(*IN_CI)
    long = [selection(part) for part in PARTS.values()]
    paths = {"tests/test_any.py"}
    for run in (*in_ci, *long):
        paths.update(paths_of(run), values_of("--ignore", run))
    for path, *values in itertools.product(paths, *[(False, True)] * len(markers)):
        has_marker = dict(zip(markers, values, strict=True))
        runs = long if has_marker["long"] else in_ci
        assert any(selects(run, path, has_marker) for run in runs), (path, has_marker)


def listed_paths():
    """Return the paths that are listed for compiling, for mutants, for long parts and for the order of tests."""
    build = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["hatch"]["build"]
    compiled = build["targets"]["wheel"]["hooks"]["custom"]
    paths = list(compiled["modules"])
    for modules in tomllib.loads((ROOT / "tests/mutants/decisions.toml").read_text()).values():
        paths += [*modules, *itertools.chain(*modules.values())]
    for part in PARTS.values():
        paths += part.paths.split()
    return paths + [f"{start}*" for start in itertools.chain(spread.SLOWEST_FIRST, *spread.ON_ONE_WORKER)]


def test_every_listed_path_matches_something():
    assert [path for path in listed_paths() if not any(ROOT.glob(path))] == []


def test_a_file_of_tests_that_pytest_would_not_collect_is_named_by_a_suite():
    named = {path for run in pytest_runs("test-readme") for path in paths_of(run)}
    named.update(
        re.findall(r"tests/\S+\.py", (ROOT / "tests/real/test_stock_kernel_kind.py").read_text())
    )  # guests
    uncollected = set()
    for file in (ROOT / "tests").rglob("*.py"):
        if not file.match("test_*.py") and re.search(r"(?m)^(async )?def test_", file.read_text("utf-8")):
            uncollected.add(str(file.relative_to(ROOT)))
    assert uncollected - named == set()


@pytest.mark.slow
@pytest.mark.parametrize(("arguments", "passed"), [([], 1), (["toys"], 3), (["-m", "slow or long"], 2)])
def test_a_bare_pytest_selects_the_quick_tests(tmp_path, arguments, passed):
    (tmp_path / "pytest.ini").write_text("[pytest]\ntestpaths = toys\n")
    (tmp_path / "toys").mkdir()
    tests = [f"@pytest.mark.{name}\ndef test_{name}(): pass\n" for name in ("other", "slow", "long")]
    (tmp_path / "toys/test_toy.py").write_text("import pytest\n" + "".join(tests))
    argv = [sys.executable, "-m", "pytest", "-p", "tests.plugins.marked_modules", *arguments]
    env = {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    assert f" {passed} passed" in subprocess.check_output(argv, cwd=tmp_path, env=env, text=True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "second", "code"), [(True, True, 0), (False, True, 1), (True, False, 1)], ids=str
)
def test_a_long_part_runs_both_of_its_selections_and_fails_with_either(
    tmp_path, monkeypatch, first, second, code
):
    (tmp_path / "pytest.ini").write_text("[pytest]\nmarkers =\n  first\n  second\n")
    toys = ["import pathlib, pytest"]
    for name, passes in (("first", first), ("second", second)):
        toys.append(
            f"@pytest.mark.{name}\ndef test_{name}(): pathlib.Path('{name}').touch(); assert {passes}"
        )
    (tmp_path / "test_toy.py").write_text("\n".join(toys))
    (tmp_path / "conftest.py").write_text(
        "import hypothesis\nhypothesis.settings.register_profile('random')\n"
    )
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("PRAXIS_TEST_RETRY", "0")
    assert long_parts.run(Part("first", ".", also=Part("second", ".")), []) == code
    assert (tmp_path / "first").exists()
    assert (tmp_path / "second").exists()
