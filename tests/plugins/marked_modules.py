"""A plugin that spares a stage from importing the modules that hold none of its tests.

`--modules-marked=kind,docker` collects only modules whose text says `mark.kind` or `mark.docker`.
`--quick-modules` leaves out the modules whose `pytestmark` gives them wholly to such a stage. So some stage
collects each module, and checks that it names every marker that its tests have.

A run that names neither a path nor a marker selects the quick tests.
"""

import re
from functools import cache
from pathlib import Path

import pytest

_MARKERS = ("docker", "kind", "apiserver", "llama", "slow")
NOT_QUICK = ("long", *_MARKERS)
_WHOLE_MODULE = re.compile(rf"(?m)^pytestmark = [^#\n]*\bmark\.({'|'.join(_MARKERS)})\b")


def pytest_addoption(parser):
    parser.addoption("--modules-marked", help=f"import only modules that name one of {','.join(_MARKERS)}")
    parser.addoption(
        "--quick-modules", action="store_true", help="import no module that is marked so as a whole"
    )


@pytest.hookimpl(wrapper=True)
def pytest_cmdline_main(config):
    """Select before xdist counts its workers and hands them the options."""
    names_no_path = config.args_source is pytest.Config.ArgsSource.TESTPATHS
    if names_no_path and not config.option.markexpr and not _wanted(config):
        config.option.markexpr = f"not ({' or '.join(NOT_QUICK)})"
        config.option.quick_modules = True
    return (yield)


def pytest_configure(config):
    if unknown := _wanted(config) - set(_MARKERS):
        raise pytest.UsageError(f"--modules-marked: {', '.join(sorted(unknown))} is not one of {_MARKERS}")


def pytest_ignore_collect(collection_path, config):
    if not collection_path.match("test_*.py"):
        return None
    wanted = _wanted(config)
    if wanted and not wanted & _named(collection_path):
        return True
    if config.getoption("quick_modules") and _WHOLE_MODULE.search(collection_path.read_text("utf-8")):
        return True
    return None


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector):
    report = yield
    if isinstance(collector, pytest.Session):  # it repeats the tests named on the command line
        return report
    tests = (each for each in report.result or () if isinstance(each, pytest.Item))
    used = {mark.name for test in tests for mark in test.iter_markers() if mark.name in _MARKERS}
    if used and (hidden := used - _named(collector.path)):
        report.outcome = "failed"
        report.longrepr = (
            f"write `pytest.mark.{min(hidden)}` in this module, or its stage will not collect it"
        )
    return report


def _wanted(config) -> set[str]:
    return set(filter(None, (config.getoption("modules_marked") or "").split(",")))


@cache
def _named(module: Path) -> set[str]:
    return set(re.findall(r"\bmark\.(\w+)", module.read_text("utf-8")))
