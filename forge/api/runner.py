"""Run the functions behind Forge's commands for the Python API.

Unlike the command line, this prints nothing, installs no signal handlers, and raises failures as exceptions.
"""

import logging
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future, wait
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace

from forge import ctrl_c
from forge.app.adapters import Adapters
from forge.app.lab import LocatedLab
from forge.app.run_options import RunListener, RunOptions
from forge.errors import ForgeError, Interrupted
from forge.notes import WarningNote
from forge.plan.interfaces.progress import Cancel
from forge.plan.reports.run import ActionEvent, RunOutcome
from forge.plan.values import Owner, Plan

type UseCase[T] = Callable[[RunListener, Cancel, RunOptions], T]
type OnEvent = Callable[[ActionEvent], None]

log = logging.getLogger("forge")
log.addHandler(logging.NullHandler())


@dataclass
class Runner:
    """Runs the functions behind Forge's commands on one lab, for the Python API.

    It is thread-safe, and the lab's lock orders the changes.
    """

    lab: LocatedLab
    options: RunOptions
    _running: set[threading.Event] = field(default_factory=set)

    def note(self, text: str) -> None:
        log.log(logging.WARNING if isinstance(text, WarningNote) else logging.INFO, "%s", text)

    @contextmanager
    def reading(self) -> Iterator[RunOptions]:
        """Yield the `RunOptions` for one command, and close the connections that it opened after the block.

        A ForgeError from the block gets its source location, detail and hint as exception notes, so that a
        traceback shows them.
        """
        with ExitStack() as stack:

            def open_adapters(lab: LocatedLab, runtime: str, owner: Owner) -> Adapters:
                adapters = Adapters(lab, runtime, owner)
                stack.callback(adapters.close)
                return adapters

            try:
                yield replace(self.options, open_adapters=open_adapters)
            except ForgeError as error:
                for line in filter(None, (str(error.place or ""), *error.detail, error.hint)):
                    error.add_note(line)
                raise

    def change[T](self, use_case: UseCase[T], on_event: OnEvent | None = None) -> T:
        """Call *use_case*, the function behind a command that changes the lab, and return its result.

        It runs in a thread, so that Ctrl-C cancels it and is raised only once the state is saved.
        """
        cancel, result = threading.Event(), Future[T]()

        def report(event: ActionEvent) -> None:
            log.info("%s %s: %s %s", event.verb, event.key, event.type, event.text)
            if on_event is not None:
                on_event(event)

        def work() -> None:
            try:
                with self.reading() as options:
                    value = use_case(RunListener(self.note, lambda _: None, report), cancel, options)
            except BaseException as error:  # noqa: BLE001 - raised in the caller
                result.set_exception(error)
            else:
                result.set_result(value)

        self._running.add(cancel)
        threading.Thread(target=work, name="forge", daemon=True).start()
        try:
            # The wait has a timeout, because a signal that another thread receives does not wake this one.
            while not result.done():
                wait([result], 0.1)
            return result.result()
        except KeyboardInterrupt:
            cancel.set()
            ctrl_c.pass_on()
            raise
        finally:
            self._running.discard(cancel)
            if not result.done():
                cancel.set()
                wait([result])

    def apply(
        self, use_case: UseCase[tuple[Plan, RunOutcome] | None], on_event: OnEvent | None = None
    ) -> None:
        """Call *use_case*, the function behind a command such as `up`, and require that its run completes.

        Raises the error of the first failed action, or Interrupted if the run did not finish.
        """
        self.change(lambda *arguments: _require_complete(use_case(*arguments)), on_event)

    def interrupt(self) -> None:
        for cancel in tuple(self._running):
            cancel.set()


def _require_complete(ended: tuple[Plan, RunOutcome] | None) -> None:
    if ended is None:
        return
    outcome = ended[1]
    for name, why in outcome.not_ready.items():
        log.warning("%s", WarningNote(f"{name} is not ready: {why}"))
    if outcome.is_complete:
        return
    if outcome.failed:
        first, *others = outcome.failed.values()
        # The failed action changed nothing, but other actions may have. The error must not claim that nothing
        # was changed.
        if first.changed is False and (outcome.done or others):
            first.changed = None
        for other in others:
            first.add_note(f"also {other}")
        raise first
    left = "; ".join(f"{key}: {why}" for key, why in outcome.skipped.items())
    raise Interrupted("FG0406", f"the run did not finish: {left or 'it was stopped'}", signal_number=2)
