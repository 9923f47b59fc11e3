"""Give each pytest test its lab, and save the timeline and logs of a failed test."""

import logging
import os
import re
import shlex
import shutil
import sys
import zlib
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from pathlib import Path

import pytest

from forge.api import Lab, open_lab, parse_bounds
from forge.api.bounds import invalid
from forge.app import lab as labs
from forge.app.lab import LabOptions, find
from forge.app.services import service_runs
from forge.app.systems import system_of
from forge.errors import ForgeError, Unhealthy
from forge.render.problems import error_text
from forge.testing.old_code import OldCodeGuard
from forge.testing.sharing import SharedLab
from forge.testing.summary import WarningSummary
from forge.testing.variables import is_under_test

_LAB = pytest.StashKey[Lab]()
_TIMELINE, _LOGS = "forge_timeline", "forge_logs"


def with_pytest_flags(message: str) -> str:
    """Replace `--runtime` in a message with the pytest plugin's `--forge-runtime`."""
    return re.sub(r"--runtime (?=docker|podman|embedded)", "--forge-runtime ", message)


def _located(lab: Lab) -> labs.LocatedLab:
    return find(LabOptions(lab.config, lab.state_dir, name=lab.name))


class Run:
    """The pytest plugin's state for one process: it starts labs, and gives each test sole use of one."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._shared: dict[Path, SharedLab] = {}
        self._broken: dict[Path, str] = {}
        self._warnings = WarningSummary()
        self._checked_for_edits: set[Path] = set()

    def reserve(self, test_file: Path) -> None:
        # The same error comes up again when each test opens the lab, and is reported as that test's failure.
        with suppress(ForgeError):
            self._join(self._open(test_file))

    @contextmanager
    def turn(self, node: pytest.Item | pytest.Collector) -> Iterator[Lab]:
        """Give a test or module exclusive use of its lab, and yield a new Lab object for it.

        The object is new so that its timeline has nothing from other tests.
        """
        with ExitStack() as stack:
            stack.enter_context(self._warnings.reported_for(node))
            problem = self._begin(node, stack)
            if problem:
                pytest.fail(with_pytest_flags(problem), pytrace=False)
            yield node.stash[_LAB]

    def _begin(self, node: pytest.Item | pytest.Collector, stack: ExitStack) -> str:
        """Take exclusive use of the lab for a test or module, start the lab, and return any error's text.

        The result is "" on success. If the lab fails to start, later tests get the same error without another
        attempt.
        """
        shutil.rmtree(self._folder(node), ignore_errors=True)
        try:
            lab = self._open(node.path)
            if lab.state_dir in self._broken:
                return self._broken[lab.state_dir]
            shared = self._join(lab)
            stack.enter_context(shared.turn())
        except ForgeError as error:
            return error_text(error)
        guard = self._guard_of(lab)
        try:
            shared.start(keep=self._config.option.forge_keep, guard=guard)
        except ForgeError as error:
            self._broken[lab.state_dir] = self._with_lab_flags(error_text(error), lab)
        node.stash[_LAB] = stack.enter_context(self._open(node.path))
        if lab.state_dir in self._broken:
            return self._broken[lab.state_dir]
        try:
            self._revive(lab)
            if guard and (stale := self._check_for_old_code(guard, lab)):
                self._broken[lab.state_dir] = stale
                return stale
            # The first call records the state of the services. The call after the test compares against it.
            node.stash[_LAB].assert_no_crashes()
        except ForgeError as error:
            return error_text(error)
        return ""

    def _revive(self, lab: Lab) -> None:
        """Start the services that crashed in an earlier test, so that this one is not blamed for it."""
        dead = [name for name, run in service_runs(_located(lab)).items() if run.is_dead]
        if dead and system_of(_located(lab)).traits.is_declared:
            self._say(f"starting {', '.join(dead)} again after a crash")
            lab.start(*dead)

    def _guard_of(self, lab: Lab) -> OldCodeGuard | None:
        """Return the check for old code once for each lab, unless `praxis-forge test` has made it."""
        if lab.state_dir in self._checked_for_edits or is_under_test(lab.state_dir):
            return None
        self._checked_for_edits.add(lab.state_dir)
        option = self._config.option
        return OldCodeGuard(
            _located(lab),
            ignores_edits=option.forge_ignore_edits,
            accepts_migrations=option.forge_accept_migrations,
        )

    def _check_for_old_code(self, guard: OldCodeGuard, lab: Lab) -> str:
        """Return the error's text if a lab runs code from before an edit, or else ""."""
        try:
            warning = guard.check_lab()
        except Unhealthy as error:
            return self._with_lab_flags(error_text(error), lab)
        if warning:
            logging.getLogger("forge").warning("%s", self._with_lab_flags(warning, lab))
        return ""

    def _with_lab_flags(self, text: str, lab: Lab) -> str:
        """Add flags to the commands in a message, if the lab has a name or lies in another folder."""
        located = _located(lab)
        if not lab.name and located.root == self._config.invocation_params.dir:
            return text
        return text.replace("`praxis-forge ", f"`praxis-forge {shlex.join(located.selecting_flags)} ")

    def reword_hint(self, failure: BaseException) -> None:
        if isinstance(failure, ForgeError):
            failure.__notes__ = [with_pytest_flags(note) for note in getattr(failure, "__notes__", ())]

    def crashes(self, item: pytest.Item) -> str:
        """Describe the services that crashed during a test, or return "".

        If the test uses its module's lab, the crashed services are also started again.
        """
        opened = [node.stash[_LAB] for node in item.listchain() if _LAB in node.stash]
        found = ""
        # A test may have a Lab object of its own inside its module's. Only the innermost one knows which
        # crashes the test expected, so its result counts.
        for lab in opened:
            found = ""
            try:
                lab.assert_no_crashes()
            except AssertionError as crashed:
                found = str(crashed)
        if found and _LAB not in item.stash:
            with suppress(ForgeError):
                self._revive(opened[-1])
        return found

    def _open(self, test_file: Path) -> Lab:
        option, here = self._config.option, self._config.invocation_params.dir
        nearest = (find(LabOptions(), folder) for folder in (test_file.parent, here))
        usable = (one.config for one in nearest if one.is_attached or one.config.exists())
        config = option.forge_config or os.environ.get("FORGE_CONFIG") or next(usable, "")
        if not config:
            raise invalid(
                f"there is no forge.yaml in or above {test_file.parent}",
                "pass --forge-config, or run `praxis-forge attach`",
            )
        if not all("=" in setting for setting in option.forge_set):
            raise invalid("--forge-set has no `=`", "write INPUT=VALUE")
        worker = getattr(self._config, "workerinput", {}).get("workerid", "main")
        name = (option.forge_name or os.environ.get("FORGE_NAME", "")).replace("{worker}", worker)
        inputs = dict(setting.split("=", 1) for setting in option.forge_set)
        lab = open_lab(here / config, name=name, runtime=option.forge_runtime, inputs=inputs)
        try:
            lab.bounds = parse_bounds(option.forge_bound)
        except ValueError as error:
            raise invalid("--forge-bound is malformed", str(error)) from None
        return lab

    def _join(self, lab: Lab) -> SharedLab:
        if lab.state_dir not in self._shared:
            self._shared[lab.state_dir] = SharedLab.join(lab, self._say)
        return self._shared[lab.state_dir]

    def _folder(self, node: pytest.Item | pytest.Collector) -> Path:
        """Return the folder for a node's failure report: its name and a checksum of its id.

        The checksum keeps apart names that differ only in characters that are replaced or cut.
        """
        name = re.sub(r"[^\w.]+", "-", node.name, flags=re.ASCII).strip("-")[:100]
        parent = self._config.invocation_params.dir / str(self._config.option.forge_report)
        return parent / f"{name}-{zlib.crc32(node.nodeid.encode()):08x}"

    def report_failure(
        self, item: pytest.Item, call: pytest.CallInfo[None], report: pytest.TestReport
    ) -> None:
        """Save a failed test's timeline and logs, and link them from pytest's report and from JUnit XML.

        This happens before the fixtures clean up, and at most once for each test.
        """
        lab = next((node.stash[_LAB] for node in reversed(item.listchain()) if _LAB in node.stash), None)
        if lab is None or _TIMELINE in dict(item.user_properties):
            return
        folder = self._folder(item)
        shutil.rmtree(folder, ignore_errors=True)
        try:
            page = lab.save_report(
                folder, title=item.name, failure=call.excinfo.exconly() if call.excinfo else ""
            )
        except (ForgeError, OSError) as error:
            text = f"cannot save the timeline and logs: {error}"
        else:
            links = [(_TIMELINE, str(page)), (_LOGS, str(folder / "logs"))]
            item.user_properties += links
            report.user_properties += links
            item.add_report_section("call", "stdout", f"[[ATTACHMENT|{page}]]\n")
            text = f"timeline: {page}\nlogs: {folder / 'logs'}"
        if add_section := getattr(report.longrepr, "addsection", None):
            add_section("lab", text)

    def finish(self) -> bool:
        """Stop using every lab, and return False if a cleanup failed.

        A lab that tests started is removed, unless another test process still uses it or `--forge-keep` was
        given.
        """
        is_clean = True
        while self._shared:
            try:
                self._shared.popitem()[1].leave()
            except ForgeError as error:
                self._say(f"cannot clean up after the tests\n{error_text(error)}")
                is_clean = False
        return is_clean

    def _say(self, text: str) -> None:
        capture = self._config.pluginmanager.get_plugin("capturemanager")
        with capture.global_and_fixture_disabled() if capture else nullcontext(), suppress(OSError):
            sys.stderr.write(f"\npraxis-forge: {text}\n")
            sys.stderr.flush()
