"""Wait for the rollouts of restarted workloads."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial

from forge.app.reconcile.executor import interrupt_error
from forge.errors import ForgeError, Interrupted
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Progress
from forge.plan.objects import ObjectRef
from forge.plan.reports.run import ActionEvent, ActionEventType, RunOutcome
from forge.plan.values import Condition, Key, Verb
from forge.retry import Deadline
from forge.scheduler import SchedulerCallbacks
from forge.stack.conditions import WaitState
from forge.stack.pod_status import Rollout
from forge.stack.polling import poll_until

_SLOWEST_POLL_S = 0.5


def await_rollout(kube: Kube, step: Key, ref: ObjectRef, deadline: Deadline, progress: Progress) -> None:
    """Raises Unhealthy FG0767, or Interrupted."""
    rollout = Rollout(kube, ref)
    await_check(rollout.check, partial(rollout.failure, hint=pods_hint(step, ref)), step, deadline, progress)


def pods_hint(step: Key, ref: ObjectRef) -> str:
    return f"run: praxis-forge cluster kubectl {step.cluster} -- -n {ref.namespace} get pods"


def await_check(
    check: Callable[[], tuple[WaitState, str]],
    failure: Callable[[str], ForgeError],
    key: Key,
    deadline: Deadline,
    progress: Progress,
) -> None:
    """Poll until the check is met. Raises the *failure* for its last reason, or Interrupted."""
    state, reason = poll_until(check, _SLOWEST_POLL_S, deadline, progress)
    if state is WaitState.WAITING and not deadline.is_late:
        raise interrupt_error(key)
    if state is not WaitState.MET:
        raise failure(reason if state is WaitState.FAILED else f"timed out: {reason}")


def with_rollouts(
    outcome: RunOutcome, steps: Iterable[Key], work: SchedulerCallbacks, epoch: float
) -> RunOutcome:
    """Pass the gate of each step, after all actions: its new pods may need any of them."""
    for key in steps:

        def emit(happening: ActionEventType, text: str = "", key: Key = key) -> None:
            work.on_event(ActionEvent(work.now() - epoch, key, Verb.WAIT, happening, text))

        others = tuple(done for done in outcome.done if done != key)
        try:
            work.await_gate(key, Condition.HEALTHY, lambda text: emit(ActionEventType.GATE, text))
            emit(ActionEventType.DONE)
        except Interrupted:
            emit(ActionEventType.STOPPED)
            return replace(outcome, done=others, skipped={key: "the run was stopped"}, cancelled=True)
        except ForgeError as error:
            emit(ActionEventType.FAILED, error.why or error.what)
            outcome = replace(outcome, done=others, failed={**outcome.failed, key: error})
    return outcome
