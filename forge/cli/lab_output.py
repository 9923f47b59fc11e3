"""Print what a lab's programs do while `up` runs: their crashes, and under --watch their logs."""

import threading
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Self

from forge.app.lab import LocatedLab
from forge.app.logs.crashes import Crash, watch_pod_crashes, watch_service_crashes
from forge.app.logs.follow import LabLogs, LogRequest
from forge.app.logs.pods import start_thread
from forge.app.masker import Masker
from forge.app.run_options import RunListener
from forge.app.secrets import add_service_values, all_secrets
from forge.cli.console import Console
from forge.errors import ForgeError
from forge.plan.interfaces.host import LogLine
from forge.plan.values import Plan
from forge.render.logs import LogStyle, log_line
from forge.spec.redaction.private_keys import PrivateKeyLines

_FIRST_LINES = 10


class LabOutput:
    """A context manager that prints a lab's crashes and logs from background threads.

    The threads print nothing once the block has been left.
    """

    def __init__(self, lab: LocatedLab, console: Console) -> None:
        self._lab = lab
        self._console = console
        self._closed = threading.Event()
        self._printing = threading.Lock()
        self._started: set[object] = set()
        self._with_log_shown: set[tuple[str, ...]] = set()
        self._masker = Masker()
        self._key_lines: dict[str, PrivateKeyLines] = defaultdict(PrivateKeyLines)
        self._known_runs: set[tuple[str, str]] = set()
        self._withheld: dict[str, str] = {}
        self._width = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with self._printing:
            self._closed.set()

    def listening(self, listener: RunListener) -> RunListener:
        """Wrap the listener of a run, so that pod crashes are printed if the plan changes a cluster.

        The wrapper also adds the credentials in the planned services' variables to the secrets to mask.
        """

        def on_plan(plan: Plan) -> None:
            listener.plan(plan)
            with self._masker.learning() as known:
                add_service_values(known, plan.desired)
            if any(action.change.key.cluster for action in plan.actions):
                self._start(self._watch_pods)

        return replace(listener, plan=on_plan)

    def follow(self, *, with_logs: bool) -> None:
        """Start printing the crashes of pods and services, and optionally their logs, for `up --watch`.

        The background threads print until the `with` block ends. Each `up` itself reports the crashes of the
        services that it starts.
        """
        self._start(self._watch_pods)
        self._start(self._watch_services)
        if with_logs:
            self._start(self._stream)

    def _start(self, task: Callable[[], None]) -> None:
        if task not in self._started:
            self._started.add(task)
            start_thread(task)

    def _watch_pods(self) -> None:
        watch_pod_crashes(self._lab, self._print_crash, self._closed)

    def _watch_services(self) -> None:
        watch_service_crashes(self._lab, self._print_crash, self._closed)

    def _stream(self) -> None:
        logs = LabLogs(self._lab, LogRequest(tail=_FIRST_LINES, follow=True))
        # If the first `up` has failed, there may be no logs to read. That run has already printed the error.
        with suppress(ForgeError):
            lines = logs.stored()
            self._width = max((len(line.service) for line in lines), default=0)
            self._learn_secrets(lines)
            for line in self._without_keys(lines):
                self._print_line(line)
        for line in logs.follow(self._closed):
            self._print_line(replace(line, text=self._key_lines[line.service].mask(line.text)))

    def _without_keys(self, lines: list[LogLine]) -> list[LogLine]:
        """Mask the private keys in the last lines of the logs, each of which may begin inside a key."""
        texts: dict[str, list[str]] = defaultdict(list)
        for line in lines:
            texts[line.service].append(line.text)
        masked = {service: iter(self._key_lines[service].mask_all(own)) for service, own in texts.items()}
        return [replace(line, text=next(masked[line.service])) for line in lines]

    def _learn_secrets(self, lines: list[LogLine]) -> None:
        """Reload the secrets to mask if a log line comes from a newly started container or process.

        It may have been given new secrets.
        """
        runs = {(line.service, line.run) for line in lines}
        if runs <= self._known_runs and not any(map(self._notice_for, lines)):
            return
        # forge.yaml may be invalid while the user edits it. The next log line then tries again.
        with suppress(ForgeError):
            known = all_secrets(self._lab, skip_unreachable=True)
            self._masker.learn(known)
            self._withheld = known.withheld
            self._known_runs |= runs

    def _notice_for(self, line: LogLine) -> str:
        """Return what replaces a pod's line while its cluster's Secrets cannot be read, or ""."""
        cluster, is_pod, _ = line.service.partition("/")
        return self._withheld.get(cluster, "") if is_pod else ""

    def _print_line(self, line: LogLine) -> None:
        self._learn_secrets([line])
        masked = replace(line, text=self._masker.log([self._notice_for(line) or line.text], keys=False))
        with self._printing:
            self._width = max(self._width, len(line.service))
            # No line is printed until the secrets have been loaded once, because it could show one of them.
            if self._known_runs and not self._closed.is_set():
                self._console.line(log_line(masked, LogStyle(self._width), self._console.out))

    def _print_crash(self, crash: Crash) -> None:
        lines = [
            self._console.err.paint(f"{crash.source} {crash.summary}", "dim" if crash.is_clean else "red")
        ]
        is_log_shown = self._stream in self._started or crash.program in self._with_log_shown
        if not crash.is_clean and not is_log_shown:
            self._with_log_shown.add(crash.program)
            lines += [f"  {self._masker.text(line)}" for line in crash.read_log()]
        with self._printing:
            if not self._closed.is_set():
                self._console.progress("\n".join(lines))
