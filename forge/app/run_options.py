"""`RunOptions` and `RunListener`: the settings and the progress callbacks of commands such as `up`.

They can be imported without the code that plans and applies.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from forge.app import lab as labs
from forge.app.adapters import Adapters, AdaptersFactory
from forge.app.lab import LocatedLab
from forge.app.reconcile.desired import (
    RuntimeFactories,
)
from forge.plan.interfaces import resource_kind
from forge.plan.interfaces.host import Host
from forge.plan.reports.run import ActionEvent
from forge.plan.selection import WHOLE_REACH, Reach
from forge.plan.values import Key, Owner, Plan
from forge.state.model import State

DEFAULT_PARALLEL = 8
"""The default number of plan actions that run at the same time.

They mostly wait for the container engine, so eight keep two cores busy.
"""


@dataclass(frozen=True, slots=True)
class RunListener:
    """Progress callbacks for a command. `plan` is called once, before any change.

    `applied` is called when only the uptime checks remain, with what was `reloaded` or `restarted`.
    """

    note: Callable[[str], None]
    plan: Callable[[Plan], None]
    event: Callable[[ActionEvent], None]
    applied: Callable[[Mapping[str, str]], None] = lambda _: None


@dataclass(frozen=True, slots=True)
class RunOptions:
    """Settings of a run. `only` limits it to these resources and their dependencies, ignoring autoStart.

    Attributes:
        trust_builds: Start the image that ran before, even if its parent or its tag has changed.
        reload: Copy live updates into the programs that reload them, instead of restarting those.
        repeats_one_offs: Run the finished Compose services again. A save, a test and a sweep do not.
        known_state: If the state is still this, a live update is planned from its records.
        wait: A program that does not become ready is a failure, as with `spec.wait`. So is a failed repeat.
        left_alone: Exited services that the run neither starts nor edits, and images that it does not build.
        builds: If false, use the images that exist, however old, as `--no-build` asks.
        stay_up_s: Shortens the last wait for programs without a probe, for a caller that then tests them
            itself.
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

    def factories(self, lab: LocatedLab, owner: Owner) -> RuntimeFactories:
        """Return factories that open each runtime's host and adapters once."""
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
