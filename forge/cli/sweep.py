"""Run `fault sweep`: print its progress and results, write its report, and end its faults after a signal."""

from __future__ import annotations

import json
import logging
import shlex
import shutil
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from rich.console import Console as RichConsole
from typer import Exit

from forge.api import Address
from forge.app.outsiders import refuse_held_ports, refuse_other_copies
from forge.cli.console import Console
from forge.cli.progress import ProgressDisplay
from forge.cli.signals import SignalInterrupt, raise_on_signal
from forge.errors import Interrupted, OperationFailed, Unhealthy, UsageError
from forge.host.ignored_folders import make_ignored_folder
from forge.plan.values import Plan
from forge.render.edited_code import uptime_note
from forge.render.plan import plan_lines
from forge.spec.lifetime import Lifetime
from forge.sweep import probes, report
from forge.sweep.curl_flags import PLAIN_GET, RequestShape
from forge.sweep.outcomes import Outcome, Row, SweepResult
from forge.sweep.page import opening_html
from forge.sweep.reset import ResetMethod
from forge.sweep.rounds import Rounds
from forge.sweep.run import Sweep, Timing, require_an_answer
from forge.sweep.selection import Experiment, requests_for_more, select
from forge.sweep.stale_lab import restarts_for_edits
from forge.sweep.targets import entrance_of, foresee_experiments, list_experiments, writable_folders
from forge.testing.sharing import SharedLab

_JSON = "sweep.json"


@dataclass(frozen=True, slots=True)
class SweepOptions:
    """The flags of `fault sweep`. Either `url` or `command` is set."""

    url: str | None
    command: str | None
    shape: RequestShape
    only: Sequence[str]
    skipped: Sequence[str]
    expected: Sequence[str]
    timing: Timing
    request_timeout_s: float
    report: Path | None
    ignores_edits: bool = False


def sweep(rounds: Rounds, console: Console, options: SweepOptions) -> None:
    """Run `fault sweep`. Raises Exit unless the sweep passes."""
    with _restored_after_a_kill(rounds, console):
        _sweep(rounds, console, options)


@contextmanager
def _restored_after_a_kill(rounds: Rounds, console: Console) -> Iterator[None]:
    """Make sure that a killed sweep leaves no fault in an attached Compose project or kind cluster.

    Earlier faults are ended first. A watchdog then runs for the length of the block, and ends the sweep's
    fault if this process is killed. No later `up` would do that, and a paused container makes `docker compose
    up` fail. In an ordinary lab this does nothing.
    """
    lab = rounds.lab
    if rounds.system.traits.is_declared:
        yield
        return
    if earlier := lab.fault.active():
        console.note(f"ending {', '.join(map(str, earlier))} first")
        lab.fault.restore()
    shared = SharedLab.join(lab, console.note)
    try:
        with shared.turn():
            yield
    finally:
        shared.leave()


def _sweep(rounds: Rounds, console: Console, options: SweepOptions) -> None:
    lab = rounds.lab
    landing = probes.Landing()
    open_probe = _probe_opener(rounds, options, landing)
    if options.report is not None:
        _clear_report(options.report)
    foreseen = foresee_experiments(lab)
    # The targets are checked before the lab is brought up, so that a typo fails at once and starts nothing.
    if foreseen is not None:
        select(foreseen, options.only, options.skipped, options.expected)
    result = SweepResult(presumed_jobs=rounds.presumed_jobs(), system=rounds.system)
    try:
        with raise_on_signal(console.note_from_signal), _warnings_shown(console):
            _bring_up(rounds, console, options)
            with open_probe() as probe:
                _read_edits(rounds, console, options, probe, result)
                landing.is_settled = bool(landing.paths)
                _run_rounds(rounds, console, options, probe, landing, result)
    except SignalInterrupt as interrupt:
        if rounds.is_halted:
            rounds.start()
        if not result.rows:
            raise Interrupted("FG0406", "the sweep was interrupted", signal_number=interrupt.number) from None
        lab.fault.restore()  # the signal may have cancelled a round's own restore
        _print_result(console, result, _write_report(rounds, console, options, result))
        raise Exit(128 + interrupt.number) from None
    _print_result(console, result, _write_report(rounds, console, options, result))
    if not result.passes:
        raise Exit(Unhealthy.exit_code)


def _bring_up(rounds: Rounds, console: Console, options: SweepOptions) -> None:
    """Start the lab for a sweep, and wait for its first jobs.

    Raises Unhealthy FG0942 if `--url` or `--command` names a localhost port that belongs to another lab, or
    to a container outside this lab.
    """

    def show(plan: Plan) -> None:
        for line in () if plan.is_empty else plan_lines(plan, console.err, with_kept=False):
            console.progress(line)

    with closing(ProgressDisplay(console)) as progress:
        rounds.begin(show, progress)
    for image in sorted(rounds.kept_images):
        console.note(
            f"warning: {image} is not built again for newer mounted files; `praxis-forge up` does that"
        )
    request = options.command or ""
    if options.url:
        url = probes.parse_url(options.url)
        default_port = 443 if url.scheme == "https" else 80
        request = str(Address(url.host, url.port or default_port))
    refuse_other_copies(rounds.located, request)
    rounds.await_first_jobs(options.timing.recovery_s)


def _read_edits(
    rounds: Rounds, console: Console, options: SweepOptions, probe: probes.Probe, result: SweepResult
) -> None:
    """Before a sweep, restart the services whose code or mounted files changed after they started.

    A service is restarted only if the sweep will kill or restart it anyway. The other outdated services are
    listed in *result*. Raises Unhealthy FG0945 if one of those runs old code, unless `--ignore-edits` was
    given.
    """
    code = rounds.edited_code()
    newer = rounds.newer_files()
    edited = {one.service for one in newer if one.are_edits}
    if rounds.survey.reset_method is ResetMethod.RESTART:
        outdated = {one.service for one in newer} | code.files.keys()
        killed = outdated - rounds.facts.tmpfs.keys() - rounds.facts.jobs
        restarted = killed
    elif (edited or code.files) and rounds.system.traits.is_declared:
        chosen = select(list_experiments(rounds.lab), options.only, options.skipped, options.expected)
        targets = {one.target for one in chosen if one.fault == "kill" and not one.skip_reason}
        killed = {
            name for name in edited | code.files.keys() if f"service/{name}" in targets
        } - rounds.facts.jobs
        restarted = edited & killed
    else:
        killed = restarted = set()
    restarted = restarted | restarts_for_edits(code.files, killed, ignores_edits=options.ignores_edits)
    result.edited_code = {name: files for name, files in code.files.items() if name not in restarted}
    if code.unchecked:
        console.note(uptime_note(code.unchecked, time.time()))
    result.unread_edits = [(one.service, one.names) for one in newer if one.service not in restarted]
    if restarted:
        has_old_code = bool(restarted & code.files.keys())
        if not has_old_code:  # old code may fail the very request that the edit repairs
            require_an_answer(rounds, probe, options.timing.recovery_s)
        reason = "edited code" if has_old_code else "newer mounted files"
        console.note(f"restarting {', '.join(sorted(restarted))} for {reason}. {report.ENTRYPOINTS}")
        rounds.restart(sorted(restarted))


def _probe_opener(
    rounds: Rounds, options: SweepOptions, landing: probes.Landing
) -> Callable[[], AbstractContextManager[probes.Probe]]:
    """Check the flags `--url` and `--command`, and return a function that opens the sweep's probe.

    The probe sends one request or runs the command once. It is opened later, because a URL's address is known
    only once the lab is up.
    """
    if options.url and not options.command:
        url = probes.parse_url(options.url)
        may_move = not rounds.system.traits.keeps_addresses
        timeout_s = options.request_timeout_s
        return partial(
            probes.url_probe, rounds.lab, url, timeout_s, options.shape, landing, may_move=may_move
        )
    if options.command and options.shape != PLAIN_GET:
        hint = "give them to the program in --command"
        raise UsageError("FG0941", "-H, -d, -X and -k apply only to --url", hint=hint, changed=False)
    if options.command and not options.url:
        probe = partial(probes.run_command, options.command, options.request_timeout_s)
        return lambda: nullcontext(probe)
    hint = "for example: praxis-forge fault sweep --url http://127.0.0.1:8080/"
    raise UsageError("FG0941", "pass either --url or --command", hint=hint, changed=False)


def _run_rounds(
    rounds: Rounds,
    console: Console,
    options: SweepOptions,
    probe: probes.Probe,
    landing: probes.Landing,
    result: SweepResult,
) -> None:
    """Inject each fault of the sweep in turn while sending requests, and print a table row for each.

    *result* is filled as the rows are printed, so that it is usable after an interrupt too.
    """
    lab = rounds.lab
    timing = options.timing
    traffic = lab.traffic(probe, rate=timing.rate, timeout=options.request_timeout_s, name="requests")
    status = _StatusLine(console)
    url = probes.parse_url(options.url) if options.url else None
    entrance = entrance_of(rounds.facts.services, url.host, url.port) if url else ""
    run = Sweep(rounds, traffic, timing, status.show, entrance)
    try:
        with traffic, closing(status):
            run.check_baseline()
            status.close()
            landing.is_settled = True
            if landing.paths:
                console.note(
                    lab.masker()(f"the request is redirected to {report.first_few(sorted(landing.paths))}")
                )
            # A slow service binds its ports some time after it starts. By the end of the baseline it has
            # tried, so a port that another program holds can be detected.
            if options.command:
                refuse_held_ports(rounds.located, of_labs_too=True)
            ports = rounds.ports()
            undeclared = [name for name, one in lab.spec().lifetimes.items() if one is Lifetime.UNKNOWN]
            result.possible_jobs = [name for name in undeclared if ports.get(name) == set()]
            experiments = _choose_experiments(rounds, console, options, result)
            result.rows = [
                Row(one, Outcome.NOT_JUDGED, ("the sweep was interrupted",)) for one in experiments
            ]
            table = report.Table(experiments, console.out)
            announced = rounds.survey
            for line in (report.reset_line(announced), report.ENTRYPOINTS, "", table.heading()):
                console.line(line)
            for index, row in enumerate(run.rows(experiments, ports)):
                result.rows[index] = row
                status.close()
                for line in table.lines(row):
                    console.line(console.hint(line))
            result.final_problem = run.finish()
            if rounds.survey.reset_method is not ResetMethod.DISCARD:
                rounds.note_late_jobs()
                result.not_started = rounds.unstarted()
            if result.final_problem:
                result.repair_command = rounds.repair_command()
            if rounds.survey.reset_method is not announced.reset_method:
                status.close()
                console.line(
                    f"A mounted path was written during the sweep. {report.reset_line(rounds.survey)}"
                )
    finally:
        result.survey = rounds.survey
        result.intervals = run.intervals()


def _choose_experiments(
    rounds: Rounds, console: Console, options: SweepOptions, result: SweepResult
) -> list[Experiment]:
    lab = rounds.lab
    traits = rounds.system.traits
    possible = list_experiments(lab, rounds.has_nodes, traits)
    experiments = select(possible, options.only, options.skipped, options.expected)
    if requests := requests_for_more(possible, options.only, options.skipped):
        result.command_for_more = lab.masker()(_command_line(options, requests))
    with_kills = [one for one in experiments if one.fault == "kill" or traits.is_declared]
    for folder, targets in writable_folders(lab, with_kills).items():
        console.note(
            f"warning: {', '.join(targets)} can write {folder}, so a kill may cut a write there short"
        )
    return experiments


def _command_line(options: SweepOptions, more: Sequence[str]) -> str:
    """Return a `fault sweep` command line to suggest to the user: the current one, plus the targets *more*.

    Only the targets, `--url` or `--command`, `--skip` and `--expect` are repeated. Headers and request bodies
    are left out, because they may be secret.
    """
    request = ("--url", options.url) if options.url else ("--command", options.command or "")
    words = ["praxis-forge", "fault", "sweep", *(options.only or ["*"]), *more, *request]
    for flag, patterns in (("--skip", options.skipped), ("--expect", options.expected)):
        for pattern in patterns:
            words += [flag, pattern]
    return shlex.join(words) + ("" if options.shape == PLAIN_GET else " (and your flags for the request)")


class _StatusLine:
    """Shows on stderr what the sweep is doing.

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
            console.note(record.getMessage())
        return True

    logging.getLogger("forge").addFilter(show)
    try:
        yield
    finally:
        logging.getLogger("forge").removeFilter(show)


def _clear_report(folder: Path) -> None:
    """Remove the files of an earlier sweep, so that CI never reads a stale result."""
    names = ("logs", "timeline.html", "history-1.json", "junit.xml", _JSON)
    with _writing(folder):
        folder.mkdir(parents=True, exist_ok=True)
        present = [folder / name for name in names if (folder / name).exists()]
        if present and folder / _JSON not in present:
            hint = "give --report a new directory"
            raise UsageError("FG0415", f"{present[0]} is not from a sweep", hint=hint, changed=False)
        for path in present:
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink()
        make_ignored_folder(folder)


def _write_report(
    rounds: Rounds, console: Console, options: SweepOptions, result: SweepResult
) -> dict[str, Any]:
    """Print a sweep's summary, and write its JSON, JUnit XML, HTML timeline and logs to the report folder.

    Returns the result for `--output json`.
    """
    for line in ("", *report.summary_lines(result, options.timing.hold_s)):
        console.line(console.hint(line))
    # The default folder is not beside forge.yaml, because that is often a build context, and new files there
    # would make the next run build again.
    folder = options.report or Path(tempfile.mkdtemp(prefix="forge-sweep-"))
    data = report.sweep_json(result)
    with _writing(folder):
        (folder / _JSON).write_text(json.dumps(data, indent=2) + "\n", encoding="utf-8")
        (folder / "junit.xml").write_text(report.junit_xml(result), encoding="utf-8")
        opening = opening_html(result, options.timing.hold_s)
        data["timeline"] = str(rounds.save_report(folder, "fault sweep", opening))
    console.line(f"Timeline and logs: {data['timeline']}")
    return data


def _print_result(console: Console, result: SweepResult, data: dict[str, Any]) -> None:
    if result.final_problem:
        console.line(console.hint("See what is wrong with `praxis-forge status`."))
    else:
        console.line(console.hint(result.system.wording.after_sweep))
    if result.passes:
        console.result((), data)
    else:
        console.failure(data)


@contextmanager
def _writing(folder: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        hint = "give --report a writable directory"
        raise OperationFailed("FG0416", f"cannot write {folder}", why=str(error), hint=hint) from error
