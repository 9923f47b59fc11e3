"""`RunOptions` and `RunListener`: the settings and the progress callbacks of commands such as `up`.

They can be imported without the code that plans and applies.
"""

import math
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Protocol

from forge.app import lab as labs
from forge.app.adapters import Adapters, AdaptersFactory
from forge.app.lab import LocatedLab
from forge.app.reconcile.desired import (
    RuntimeFactories,
)
from forge.plan.interfaces import resource_kind
from forge.plan.interfaces.host import Host
from forge.plan.reports.run import ActionEvent
from forge.plan.restarts.planning import JobRepeats
from forge.plan.selection import WHOLE_REACH, Reach
from forge.plan.values import Key, Owner, Plan
from forge.state.model import State
from praxis_frozen import Frozen

if TYPE_CHECKING:
    from forge.app.reconcile.prepare import PreparedPlan

DEFAULT_PARALLEL = 8
"""The default number of plan actions that run at the same time.

They mostly wait for the container engine, so eight keep two cores busy.
"""


class RunListener(Frozen):
    """The callbacks through which a command such as `up` reports its progress.

    Attributes:
        note: Called with each message or warning.
        plan: Called with the plan, before any change.
        event: Called when an action starts, progresses or ends.
        applied: Called when only the uptime checks remain, with a mapping from each updated service or
            workload to `reloaded` or `restarted`.
    """

    note: Callable[[str], None]
    plan: Callable[[Plan], None]
    event: Callable[[ActionEvent], None]
    applied: Callable[[Mapping[str, str]], None] = lambda _: None


class RunGuard(Protocol):
    """The checks with which tests stop an `up`. Each method raises ForgeError to refuse."""

    def check_plan(self, prepared: PreparedPlan) -> None: ...

    def check_start(self, prepared: PreparedPlan, key: Key) -> None: ...


class RunOptions(Frozen):
    """The settings of one `up`, or of a command that is built on it.

    Attributes:
        only: If given, the run is limited to these resources and their dependencies, ignoring autoStart.
        trust_builds: If True, start the image that ran before, even if its parent image or its tag has
            changed.
        reload: If True, copy live updates into the programs that can reload them, instead of restarting
            those.
        repeats_one_offs: If True, run finished Compose services, such as migrations, again. It is False for a
            run after a saved file in watch mode, and for a test or a sweep.
        known_state: The state that the previous run left. If the lab's state is still the same, a live update
            is planned from its records without observing the lab.
        wait: If True, a program that does not become ready fails the run, as with `spec.wait`. So does a
            Compose service that fails when it is run again.
        left_alone: Exited services that the run neither starts nor edits, and images that it does not build.
        builds: If False, use the images that exist, however old, as `--no-build` asks.
        stay_up_s: An upper limit on how long programs without a probe must stay up in the final wait, for a
            caller that then tests them itself.
        deletes_data: If True, `up` may delete the data that its plan lists, as `--delete-data` asks.
        takes_over: If True, mount a volume that another folder has kept, or whose generated secret is gone.
        is_test: If True and the lab is down, it gets empty volumes of its own, which tests delete.
        job_repeats: For which changes a finished job runs again. `up` and `plan` set it from their command.
        guard: If set, it may refuse the plan, or the start of a service.
    """

    parallel: int = DEFAULT_PARALLEL
    timeout_s: float = 600.0
    only: tuple[Key, ...] = ()
    open_host: labs.HostFactory = labs.open_host
    open_adapters: AdaptersFactory = Adapters
    replace: tuple[str, ...] = ()
    rebuild: bool = False
    trust_builds: bool = False
    reload: bool = False
    known_state: State | None = None
    wait: bool = False
    repeats_one_offs: bool = True
    left_alone: frozenset[Key] = frozenset()
    stay_up_s: float = math.inf
    reach: Reach = WHOLE_REACH
    builds: bool = True
    deletes_data: bool = False
    takes_over: bool = False
    is_test: bool = False
    job_repeats: JobRepeats = JobRepeats.FOR_ANY_CHANGE
    guard: RunGuard | None = None

    def factories(self, lab: LocatedLab, owner: Owner) -> RuntimeFactories:
        """Return the functions that open a runtime's host and adapters, and cache them by runtime name."""
        hosts: dict[str, Host] = {}
        adapters: dict[str, resource_kind.LabAdapters] = {}

        def host(runtime: str) -> Host:
            if runtime not in hosts:
                hosts[runtime] = self.open_host(runtime, lab.state_dir)
            return hosts[runtime]

        def lab_adapters(runtime: str) -> resource_kind.LabAdapters:
            if runtime not in adapters:
                adapters[runtime] = self.open_adapters(lab, runtime, owner)
            return adapters[runtime]

        return RuntimeFactories(host, lab_adapters)


DEFAULTS = RunOptions()
