"""Find a lab's existing services, and resolve the names that a user gives to services and replicas.

Observing the services needs neither forge.yaml nor the planner.
"""

import re
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from forge.app import lab as labs
from forge.app.lab import LocatedLab
from forge.errors import ForgeError, UsageError
from forge.plan.interfaces.host import Host
from forge.plan.values import Observed
from forge.spec.compose.project import lab_name
from forge.state.model import State
from praxis_frozen import Frozen

if TYPE_CHECKING:  # `logs` must start without loading the model
    from forge.spec.load import Loaded


class LiveServices(Frozen):
    """The observed services of a lab by name, with the state and the host that they were read from."""

    state: State
    host: Host
    live: Mapping[str, Observed]


def observe_services(
    lab: LocatedLab, open_host: labs.HostFactory = labs.open_host, *, is_quick: bool = False
) -> LiveServices:
    """Observe the lab's services. Raises UsageError FG0401 if the lab is not up.

    Args:
        is_quick: If True, skip the check that each service's network is intact.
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
    """Return the services that *name* stands for: `web-1` and `web-2` for `web`, `my-db` for `my_db`.

    The list is empty if a service has exactly that name, or if none matches.
    """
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


def with_created_replicas(lab: LocatedLab, names: Sequence[str], created: Collection[str]) -> list[str]:
    """Replace the name of each replicated service with those of its replicas that are in *created*.

    If none of its replicas exists, those that forge.yaml declares are used. forge.yaml is read only if a name
    is not in *created*, because a service called `db-2` may not be a replica of `db`.
    """
    if all(name in created for name in names):
        return list(names)
    known = set(created)
    scaled: dict[str, list[str]] = {}
    with suppress(ForgeError):
        loaded = replace(lab, named=tuple(names)).load()
        known.update(one.name for one in loaded.environment.spec.services)
        scaled = _scaled_up_earlier(loaded, created)
    found = []
    for name in names:
        meant = replicas_of(name, sorted(known)) or [name.removeprefix("service/")]
        found += [one for one in meant if one in created] or scaled.get(meant[0]) or meant
    return found


def _scaled_up_earlier(loaded: Loaded, created: Collection[str]) -> dict[str, list[str]]:
    """Return the existing replicas of each Compose service whose files now ask for only one container.

    After `WORKERS=2 praxis-forge up`, a plain `stop worker` must find `worker-1` and `worker-2`.
    """
    compose_names: set[str] = set()
    for project in loaded.compose_projects:
        compose_names.update(map(lab_name, project.services))
    declared = {service.name for service in loaded.environment.spec.services}
    undeclared = sorted(set(created) - declared - compose_names)
    scaled = {}
    for name in compose_names & declared:
        if name not in created and f"{name}-1" in undeclared:
            scaled[name] = replicas_of(name, undeclared)
    return scaled


def services_to_remove(lab: LocatedLab, names: Sequence[str], created: Collection[str]) -> list[str]:
    """Return the *created* services that *names* select. Raises UsageError FG0408 for an unknown name.

    A removal deletes data, so `db` selects `db-2` only if a Compose file says that this is its replica.
    """
    wanted = [lab_name(name.removeprefix("service/")) for name in names]
    if all(name in created for name in wanted):
        return wanted
    loaded = replace(lab, named=tuple(names)).load()
    known = {*created, *(service.name for service in loaded.environment.spec.services)}
    compose_names: set[str] = set()
    for project in loaded.compose_projects:
        compose_names.update(map(lab_name, project.services))
    scaled = _scaled_up_earlier(loaded, created)
    selected = []
    for name in wanted:
        if name in scaled:
            selected += scaled[name]
        elif name in known:
            selected.append(name)
        elif name in compose_names:
            selected += replicas_of(name, sorted(known - compose_names))
        else:
            hint = f"available services: {', '.join(sorted(created)) or 'none'}"
            raise UsageError("FG0408", f"this lab has no service called {name!r}", hint=hint, changed=False)
    return [name for name in selected if name in created]
