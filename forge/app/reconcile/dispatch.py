"""Route the scheduler's actions to the executor, the restart tracker or the readiness waits."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from forge.app.journal import Journal
from forge.app.reconcile.awaiting import RunWaits
from forge.app.reconcile.executor import Executor
from forge.app.reconcile.link_sync import LinkSync
from forge.app.restarts.code_recorder import CodeRecorder
from forge.app.restarts.tracker import RestartTracker
from forge.plan.interfaces.progress import Progress
from forge.plan.schedule import Task, subject_of, task_of
from forge.plan.step_traits import runs_a_command
from forge.plan.values import Action, Condition, Key


@dataclass(frozen=True, slots=True)
class Dispatcher:
    """The scheduler's callbacks, which pass each action or wait to the object that performs it.

    Attributes:
        on_applied: Called once the updated services and workloads have started, with a mapping from each
            one's name to `reloaded` or `restarted`.
        before_start: Called before a service is started or replaced. It may raise ForgeError.
        after_cluster: Called after each action on a cluster, also a failed one. It may raise ForgeError.
    """

    journal: Journal
    executor: Executor
    links: LinkSync
    restarts: RestartTracker
    awaiting: RunWaits
    code: CodeRecorder
    on_applied: Callable[[Mapping[str, str]], None]
    before_start: Callable[[Key], None]
    after_cluster: Callable[[], None]

    def act(self, action: Action, progress: Progress) -> None:
        key = action.change.key
        match task_of(key):
            case None:
                desired = self.executor.desired.get(key)
                self._follow_jobs(key)
                if key.kind == "service" and desired is not None:
                    self.before_start(key)
                is_command = desired is not None and runs_a_command(desired)
                with (
                    self.awaiting.waits.acting(key, runs_command=is_command),
                    self.code.around(action.change),
                ):
                    try:
                        self.executor.act(action, progress)
                    finally:
                        if key.kind == "cluster":
                            self.after_cluster()
                self._follow_jobs(key)  # the step may have used a new namespace
                self.links.after(action.change)
                self.restarts.note_applied(key, self.journal.state.resources.get(key))
            case Task.RELOAD:
                self.restarts.reload(subject_of(key), progress)
            case Task.REPAIR:
                self.restarts.repair(subject_of(key), progress)
            case Task.RESTART:
                self.restarts.restart(subject_of(key), self.journal.state.resources, progress)
            case task:
                raise ValueError(f"{task} is not an action")

    def await_gate(self, key: Key, condition: Condition, progress: Progress) -> None:
        match task_of(key):
            case None:
                self.awaiting.await_gate(key, condition, progress)
            case Task.AWAIT_LAB:
                self.awaiting.await_lab(self._report_applied)
            case task:
                self.awaiting.await_rollouts(task, subject_of(key))

    def _follow_jobs(self, key: Key) -> None:
        if key.kind == "step" and key in self.executor.desired:
            self.awaiting.jobs.follow(str(key.cluster))

    def _report_applied(self) -> None:
        self.on_applied(self.restarts.updated(self.journal.state.resources))
