"""The implementation of `praxis-forge test`: bring a lab up, run a command in it, and clean up.

The lab is started, shared and removed by the same rules as in the pytest plugin.
"""

import os
import tempfile
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from typer import Exit

from forge import api
from forge.app import one_offs
from forge.app.compose_project import has_other_flags, reject_project_variable
from forge.app.faults.checks import lapses
from forge.app.lab import LocatedLab
from forge.app.logs.bundle import export_logs
from forge.app.outsiders import reject_held_ports
from forge.app.run_options import RunListener, RunOptions
from forge.app.services import service_runs
from forge.app.systems import system_of
from forge.app.up import up
from forge.cli.console import Console
from forge.cli.progress import Detail
from forge.cli.runner import run_plan
from forge.cli.session import exit_code
from forge.cli.signals import SignalCancel, cancel_on_signal
from forge.errors import ForgeError, Unhealthy, UsageError
from forge.host import foreground
from forge.notes import WarningNote
from forge.plan.data_safety.deletion_policy import TEST, UP
from forge.plan.reports.run import RunOutcome
from forge.plan.services.one_offs import OneOff
from forge.plan.values import Phase, Plan
from forge.spec.lifetime import Lifetime
from forge.spec.problems import ConfigErrors
from forge.state.store import FILE as STATE_FILE
from forge.state.tested import was_started_by_tests
from forge.testing.old_code import OldCodeGuard
from forge.testing.processes import await_listening
from forge.testing.sharing import SharedLab
from forge.testing.variables import command_environ
from praxis_frozen import Frozen

_BUNDLE_TAIL = 10_000
_CANNOT_RUN = 126
_NOT_FOUND = 127


class LabTest(Frozen):
    """One run of `praxis-forge test`: bring the lab up, run the user's command and clean up.

    Attributes:
        command: The test: the argv of a command to run on this machine, or a service to run once.
        logs: The folder below which the lab's logs are saved if the test fails.
    """

    lab: LocatedLab
    console: Console
    options: RunOptions
    command: Sequence[str] | OneOff
    logs: Path
    keep: bool
    ignores_edits: bool = False
    accepts_migrations: bool = False

    def run(self) -> int:
        """Run the test command in the lab, clean up, and return the exit code.

        That is normally the command's code. Forge returns an error code of its own if the lab does not come
        up or the command cannot be started. It also does so if the test passed but the lab cannot be removed,
        a program outside the lab holds one of its ports, a server that the test service needs is down, or
        a fault in an attached project ended early.
        """
        if isinstance(self.command, OneOff):
            self.lab.reject_attachment("run a service once")
        # COMPOSE_PROJECT_NAME is checked before the lab is joined. A later failure would save the logs of a
        # lab that the user did not mean.
        reject_project_variable(self.lab)
        with api.Lab(self.lab, self.options) as opened:
            was_up = (self.lab.state_dir / STATE_FILE).exists()
            shared = SharedLab.join(opened, self.console.note)
            # `timeout`, `make` and CI runners may send a second signal, on which Forge kills its children and
            # exits. The watchdog is spared, so that it can still clean up the lab.
            with cancel_on_signal(self.console.note_from_signal, shared.watchdog_pids) as cancel:
                code, has_logs = self._attempt(shared, cancel)
                if code and has_logs:
                    self._save_logs()
                try:
                    shared.leave()
                except ForgeError as error:
                    self.console.text_error(error)
                    return code or exit_code(error)
        with suppress(ForgeError):
            if was_up and has_other_flags(self.lab):
                self.console.note(
                    "the lab stays on this test's Compose files; `praxis-forge up` returns to yours"
                )
        return code

    def _attempt(self, shared: SharedLab, cancel: SignalCancel) -> tuple[int, bool]:
        """Return the exit code, and False after a refusal, which the lab's logs would not explain."""
        try:
            guard = self._guard()
            with shared.turn():
                shared.start(keep=self.keep, up=partial(self._up, cancel, guard), with_volumes=True)
            if isinstance(self.command, OneOff) and self.lab.state().faults:
                self._up(cancel, guard, keep_data=True)  # unlike a whole `up`, this ends no fault
            await_listening(self.lab, self.console.note, cancel)
            warning = guard.check_lab()
            shared.begin_command()
            started_at = time.time()
            code = self._run_command(cancel)
            if code:
                self._name_unserved_resources(started_at)
            # The warning is printed after the command, whose output would otherwise push it off the screen.
            if warning:
                self.console.note(warning)
            return code, True
        except Exit as failed:
            return failed.exit_code, True
        except ForgeError as error:
            self.console.text_error(error)
            is_refusal = isinstance(error, UsageError | ConfigErrors) or error.code == "FG0945"
            return exit_code(error), not is_refusal

    def _name_unserved_resources(self, since: float) -> None:
        state = self.lab.store.read()
        if state is None or not any(key.kind == "cluster" for key in state.resources):
            return
        from forge.host.clusters.embedded import unserved_resources
        from forge.stack.embedded_limits import limit_of_requests

        if advice := limit_of_requests(unserved_resources(self.lab.state_dir, since)):
            self.console.note(WarningNote(f"some requests of the command failed, because {advice}"))

    def _guard(self) -> OldCodeGuard:
        lab, needed = self.lab, None
        if isinstance(self.command, OneOff):
            lab = self._lab_with(self.command.service)
            needed = one_offs.needed_services(lab, self.command.service)
        return OldCodeGuard(
            lab, ignores_edits=self.ignores_edits, accepts_migrations=self.accepts_migrations, only=needed
        )

    def _lab_with(self, service: str) -> LocatedLab:
        """Return the lab, set to load a service and its dependencies even if their Compose profile is off."""
        return replace(self.lab, named=(service,))

    def _up(self, cancel: SignalCancel, guard: OldCodeGuard, *, keep_data: bool = False) -> None:
        options = replace(self.options, wait=True, repeats_one_offs=not keep_data, is_test=True, guard=guard)

        def bring_up(listener: RunListener, stop: SignalCancel) -> tuple[Plan, RunOutcome]:
            if isinstance(self.command, OneOff):
                return one_offs.start_needs(self.lab, self.command.service, listener, stop, options, "test")
            return up(self.lab, listener, stop, options, TEST if keep_data else UP)

        is_temporary = was_started_by_tests(self.lab.state_dir)
        run_plan(
            "up",
            self.console,
            bring_up,
            cancel=cancel,
            detail=Detail.BEFORE_COMMAND,
            is_temporary=is_temporary,
        )

    def _run_command(self, cancel: SignalCancel) -> int:
        with tempfile.TemporaryDirectory(prefix="praxis-forge-test-") as private:
            environ = command_environ(self.lab, Path(private))
            if cancel.signal_number:
                return 128 + cancel.signal_number
            if isinstance(self.command, OneOff):
                code = one_offs.run(self.lab, self.command, self.options, self.console.note)
                if code == 0:
                    self._reject_dead_servers(self.command.service)
                return code
            reject_held_ports(self.lab)
            try:
                code = foreground.run(self.command, environ)
            except OSError as error:
                self.console.progress(f"error: cannot run {self.command[0]!r}: {error.strerror}")
                return _NOT_FOUND if isinstance(error, FileNotFoundError) else _CANNOT_RUN
        # A slow server may have tried to bind its port only while the command ran, so the ports are checked
        # again.
        if code == 0:
            reject_held_ports(self.lab)
            self._reject_lapsed_faults()
        return code

    def _reject_dead_servers(self, test: str) -> None:
        """Raise Unhealthy FG0940 if a server that the test needs has exited without a fault, and is down."""
        lab = self._lab_with(test)
        needed = one_offs.needed_services(lab, test)
        lifetimes = lab.load().environment.spec.lifetimes
        dead = {}
        for name, run in service_runs(lab).items():
            will_restart = run.live.phase is Phase.STARTING
            if name in needed and lifetimes[name] is not Lifetime.JOB and run.is_dead and not will_restart:
                dead[name] = (
                    "stopped running" if run.live.exit_code is None else f"exited with {run.live.exit_code}"
                )
        if dead:
            what = f"{test} exited with 0, but a server that it depends on is down"
            why = "\n".join(f"service/{name} {how}" for name, how in sorted(dead.items()))
            hint = "find the cause in its log. If it is meant to end, give it `job: true`"
            raise Unhealthy("FG0940", what, why=why, hint=hint)

    def _reject_lapsed_faults(self) -> None:
        """Raise Unhealthy FG0974 if a fault in an attached project ended early during the test command.

        That happens, for example, when Compose replaces the container.
        """
        system = system_of(self.lab)
        if system.traits.is_declared:
            return
        system.refresh()
        lapsed = lapses(self.lab, self.options)
        if lapsed:
            why = "\n".join(f"{name}: {reason}" for name, reason in lapsed.items())
            hint = "run `praxis-forge fault restore --all`, inject the fault again, and repeat the test"
            raise Unhealthy("FG0974", "a fault ended early, so the test has no verdict", why=why, hint=hint)

    def _save_logs(self) -> None:
        try:
            if self.lab.store.read() is None:
                return
            self.logs.mkdir(parents=True, exist_ok=True)
            folder = Path(tempfile.mkdtemp(prefix=time.strftime("%Y%m%d-%H%M%S-"), dir=self.logs))
            # `mkdtemp` makes a folder that only its owner can read, but a CI job may upload the logs as
            # another user.
            folder.chmod(self.logs.stat().st_mode & 0o755)
            _, problems = export_logs(self.lab, folder, _BUNDLE_TAIL)
        except (ForgeError, OSError) as error:
            self.console.note(WarningNote(f"cannot save the lab's logs: {error}"))
            return
        for problem in problems:
            self.console.note(WarningNote(problem))
        self.console.progress(f"the lab's logs are in {os.path.relpath(folder)}")
