"""Mask secrets in the progress and errors of a run, which quote tools, API servers and logs."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from forge.app.journal import Journal
from forge.app.masker import Masker
from forge.app.reconcile.failure_log import save_tool_output
from forge.app.reconcile.prepare import PreparedPlan
from forge.app.secrets import add_local_secrets, add_running_clusters, add_service_values
from forge.errors import ForgeError, Interrupted, OperationFailed
from forge.notes import WarningNote
from forge.plan.interfaces.progress import Progress
from forge.plan.reports.run import Idle
from forge.plan.step_traits import runs_a_command
from forge.plan.values import Action, Condition, Key
from forge.scheduler import SchedulerCallbacks

_MAX_PROGRESS = 400
"""The longest line of progress, in characters. Lines are masked before they are cut."""


class RunMasking:
    """Masks a run's progress and errors. Its set only grows, because a log may hold a replaced value."""

    def __init__(self, prepared: PreparedPlan, journal: Journal) -> None:
        self._prepared = prepared
        self._journal = journal
        self._adapters = prepared.factories.adapters(prepared.plan.runtime)
        self._masker = Masker()
        self._written: list[float] | None = None

    def secrets(self) -> frozenset[str]:
        with self._current().learning() as known:
            return known.texts(only_secret=True)

    def holds_secret(self, text: str) -> bool:
        return self._current().redactor().holds_secret(text)

    def read_clusters(self, only: str | None = None) -> str:
        """Add the clusters' Secrets, and return a notice if those of any, or of *only*, cannot be read."""
        found = self._current().blank()
        add_running_clusters(found, self._journal.state, self._adapters)
        self._masker.learn(found)
        return next((notice for name, notice in found.withheld.items() if only in (None, name)), "")

    def _current(self) -> Masker:
        """Return the masker, after reading the lab's files again if the run may have added a secret."""
        with self._masker.learning() as known:
            state = self._journal.state
            written = []
            for record in state.resources.values():
                if record.captures or record.outputs or record.key.kind == "secret":
                    written.append(record.at)
            if written != self._written:
                # A step may have left an env file unreadable. The service that uses the file reports that.
                add_local_secrets(known, self._prepared.desired_state.loaded, state, self._adapters)
                add_service_values(known, self._prepared.plan.desired)
                self._written = written
        return self._masker

    def text(self, text: str) -> str:
        """Return a line of progress with its secrets masked, cut to at most 400 characters."""
        if isinstance(text, WarningNote):
            return WarningNote(self.text(text.message))
        return text if isinstance(text, Idle) else self._current().redactor().text(text)[:_MAX_PROGRESS]

    def around(self, work: SchedulerCallbacks) -> SchedulerCallbacks:
        def act(action: Action, progress: Progress) -> None:
            with self._masking(action.change.key, progress) as report:
                work.act(action, report)

        def gate(key: Key, condition: Condition, progress: Progress) -> None:
            with self._masking(key, progress) as report:
                work.await_gate(key, condition, report)

        return replace(work, act=act, await_gate=gate)

    @contextmanager
    def _masking(self, key: Key, progress: Progress) -> Iterator[Progress]:
        try:
            yield lambda text: progress(self.text(text))
        except ForgeError as error:
            self.mask_error(key, error)
            raise

    def mask_error(self, key: Key, error: ForgeError) -> None:
        """Mask the lab's secrets in a resource's error, in place, and save any tool output that it carries.

        The message keeps the inputs without `secret`, such as a tag. Its detail lines do not.
        """
        if error.detail or not isinstance(error, Interrupted):
            desired = self._prepared.plan.desired.get(key)
            # A command reaches every cluster, and a pod its own. A removed step runs its undo.
            is_command = runs_a_command(desired) if desired else key.kind == "step"
            withheld = self.read_clusters(None if is_command else key.cluster or "")
            if withheld and error.detail:
                error.detail = (withheld,)
        redactor, own = self._current().redactor(), self._masker.redactor(only_secret=True)
        error.what, error.why, error.hint = map(own.text, (error.what, error.why, error.hint))
        error.args = tuple(own.text(str(one)) for one in error.args)
        error.detail = redactor.lines(error.detail)
        if isinstance(error, OperationFailed) and error.log:
            error.hint += save_tool_output(self._prepared.lab, error.log[0], redactor.text(error.log[1]))
