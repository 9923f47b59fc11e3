"""The plugin behind `tests.run`: it records whether a run's failures may be run again, and selects their modules."""

import json
import re
from pathlib import Path

import pytest

from tests.plugins.marked_modules import NOT_QUICK


def pytest_addoption(parser):
    parser.addoption("--record-retryable", type=Path, help="list the failures here if all may run again")
    parser.addoption("--only-module", action="append", help="deselect the tests of other modules")


def pytest_collection_modifyitems(config, items):
    if modules := config.getoption("only_module"):
        items[:] = [item for item in items if item.nodeid.partition("::")[0] in modules]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    report = yield
    # A report's attributes reach the controller from xdist's workers. A crashed worker sets none.
    report.retryable = (
        report.failed and call.when != "teardown" and not _is_quick(item) and not _is_property(item, report)
    )
    return report


def _is_quick(item) -> bool:
    return not any(mark.name in NOT_QUICK for mark in item.iter_markers())


def _is_property(item, report) -> bool:
    """Recognise `@given`, a state machine or a property run inside a test, and a test with a `seed`."""
    return (
        hasattr(getattr(item, "obj", None), "is_hypothesis_test")
        or re.search("Failing test case|Falsifying example", report.longreprtext) is not None
        or "seed" in getattr(item, "fixturenames", ())
    )


def pytest_terminal_summary(terminalreporter, config):
    if hasattr(config, "workerinput"):  # an xdist worker knows only its own failures
        return
    reports = terminalreporter.getreports("failed") + terminalreporter.getreports("error")
    record, stopped_early = config.getoption("record_retryable"), config.getoption("maxfail")
    if record and not stopped_early and all(getattr(report, "retryable", False) for report in reports):
        record.write_text(json.dumps(sorted({report.nodeid for report in reports})), "utf-8")
