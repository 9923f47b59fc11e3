"""The pytest plugin.

Every pytest run imports this module, and a project may have a test package of its own called `forge`. So
nothing of that name is imported until a test asks for a lab. That run may also be of an old pytest, so
this module uses only what pytest 6.2 and pluggy 1.0 have.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from pluggy import Result

    from forge.api import Lab
    from forge.testing.run import Run

_RUNS: dict[pytest.Config, Run] = {}


def pytest_addhooks(pluginmanager: pytest.PytestPluginManager) -> None:
    """pytest recompiles every package of a plugin's distribution to rewrite asserts, which takes seconds."""
    marked: set[str] = getattr(getattr(pluginmanager, "rewrite_hook", None), "_must_rewrite", set())
    marked -= {"forge", "grid", "edge", "e2e"}
    marked -= {"praxis_frozen", "praxis_shared_names", "praxis_startup", "praxis_version"}


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("praxis-forge", "labs for the `lab` fixture").addoption
    add("--forge-config", metavar="PATH", help="Lab file. Default: the forge.yaml nearest to each test.")
    add("--forge-name", metavar="NAME", help="Use a separate copy of the lab. {worker} is the xdist worker.")
    add("--forge-runtime", metavar="RUNTIME", help="Override spec.runtime.provider.")
    add("--forge-set", metavar="INPUT=VALUE", action="append", default=[], help="Set one of spec.inputs.")
    add("--forge-keep", action="store_true", help="Leave a lab that the run started running.")
    add(
        "--forge-ignore-edits",
        "--ignore-edits",
        action="store_true",
        help="Test even if the lab runs code or migrations from before an edit.",
    )
    add(
        "--forge-accept-migrations",
        "--accept-migrations",
        action="store_true",
        help="Record that the databases match the migrations, as after a reset.",
    )
    add(
        "--forge-bound",
        metavar="NAME=DURATION",
        action="append",
        default=[],
        help="Replace the time limit of the `wait_until` of that name.",
    )
    add(
        "--forge-report",
        metavar="DIR",
        default="forge-report",
        help="Directory for the timelines and logs of failed tests. Default: forge-report.",
    )


def _explain_clash(error: BaseException) -> None:
    from praxis_shared_names import explain_clash

    explain_clash(error)


def _run(config: pytest.Config) -> Run:
    try:
        from forge.testing.run import Run
    except (ImportError, AttributeError) as error:
        _explain_clash(error)
        raise

    if config not in _RUNS:
        _RUNS[config] = Run(config)
    return _RUNS[config]


@pytest.fixture(scope="session")
def _forge_run(pytestconfig: pytest.Config) -> Run:
    """Also marks the tests that use this plugin's fixtures, and not others of the same name."""
    return _run(pytestconfig)


@pytest.fixture
def lab(request: pytest.FixtureRequest, _forge_run: Run) -> Iterator[Lab]:
    """The running lab of the nearest forge.yaml. No other test uses it meanwhile, and faults are restored.

    A service that exits without a fault fails the test, and is started again for the next one.
    """
    with _forge_run.turn(request.node) as running:
        yield running


@pytest.fixture(scope="module")
def module_lab(request: pytest.FixtureRequest, _forge_run: Run) -> Iterator[Lab]:
    """Like `lab`, for fixtures of module or class scope. Its faults last until the module ends."""
    with _forge_run.turn(request.node) as running:
        yield running


@pytest.hookimpl(tryfirst=True)
def pytest_collection_finish(session: pytest.Session) -> None:
    """Join before any xdist worker runs a test, so that the first to finish does not remove the lab."""
    if hasattr(session.config, "workerinput"):
        for path in {
            item.path for item in session.items if "_forge_run" in getattr(item, "fixturenames", ())
        }:
            _run(session.config).reserve(path)


@pytest.hookimpl(trylast=True)  # reached only if the test has passed
def pytest_runtest_call(item: pytest.Item) -> None:
    __tracebackhide__ = True
    run = _RUNS.get(item.config)
    crashes = run.crashes(item) if run is not None else ""
    if crashes:
        pytest.fail(crashes, pytrace=False)


@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, Result[pytest.TestReport], None]:
    run = _RUNS.get(item.config)
    if run is None:
        yield
        return
    failure = call.excinfo.value if call.excinfo is not None else None
    if isinstance(failure, ImportError):  # Forge imports some modules only when they are used
        _explain_clash(failure)
    if call.when == "call" and isinstance(failure, Exception | pytest.fail.Exception):
        run.reword_hint(failure)
        with suppress(Exception):  # the test's own failure matters more
            crashes = run.crashes(item)
            if crashes:
                failure.add_note(crashes)
    outcome = yield
    report = outcome.get_result()
    if report.failed:
        run.report_failure(item, call, report)


@pytest.hookimpl(trylast=True)  # after Ctrl-C, pytest's own hook tears the fixtures down
def pytest_sessionfinish(session: pytest.Session) -> None:
    run = _RUNS.pop(session.config, None)
    if run is not None and not run.finish():
        session.exitstatus = session.exitstatus or pytest.ExitCode.TESTS_FAILED
