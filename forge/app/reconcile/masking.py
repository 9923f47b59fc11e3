"""Mask secrets in the progress and errors of a run, which quote tools, API servers and logs."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from copy import deepcopy
from dataclasses import replace

from forge.app.adapters import namespaces
from forge.app.journal import Journal
from forge.app.lab import DIRECTORY
from forge.app.reconcile.prepare import PreparedPlan
from forge.app.secrets import add_cluster_secrets, add_service_values, captured_secrets, local_secrets
from forge.errors import ForgeError, OperationFailed, Unhealthy
from forge.host.files import LabFiles
from forge.notes import WarningNote
from forge.plan.interfaces.progress import Progress
from forge.plan.reports.run import Idle
from forge.plan.values import Action, Condition, Key
from forge.scheduler import SchedulerCallbacks
from forge.spec.redaction.origins import KnownValues

_MAX_PROGRESS = 400
"""The longest line of progress, in characters. Lines are masked before they are cut."""


class RunMasking:
    """Masks a run's progress and errors. It reloads the secrets whenever the run may have added one."""

    def __init__(self, prepared: PreparedPlan, journal: Journal) -> None:
        self._prepared = prepared
        self._journal = journal
        self._adapters = prepared.factories.adapters(prepared.plan.runtime)
        self._known = captured_secrets(journal.state)
        self._redactor = self._known.redactor()
        self._written: list[float] | None = None
        self._lock = threading.Lock()

    def secrets(self) -> KnownValues:
        # A step may have left an env file unreadable. The service that uses the file reports that, and
        # masking goes on with the secrets that are already known.
        with self._lock, suppress(ForgeError):
            state = self._journal.state
            written = []
            for record in state.resources.values():
                if record.captures or record.outputs or record.key.kind == "secret":
                    written.append(record.at)
            if written != self._written:
                self._known = local_secrets(self._prepared.desired_state.loaded, state, self._adapters)
                add_service_values(self._known, self._prepared.plan.desired)
                self._redactor = self._known.redactor()
                self._written = written
        return self._known

    def text(self, text: str) -> str:
        """Return a line of progress with its secrets masked, cut to at most 400 characters."""
        if isinstance(text, WarningNote):
            return WarningNote(self.text(text.message))
        self.secrets()
        return text if isinstance(text, Idle) else self._redactor.text(text)[:_MAX_PROGRESS]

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

        The message keeps values that are not known to be secret, such as a port. In the error's detail lines,
        those values are masked too.
        """
        known = deepcopy(self.secrets()).with_possible()
        # The detail of such an error quotes a pod's log, which may contain the cluster's Secrets.
        if key.cluster is not None and isinstance(error, Unhealthy) and error.detail:
            with suppress(ForgeError):
                spaces = namespaces(self._adapters, self._journal.state, key.cluster)
                add_cluster_secrets(known, self._adapters.kube(key.cluster), spaces)
        sentences = error.what, error.why, error.hint
        error.what, error.why, error.hint = map(known.redactor(only_secret=True).text, sentences)
        error.args = tuple(known.redactor(only_secret=True).text(str(one)) for one in error.args)
        error.detail = known.redactor().lines(error.detail)
        if isinstance(error, OperationFailed) and error.log:
            error.hint += self._save_log(error.log[0], known.redactor().text(error.log[1]))

    def _save_log(self, name: str, text: str) -> str:
        """Save a failed tool's output in the state directory, and return a suffix for the error's hint.

        The suffix gives the file's path, or says why the file could not be written.
        """
        lab = self._prepared.lab
        path = f"logs/{name}.failed.log"
        try:
            LabFiles(lab.root, lab.state_dir).write(f"{DIRECTORY}/{path}", text.encode(), 0o600)
        except ForgeError as error:
            return f"; the whole output could not be saved: {error.why}"
        return f"; the whole output is in {lab.state_dir / path}"
