"""`up --watch`: run `up` whenever a file is saved. A save also cancels the waits of the current run."""

import math
import threading
import time
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path

from forge.app.adapters import Adapters
from forge.app.input_files import InputFiles
from forge.app.lab import LocatedLab
from forge.app.run_options import RunListener, RunOptions
from forge.app.up import up
from forge.errors import OperationFailed, Unhealthy
from forge.host.file_lists import Scope, walk
from forge.notes import WarningNote
from forge.plan.data_safety.deletion_policy import SAVE, UP
from forge.plan.data_safety.losses import list_files
from forge.plan.interfaces.progress import Cancel
from forge.plan.reports.run import ActionEvent, ActionEventType, RunOutcome
from forge.plan.resources import ImageResource, ServiceResource
from forge.plan.step_traits import only_waits, waits_for_workloads
from forge.plan.values import Key, Owner, Plan
from forge.spec.problems import ConfigErrors
from forge.spec.procfile import PROCFILES
from forge.state.model import State
from forge.threads import in_background

_POLL_S = 0.02
_SHORT_WAIT_S = 0.3
"""The seconds that a run must have spent in a readiness wait before a saved file may cancel it.

A short wait is allowed to finish, because cancelling would skip the run's later actions.
"""


class LabWatcher:
    """Runs `up` for `up --watch`, and tracks the files whose change should trigger the next run.

    The user has asked only for the first run. A run that a save triggers may therefore delete no data except
    the containers' writable layers, and does not repeat flags such as `--delete-data`.

    While only live-update sources change, the state and the adapters are kept between runs, with what they
    have cached about the clusters, nodes and images.
    """

    def __init__(self, lab: LocatedLab, options: RunOptions) -> None:
        self._files = InputFiles(lab.config, lab.state_dir)
        self._lab = replace(lab, on_read=self._track_included)
        self._included: set[Path] = set()
        self._options = replace(options, open_adapters=self._open_adapters, reload=True)
        self._command = UP
        self._adapters: dict[tuple[str, Owner], Adapters] = {}
        self._known_state: State | None = None
        self._contexts: list[str] = []
        self._procfiles: set[Path] = set()
        self._named_files: dict[Key, set[str]] = {}

    def up(self, listener: RunListener, cancel: Cancel) -> tuple[Plan, RunOutcome]:
        """Run `up` once, and return its plan and outcome.

        A file that is saved during a readiness wait cancels the run. The outcome is then cancelled although
        *cancel* is not set.
        """
        changed = self._files.take_changes()
        for path in self._procfiles.intersection(changed):
            if path not in self._included:
                config = self._lab.config.name
                listener.note(
                    WarningNote(f"{config} does not include {path.name}; repeat the edit in {config}")
                )
        known_state = self._recall(changed)
        run = _Run(listener)
        in_background(partial(run.cancel_with, cancel))
        in_background(partial(run.cancel_when_outdated, self._files))
        layer_files: dict[Key, tuple[str, ...]] = {}

        def on_plan(plan: Plan) -> None:
            self._track(plan)
            layer_files.update((action.change.key, action.change.layer_files) for action in plan.actions)
            run.on_plan(plan)

        def on_event(event: ActionEvent) -> None:
            if event.type is ActionEventType.STARTED and self._command == SAVE:
                self._warn_once(event.key, layer_files.get(event.key, ()), listener)
            run.on_event(event)

        tracking = RunListener(listener.note, on_plan, on_event, run.on_applied)
        attempt = partial(up, self._lab, tracking, run.cancel, command=self._command)
        try:
            try:
                plan, outcome = attempt(replace(self._options, known_state=known_state))
            except OperationFailed:
                if known_state is None:
                    raise
                # The first attempt trusted the last run's records, but a cluster may have stopped since. This
                # one observes the whole lab.
                plan, outcome = attempt(self._options)
        except ConfigErrors as error:
            for problem in error.problems:
                self._files.track(self._lab.root / problem.place.file)
            raise
        finally:
            run.ended.set()
            self._command = SAVE
            self._options = replace(
                self._options, replace=(), deletes_data=False, takes_over=False, repeats_one_offs=False
            )
        if _is_lab_as_recorded(outcome):
            self._known_state = self._lab.store.read()
        return plan, outcome

    def wait(self, cancel: Cancel) -> list[Path]:
        """Block until the lab's files have changed and then stopped changing, and return their paths.

        Return an empty list if cancelled.
        """
        return self._files.wait(cancel)

    def _track_included(self, path: Path) -> None:
        self._included.add(path)
        self._files.track(path)

    def _warn_once(self, service: Key, files: tuple[str, ...], listener: RunListener) -> None:
        """Warn about the files in a container's writable layer that no earlier warning has listed."""
        named = self._named_files.setdefault(service, set())
        new = [path for path in files if path not in named]
        named.update(new)
        if new:
            listener.note(
                WarningNote(
                    f"{service} wrote {list_files(new)} outside its volumes; "
                    "a save that replaces or removes its container deletes such files"
                )
            )

    def _recall(self, changed: list[Path]) -> State | None:
        """Return the last run's state if it can be reused, because only live-update sources have changed.

        It cannot be reused if that run had a failure that makes its records unreliable, or if another command
        has changed the state. In that case, return None and close the adapters that were kept from that run.
        """
        state = self._known_state
        self._known_state = None
        if state is not None and all(map(self._is_source, changed)) and state == self._lab.store.read():
            return state
        for adapters in self._adapters.values():
            adapters.close()
        self._adapters.clear()
        return None

    def _is_source(self, path: Path) -> bool:
        return path != self._lab.config and any(map(path.is_relative_to, self._contexts))

    def _open_adapters(self, lab: LocatedLab, runtime: str, owner: Owner) -> Adapters:
        return self._adapters.setdefault((runtime, owner), Adapters(lab, runtime, owner, self._files.track))

    def _track(self, plan: Plan) -> None:
        self._contexts = []
        for desired in plan.desired.values():
            image = desired.resource
            if isinstance(image, ImageResource) and image.build is not None and image.build.live is not None:
                self._contexts.append(image.build.context)
            for mount in map(Path, desired.watched):
                for path in (mount, *mount.rglob("*")):
                    self._files.track(path)
            for source in map(Path, desired.sources):
                self._files.track_source(source)
                for name, _ in walk(source, Scope.SOURCES, self._lab.state_dir):
                    self._files.track_source(Path(name))
            if isinstance(desired.resource, ServiceResource) and not desired.resource.image:
                self._procfiles = {self._lab.root / name for name in PROCFILES}
        for path in self._procfiles:
            self._files.track(path)


def _is_lab_as_recorded(outcome: RunOutcome) -> bool:
    """Whether the lab's records can be trusted after a run, so that the next run need not observe the lab.

    That is so if every failure was an `Unhealthy` error, and only steps and services failed or were skipped.
    """
    if not all(isinstance(error, Unhealthy) for error in outcome.failed.values()):
        return False
    return all(key.kind in ("step", "service") for key in (*outcome.failed, *outcome.skipped))


class _Run:
    """Follows the events of one `up --watch` run, and cancels the run when a file is saved.

    It cancels only while the run is waiting for readiness, so that no build is lost.
    """

    def __init__(self, listener: RunListener) -> None:
        self.cancel = threading.Event()
        self.ended = threading.Event()
        self._listener = listener
        self._waiting_steps: set[Key] = set()
        self._waiting_since: dict[Key, float] = {}
        """When each running action began to wait. It is infinite while the action is still working."""
        self._is_applied = False

    def on_plan(self, plan: Plan) -> None:
        for key, desired in plan.desired.items():
            if only_waits(desired) or waits_for_workloads(desired):
                self._waiting_steps.add(key)
        self._listener.plan(plan)

    def on_event(self, event: ActionEvent) -> None:
        key = event.key
        if event.type is ActionEventType.STARTED:
            self._waiting_since[key] = time.monotonic() if key in self._waiting_steps else math.inf
        elif event.type in (ActionEventType.ACTED, ActionEventType.GATE):
            self._waiting_since[key] = min(self._waiting_since.get(key, math.inf), time.monotonic())
        elif event.type is not ActionEventType.PROGRESS:
            self._waiting_since.pop(key, None)
        self._listener.event(event)

    def on_applied(self, updated: Mapping[str, str]) -> None:
        self._is_applied = True
        self._listener.applied(updated)

    def cancel_with(self, stop: Cancel) -> None:
        while not stop.is_set():
            if self.ended.wait(_POLL_S):
                return
        self.cancel.set()

    def cancel_when_outdated(self, files: InputFiles) -> None:
        files.wait(self.ended)
        while not self.ended.is_set():
            latest = max(self._waiting_since.copy().values(), default=math.inf)
            if self._is_applied or time.monotonic() - latest > _SHORT_WAIT_S:
                self.cancel.set()
            self.ended.wait(_POLL_S)
