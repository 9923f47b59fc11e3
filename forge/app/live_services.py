"""Find the services that a lab has now. It needs neither forge.yaml nor the planner."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from forge.app import lab as labs
from forge.app.lab import Lab
from forge.errors import UsageError
from forge.plan.interfaces.host import Host
from forge.plan.values import Observed
from forge.spec.compose.project import lab_name
from forge.state.model import State


@dataclass(frozen=True, slots=True)
class LiveServices:
    """A lab's existing services, by name."""

    state: State
    host: Host
    live: Mapping[str, Observed]


def observe_services(
    lab: Lab, open_host: labs.HostFactory = labs.open_host, *, is_quick: bool = False
) -> LiveServices:
    """Observe the lab's services. Raises UsageError FG0401 if the lab is not up.

    Args:
        is_quick: Do not check whether their network is intact.
    """
    state = lab.state()
    host = open_host(state.runtime, lab.state_dir)
    names = {key: record.name for key, record in state.resources.items() if key.kind == "service"}
    observe = host.observe_services if is_quick else host.observe
    observed = observe(state.owner, names)
    live = {k.name: o for k, o in observed.items() if k.kind == "service" and o.owner == state.owner}
    return LiveServices(state, host, live)


def select_services(found: LiveServices, names: Sequence[str]) -> tuple[Observed, ...]:
    """Return the named services, or all. Raises UsageError FG0408 for an unknown name."""
    unknown = [name for name in names if name not in found.live]
    if unknown:
        there = ", ".join(sorted(found.live)) or "none"
        raise UsageError(
            "FG0408",
            f"this lab has no service called {', '.join(map(repr, unknown))}",
            hint=f"available services: {there}",
            changed=False,
        )
    return tuple(found.live[name] for name in dict.fromkeys(names or sorted(found.live)))


def replicas_of(name: str, services: Collection[str]) -> list[str]:
    """Return `web-1` and `web-2` for `web`, or `my-db` for `my_db`, unless a service has that very name."""
    name = name.removeprefix("service/")
    if name in services:
        return []
    if re.fullmatch(r"[\w.-]+", name):  # not a pattern
        name = lab_name(name)
    if name in services:
        return [name]
    return [service for service in services if re.fullmatch(rf"{re.escape(name)}-\d+", service)]


def with_replicas(names: Sequence[str], services: Collection[str]) -> list[str]:
    """Replace the name of each replicated service with those of its replicas."""
    found = []
    for name in names:
        found += replicas_of(name, services) or [name]
    return found
