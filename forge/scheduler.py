"""Schedule a plan's actions in dependency order with bounded parallelism.

If an action fails, its dependents are skipped while the others continue. A failed removal does not hold up
the removals that come after it. After cancellation no new action starts. Waiting for readiness does not count
against the parallelism limit. Workers report to a single scheduler thread, so the scheduler needs no lock.
"""

import heapq
import queue
import threading
from collections.abc import Callable, Mapping

from forge.errors import ForgeError, Interrupted
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.reports.run import ActionEvent, ActionEventType, ActionTiming, Idle, RunOutcome
from forge.plan.reports.text import need_text
from forge.plan.step_traits import copies_an_object
from forge.plan.values import Action, Condition, Desired, Key, Need, Verb
from praxis_frozen import Frozen

_EVERY_CONDITION = frozenset(Condition)


class SchedulerCallbacks(Frozen):
    """The functions through which the scheduler executes a plan's actions and reports on them.

    Attributes:
        act: Executes an action. Raises ForgeError if it fails.
        await_gate: Blocks until a resource meets a condition, such as `healthy`. Raises ForgeError if it
            never can, and Interrupted if the run is cancelled.
        now: A monotonic clock, in seconds.
    """

    act: Callable[[Action, Progress], None]
    await_gate: Callable[[Key, Condition, Progress], None]
    on_event: Callable[[ActionEvent], None]
    now: Callable[[], float]


def apply(
    actions: tuple[Action, ...],
    desired: Mapping[Key, Desired],
    work: SchedulerCallbacks,
    *,
    parallel: int,
    cancel: Cancel,
) -> RunOutcome:
    """Run the actions and return the outcome of each.

    ForgeErrors go into the outcome. Any other exception is re-raised once all running actions have ended.
    """
    scheduler = _Scheduler(actions, desired, work, parallel)
    while True:
        if not (cancel.is_set() or scheduler.bug):
            scheduler.begin_ready()
        if scheduler.is_idle:
            break
        scheduler.handle_next()
    if scheduler.bug is not None:
        raise scheduler.bug
    return scheduler.outcome(cancelled=cancel.is_set())


class _WorkerResult(Frozen):
    """A worker thread's report that an action, or the wait for one of its conditions, has ended.

    `condition` is the awaited condition, such as `healthy`, or None for the action itself.
    """

    key: Key
    condition: Condition | None
    error: BaseException | None


class _Scheduler:
    def __init__(
        self,
        actions: tuple[Action, ...],
        desired: Mapping[Key, Desired],
        work: SchedulerCallbacks,
        parallel: int,
    ) -> None:
        self._actions = {action.change.key: action for action in actions}
        self._gates = {action.change.key: _gates(action, actions, desired) for action in actions}
        self._in_order = actions
        self._candidates = list(range(len(actions)))
        """A min-heap of the indexes of the actions that may be ready to start.

        At first it holds every action. An action is added again whenever one of its dependencies makes
        progress.
        """
        self._dependents: dict[Key, list[int]] = {}
        for position, action in enumerate(actions):
            for need in action.after:
                self._dependents.setdefault(need.key, []).append(position)
        self._work = work
        self._parallel = parallel
        self._signals: queue.Queue[_WorkerResult] = queue.Queue()
        self._epoch = work.now()
        self._acting: set[Key] = set()
        # A copy may wait for a step of another cluster, and must not take that step's turn.
        self._uncounted = {key for key in self._actions if key in desired and copies_an_object(desired[key])}
        self._open: dict[Key, int] = {}
        self._reached: dict[Key, frozenset[Condition]] = {}
        self._started: dict[Key, float] = {}
        self._acted: dict[Key, float] = {}
        self._ended: dict[Key, float] = {}
        self._waited_for: dict[Key, Key] = {}
        self._failed: dict[Key, ForgeError] = {}
        self._skipped: dict[Key, str] = {}
        self._last_texts: dict[Key, str] = {}
        self.bug: BaseException | None = None

    @property
    def is_idle(self) -> bool:
        return not self._acting and not any(self._open.values())

    def begin_ready(self) -> None:
        """Start runnable actions and skip those whose dependencies failed."""
        while self._candidates and len(self._acting - self._uncounted) < self._parallel:
            action = self._in_order[heapq.heappop(self._candidates)]
            if action.change.key not in self._started and action.change.key not in self._skipped:
                self._consider(action)

    def _wake_dependents(self, key: Key) -> None:
        for position in self._dependents.get(key, ()):
            heapq.heappush(self._candidates, position)

    def _consider(self, action: Action) -> None:
        lost = next((n for n in action.after if n.key in self._failed or n.key in self._skipped), None)
        if lost is not None and action.change.verb is not Verb.REMOVE:
            fate = "failed" if lost.key in self._failed else "was skipped"
            self._skip(action, ActionEventType.SKIPPED, f"needs {need_text(lost)}, which {fate}")
            self._wake_dependents(action.change.key)
        elif all(map(self._is_satisfied, action.after)):
            self._begin(action)

    def _is_satisfied(self, need: Need) -> bool:
        if need.key not in self._actions:
            return True
        if self._actions[need.key].change.verb is Verb.REMOVE:
            return need.key in self._ended
        return need.condition in self._reached.get(need.key, ())

    def _begin(self, action: Action) -> None:
        key = action.change.key
        self._started[key] = self._elapsed()
        before = [need.key for need in action.after if need.key in self._ended]
        if before:
            self._waited_for[key] = max(before, key=lambda k: self._ended[k])
        self._acting.add(key)
        self._emit(action, ActionEventType.STARTED)
        if action.change.verb is Verb.WAIT:
            self._signals.put(_WorkerResult(key, None, None))
        else:
            self._spawn(
                key, None, lambda: self._work.act(action, self._progress(action, ActionEventType.PROGRESS))
            )

    def handle_next(self) -> None:
        """Wait for the next result from a worker thread, and record it.

        A finished action starts its readiness checks. The action is done once all of them have passed.
        """
        signal = self._signals.get()
        action, now = self._actions[signal.key], self._elapsed()
        self._wake_dependents(signal.key)
        if signal.condition is None:
            self._acting.discard(signal.key)
            self._acted[signal.key] = now
        else:
            self._open[signal.key] -= 1
        if signal.error is not None:
            self._handle_error(action, signal.error, now)
            return
        if signal.condition is None:
            self._open_gates(action)
        else:
            self._reached[signal.key] = self._reached.get(signal.key, frozenset()) | {signal.condition}
        if (
            not self._open.get(signal.key)
            and signal.key not in self._failed
            and signal.key not in self._skipped
        ):
            self._ended[signal.key] = now
            self._emit(action, ActionEventType.DONE)

    def _handle_error(self, action: Action, error: BaseException, now: float) -> None:
        key = action.change.key
        if isinstance(error, Interrupted):
            self._skip(action, ActionEventType.STOPPED, "the run was stopped")
        elif not isinstance(error, ForgeError):
            self.bug = self.bug or error
        elif key not in self._failed:
            self._failed[key] = error
            self._emit(action, ActionEventType.FAILED, error.why or error.what)
        self._ended.setdefault(key, now)

    def _open_gates(self, action: Action) -> None:
        key, gates = action.change.key, self._gates[action.change.key]
        if not gates:
            self._reached[key] = _EVERY_CONDITION
            return
        self._emit(action, ActionEventType.ACTED)
        self._open[key] = len(gates)
        for condition in sorted(gates):
            self._spawn(key, condition, lambda c=condition: self._await(action, c))  # type: ignore[misc]

    def _await(self, action: Action, condition: Condition) -> None:
        self._work.await_gate(action.change.key, condition, self._progress(action, ActionEventType.GATE))

    def _spawn(self, key: Key, condition: Condition | None, call: Callable[[], None]) -> None:
        def run() -> None:
            error: BaseException | None = None
            try:
                call()
            except BaseException as raised:  # noqa: BLE001 - the scheduler re-raises unexpected errors
                error = raised
            self._signals.put(_WorkerResult(key, condition, error))

        threading.Thread(target=run, name=f"{key} {condition or 'action'}", daemon=True).start()

    def _skip(self, action: Action, happening: ActionEventType, why: str) -> None:
        if action.change.key not in self._skipped:
            self._skipped[action.change.key] = why
            self._emit(action, happening, why)

    def _progress(self, action: Action, happening: ActionEventType) -> Progress:
        return lambda text: self._emit(action, happening, text)

    def _emit(self, action: Action, happening: ActionEventType, text: str = "") -> None:
        key = action.change.key
        if happening is ActionEventType.PROGRESS:
            self._last_texts[key] = text
        elif happening in (ActionEventType.ACTED, ActionEventType.DONE) and isinstance(
            self._last_texts.get(key), Idle
        ):
            text = self._last_texts[key]
        self._work.on_event(ActionEvent(self._elapsed(), key, action.change.verb, happening, text))

    def _elapsed(self) -> float:
        return self._work.now() - self._epoch

    def outcome(self, *, cancelled: bool) -> RunOutcome:
        for key in self._actions:
            if key not in self._ended:
                self._skipped.setdefault(key, "the run was stopped")
        return RunOutcome(
            done=tuple(k for k in self._ended if k not in self._failed and k not in self._skipped),
            failed=dict(self._failed),
            skipped=dict(self._skipped),
            timings={
                key: ActionTiming(
                    self._started[key], self._acted.get(key, end), end, self._waited_for.get(key)
                )
                for key, end in self._ended.items()
            },
            cancelled=cancelled,
        )


def _gates(
    action: Action, actions: tuple[Action, ...], desired: Mapping[Key, Desired]
) -> frozenset[Condition]:
    """Return the conditions, such as started or healthy, to wait for after an action has run.

    For a service, they are the conditions that its dependents need, and its own readiness. A wait task gets
    STARTED. Removals and other kinds of resource get none.
    """
    key = action.change.key
    wanted = desired.get(key)
    if wanted is None and action.change.verb is Verb.WAIT:  # a wait that is an action of its own
        return frozenset({Condition.STARTED})
    if wanted is None or action.change.verb is Verb.REMOVE or not key.traits.has_gates:
        return frozenset()
    asked = {need.condition for other in actions for need in other.after if need.key == key}
    return frozenset(asked | {Condition.HEALTHY if wanted.gated else Condition.STARTED})
