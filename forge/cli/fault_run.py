"""What `fault sweep` and `fault drill` share: their flags, the start of the lab, signals and the report."""

import json
import logging
import shlex
import shutil
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import Any

from rich.console import Console as RichConsole
from typer import Exit

from forge.api import Address
from forge.app.outsiders import reject_held_ports, reject_other_copies
from forge.cli.console import Console
from forge.cli.progress import ProgressDisplay
from forge.cli.signals import SignalInterrupt, raise_on_signal
from forge.errors import ForgeError, Interrupted, OperationFailed, Unhealthy, UsageError
from forge.fault_run import probes, wording
from forge.fault_run.curl_flags import PLAIN_GET, RequestShape
from forge.fault_run.reset import ResetMethod
from forge.fault_run.rounds import Rounds
from forge.fault_run.waits import Timing, failure_text
from forge.host.ignored_folders import make_ignored_folder
from forge.notes import WarningNote, note_of
from forge.plan.values import Plan
from forge.render.plan import plan_lines
from forge.sweep.selection import select
from forge.sweep.targets import foresee_experiments
from forge.testing.old_code import OldCodeGuard
from forge.testing.sharing import SharedLab
from praxis_frozen import Frozen


class RunFlags(Frozen):
    """The flags of `fault sweep` or `fault drill`. Either `url` or `command` is set.

    Attributes:
        request_timeout_s: None leaves the choice to the command.
        repeated: The flags besides the request and the targets that a suggested command must repeat.
        skipped_pairs: The values of a drill's `--skip` that have the form CALLER@DEPENDENCY.
    """

    url: str | None
    command: str | None
    shape: RequestShape
    only: Sequence[str]
    skipped: Sequence[str]
    expected: Sequence[str]
    timing: Timing
    request_timeout_s: float | None
    report: Path | None
    ignores_edits: bool = False
    may_restart: bool = False
    repeated: Sequence[str] = ()
    skipped_pairs: Sequence[str] = ()


class Report(Frozen):
    """The result of a sweep or a drill, in each of its formats.

    Attributes:
        opening: The HTML with which the timeline's page begins.
        is_left_broken: The system does not work at the end.
    """

    passes: bool
    summary: Sequence[str]
    data: dict[str, Any]
    junit: str
    opening: str
    is_left_broken: bool


class FaultRun(ABC):
    """One run of a command that injects faults into a lab while it repeats a request.

    Attributes:
        edited_code: The changed files that did not stop the run, as with `--ignore-edits`, by service.
        request_timeout_s: The time limit of a request. A drill changes it after its baseline.
    """

    def __init__(self, rounds: Rounds, console: Console, flags: RunFlags) -> None:
        self.rounds = rounds
        self.console = console
        self.flags = flags
        self.status = StatusLine(console)
        self.landing = probes.Landing()
        self.edited_code: Mapping[str, Sequence[str]] = {}
        self._guard = OldCodeGuard(rounds.located, ignores_edits=flags.ignores_edits, command=rounds.command)
        self.request_timeout_s = flags.request_timeout_s or probes.TIMEOUT_S

    @abstractmethod
    def restartable(self, services: Collection[str]) -> set[str]:
        """Return those of the services that the run may kill or restart anyway."""

    @abstractmethod
    def inject_faults(self, probe: probes.Probe) -> None:
        """Check the baseline and run the faults, and print each row as soon as it is known."""

    @abstractmethod
    def has_begun(self) -> bool:
        """Whether there are rows, so that a report is written even after an interrupt or an error."""

    @abstractmethod
    def note_failure(self, problem: str) -> None:
        """Record an error of Forge's own that has ended the run early."""

    @abstractmethod
    def report(self) -> Report: ...

    def run(self) -> None:
        """Run the command. Raises Exit unless it passes."""
        self.rounds.system.require_selected()
        with _restored_after_a_kill(self.rounds, self.console):
            self._run()

    def _run(self) -> None:
        rounds = self.rounds
        flags = self.flags
        open_probe = self._probe_opener()
        if flags.report is not None:
            _clear_report(flags.report, rounds.command)
        foreseen = foresee_experiments(rounds.lab)
        # The targets are checked before the lab is brought up, so that a typo starts nothing.
        if foreseen is not None:
            select(foreseen, flags.only, flags.skipped, flags.expected)
        try:
            with raise_on_signal(self.console.note_from_signal), _warnings_shown(self.console):
                _bring_up(rounds, self.console, flags)
                with open_probe() as probe, closing(self.status):
                    self._read_edits()
                    self.landing.is_settled = bool(self.landing.paths)
                    self.inject_faults(probe)
        except SignalInterrupt as interrupt:
            if rounds.is_halted:
                rounds.start()
            if not self.has_begun():
                what = f"the {rounds.command} was interrupted"
                raise Interrupted("FG0406", what, signal_number=interrupt.number) from None
            rounds.lab.fault.restore()  # the signal may have cancelled a round's own restore
            self._publish(self.report())
            raise Exit(128 + interrupt.number) from None
        except ForgeError as error:
            if not self.has_begun():
                raise
            self.note_failure(failure_text(error, str))
        result = self.report()
        self._publish(result)
        if not result.passes:
            raise Exit(Unhealthy.exit_code)

    def settle_baseline(self) -> None:
        """Do the checks that need a lab which has answered its first requests."""
        self.status.close()
        self.landing.is_settled = True
        if self.landing.paths:
            paths = wording.first_few(sorted(self.landing.paths))
            self.console.note(self.rounds.lab.masker()(f"the request is redirected to {paths}"))
        # A slow service binds its ports some time after it starts. By the end of the baseline it has tried,
        # so a port that another program holds can be detected.
        if self.flags.command:
            reject_held_ports(self.rounds.located, of_labs_too=True)

    def show(self, *lines: str) -> None:
        self.status.close()
        for line in lines:
            self.console.line(self.console.hint(line))

    def command_line(self, verb: str, targets: Sequence[str], more: Sequence[str] = ()) -> str:
        """Return a `fault sweep` or `fault drill` command with this run's request, to suggest to the user.

        Headers and request bodies are left out, because they may be secret.
        """
        flags = self.flags
        request = ("--url", flags.url) if flags.url else ("--command", flags.command or "")
        line = self.rounds.lab.masker()(
            shlex.join(["praxis-forge", "fault", verb, *targets, *request, *more])
        )
        return line + ("" if flags.shape == PLAIN_GET else " (and your flags for the request)")

    def _probe_opener(self) -> Callable[[], AbstractContextManager[probes.Probe]]:
        """Check the flags `--url` and `--command`, and return a function that opens the run's probe.

        The probe sends one request or runs the command once. It is opened later, because a URL's address is
        known only once the lab is up.
        """
        flags = self.flags
        command = flags.command
        if flags.url and not command:
            url = probes.parse_url(flags.url)
            may_move = not self.rounds.system.traits.keeps_addresses
            arguments = (self.rounds.lab, url, lambda: self.request_timeout_s, flags.shape, self.landing)
            return partial(probes.url_probe, *arguments, may_move=may_move)
        if command and flags.shape != PLAIN_GET:
            hint = "give them to the program in --command"
            raise UsageError("FG0941", "-H, -d, -X and -k apply only to --url", hint=hint, changed=False)
        if command and not flags.url:
            return lambda: nullcontext(lambda: probes.run_command(command, self.request_timeout_s))
        hint = f"for example: praxis-forge fault {self.rounds.command} --url http://127.0.0.1:8080/"
        raise UsageError("FG0941", "pass either --url or --command", hint=hint, changed=False)

    def _read_edits(self) -> None:
        """Restart the edited services that the run will kill or restart anyway.

        Raises Unhealthy FG0945 for any other edit that would stop a test. An attachment only gets a warning.
        """
        rounds = self.rounds
        edits, stale = self._guard.edited_servers()
        restarted: set[str] = set()
        if stale and rounds.system.traits.is_declared and not self.flags.ignores_edits:
            restarted = stale.keys() - rounds.facts.jobs
            if rounds.survey.reset_method is ResetMethod.RESTART:
                restarted -= rounds.facts.tmpfs.keys()
            else:
                restarted = self.restartable(restarted)
        if rounds.facts.services:
            self._guard.check_as_it_is(restarted)
        self.edited_code = {name: files for name, files in edits.items() if name not in restarted}
        if restarted:
            self.console.note(
                f"restarting {', '.join(sorted(restarted))} for edited code. {wording.ENTRYPOINTS}"
            )
            rounds.restart(sorted(restarted))

    def _publish(self, result: Report) -> None:
        """Print the summary, and write the JSON, JUnit XML, HTML timeline and logs to the report folder."""
        rounds = self.rounds
        self.show("", *result.summary)
        # The default folder is not beside forge.yaml, because that is often a build context, and new files
        # there would make the next run build again.
        folder = self.flags.report or Path(tempfile.mkdtemp(prefix=f"forge-{rounds.command}-"))
        with _writing(folder):
            text = json.dumps(result.data, indent=2) + "\n"
            (folder / f"{rounds.command}.json").write_text(text, encoding="utf-8")
            (folder / "junit.xml").write_text(result.junit, encoding="utf-8")
            title = f"fault {rounds.command} of {rounds.lab.environment}"
            timeline = str(rounds.save_report(folder, title, result.opening))
        self.console.line(f"Timeline and logs: {timeline}")
        # An application that is stuck often passes its health checks, so `status` may show nothing.
        if result.is_left_broken:
            self.show("See what is wrong with `praxis-forge logs` and `praxis-forge status`.")
        else:
            self.show(rounds.system.wording.after_sweep)
        data = result.data | {"timeline": timeline}
        if result.passes:
            self.console.result((), data)
        else:
            self.console.failure(data)


@contextmanager
def _restored_after_a_kill(rounds: Rounds, console: Console) -> Iterator[None]:
    """Make sure that a killed run leaves no fault in an attached Compose project or kind cluster.

    Earlier faults are ended first. A watchdog then runs for the length of the block, and ends the run's
    fault if this process is killed. No later `up` would do that, and a paused container makes `docker compose
    up` fail. In an ordinary lab, the run's own start ends earlier faults.
    """
    lab = rounds.lab
    earlier = ", ".join(map(str, lab.fault.active()))
    if earlier:
        console.note(f"ending {earlier} first, as `praxis-forge fault restore --all` does")
    if rounds.system.traits.is_declared:
        yield
        return
    if earlier:
        lab.fault.restore()
    shared = SharedLab.join(lab, console.note)
    try:
        with shared.turn():
            yield
    finally:
        shared.leave()


def _bring_up(rounds: Rounds, console: Console, options: RunFlags) -> None:
    """Start the lab for a sweep or a drill, and wait for its first jobs.

    Raises Unhealthy FG0942 if `--url` or `--command` names a localhost port that belongs to another lab, or
    to a container outside this lab.
    """

    def show(plan: Plan) -> None:
        for line in () if plan.is_empty else plan_lines(plan, console.err):
            console.progress(line)

    with closing(ProgressDisplay(console)) as progress:
        rounds.begin(show, progress)
    for image in sorted(rounds.kept_images):
        console.note(
            WarningNote(f"{image} is not built again for newer mounted files; `praxis-forge up` does that")
        )
    request = options.command or ""
    if options.url:
        url = probes.parse_url(options.url)
        default_port = 443 if url.scheme == "https" else 80
        request = str(Address(url.host, url.port or default_port))
    reject_other_copies(rounds.located, request)
    rounds.await_first_jobs(options.timing.recovery_s)


class StatusLine:
    """Shows on stderr what a sweep or a drill is doing.

    On a terminal it is one line, which is updated in place and erased by `close`. Otherwise each text is
    printed as a line.
    """

    def __init__(self, console: Console) -> None:
        self._console = console
        self._status = RichConsole(stderr=True).status("")

    def show(self, text: str) -> None:
        if self._console.is_live:
            self._status.update(text)
            self._status.start()
        else:
            self._console.note(text)

    def close(self) -> None:
        with suppress(OSError):  # the terminal was closed
            self._status.stop()


@contextmanager
def _warnings_shown(console: Console) -> Iterator[None]:
    """During the block, print each distinct warning that the `forge` logger emits, once."""
    shown: set[str] = set()

    def show(record: logging.LogRecord) -> bool:
        if record.levelno >= logging.WARNING and record.getMessage() not in shown:
            shown.add(record.getMessage())
            console.note(note_of(record))
        return True

    logging.getLogger("forge").addFilter(show)
    try:
        yield
    finally:
        logging.getLogger("forge").removeFilter(show)


def _clear_report(folder: Path, command: str) -> None:
    """Remove the files of an earlier sweep or drill, so that CI never reads a stale result."""
    own = f"{command}.json"
    names = ("logs", "timeline.html", "history-1.json", "junit.xml", own)
    with _writing(folder):
        folder.mkdir(parents=True, exist_ok=True)
        present = [folder / name for name in names if (folder / name).exists()]
        if present and folder / own not in present:
            hint = "give --report a new directory"
            raise UsageError("FG0415", f"{present[0]} is not from a {command}", hint=hint, changed=False)
        for path in present:
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink()
        make_ignored_folder(folder)


@contextmanager
def _writing(folder: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        hint = "give --report a writable directory"
        raise OperationFailed("FG0416", f"cannot write {folder}", why=str(error), hint=hint) from error
