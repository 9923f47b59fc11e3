"""A plugin that shows every skip with its remedy, and refuses avoidable ones under PRAXIS_TEST_SKIPS=fail.

A skip is unavoidable if its reason starts with "this machine". Tests name the programs that they run with
`@pytest.mark.needs("kubectl")` or `require("kubectl")`, and the outside corpus with `@pytest.mark.corpus`.
"""

import os
import shutil
from collections import Counter
from pathlib import Path

import pytest

CORPUS_VARIABLE = "PRAXIS_TEST_CORPUS"
CORPUS = Path(os.environ.get(CORPUS_VARIABLE) or "/nonexistent").absolute()
NO_CORPUS = f"this machine has no test corpus: set {CORPUS_VARIABLE}; see docs/testing.md"
_DEBIAN_PACKAGES = {
    "ab": "apache2-utils",
    "dot": "graphviz",
    "ip": "iproute2",
    "kubectl": "kubernetes-client",
    "node": "nodejs",
    "promtool": "prometheus",
    "pytest-3": "python3-pytest",
    "ss": "iproute2",
    "systemctl": "systemd",
    "tc": "iproute2",
}


def not_installed(program: str) -> str:
    """Return the reason for skipping a test that runs *program*."""
    return f"{program} is not on PATH: install the package {_DEBIAN_PACKAGES.get(program, program)}"


def require(*programs: str) -> None:
    """Skip the running test unless all *programs* are on PATH."""
    for program in programs:
        if shutil.which(program) is None:
            pytest.skip(not_installed(program))


def pytest_configure(config):
    config.addinivalue_line("markers", "needs(*programs): skipped unless they are on PATH")
    config.addinivalue_line("markers", f"corpus: reads the files in {CORPUS_VARIABLE}; skipped without them")
    if os.environ.get(CORPUS_VARIABLE) and not (CORPUS / "data").is_dir():
        raise pytest.UsageError(f"{CORPUS_VARIABLE}: {CORPUS} has no folder `data`; correct or unset it")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    if item.get_closest_marker("corpus") and not CORPUS.is_dir():
        pytest.skip(NO_CORPUS)
    for mark in item.iter_markers("needs"):
        require(*mark.args)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport():
    return _refuse_avoidable((yield))


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report():
    return _refuse_avoidable((yield))


def _refuse_avoidable(report):
    is_skip = report.skipped and not hasattr(report, "wasxfail")
    if is_skip and os.environ.get("PRAXIS_TEST_SKIPS") == "fail":
        reason = _reason(report)
        if not reason.startswith("this machine"):
            report.outcome, report.longrepr = "failed", f"{reason} (PRAXIS_TEST_SKIPS=fail)"
    return report


def _reason(report) -> str:
    return report.longrepr[2].removeprefix("Skipped: ")


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_terminal_summary(terminalreporter):
    yield
    if reasons := Counter(map(_reason, terminalreporter.getreports("skipped"))):
        terminalreporter.section("skipped", yellow=True)
        for reason, count in reasons.most_common():
            terminalreporter.line(f"{count:5}  {reason}")
