"""Find the jobs that a sweep would run on older data as it creates a lab's services. No I/O.

`down` keeps volumes and mounted folders, so the seed of a new lab may meet the user's tables.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass

from forge.plan.service_graph import ServiceGraph
from forge.spec.lifetime import Lifetime
from forge.spec.services import Service


@dataclass(frozen=True, slots=True)
class RiskyStart:
    """A service that can reach older *data*, and is a job or, unless `is_known_job`, may be one."""

    service: str
    data: str
    is_known_job: bool


def risky_starts(
    graph: ServiceGraph,
    new: Mapping[str, Lifetime],
    was_job: Mapping[str, bool],
    older_data: Callable[[Service], str],
    failed: Collection[str] = (),
) -> Iterator[RiskyStart]:
    """Yield each of the *new* services that a sweep may not start.

    Args:
        new: Those that do not exist, or have failed without ever completing.
        was_job: What earlier labs of the same folder showed.
        older_data: Names some data of a service, or returns "".
        failed: Those that have failed without listening, and so are no database.
    """
    for name, lifetime in sorted(new.items()):
        if lifetime is Lifetime.SERVER:
            continue
        is_known_job = lifetime is Lifetime.JOB or was_job.get(name, False)
        if is_known_job or (name in failed and name not in was_job):
            used = graph.maybe_set_up_by(name) | graph.unconnected() | {name}
        elif name in was_job:
            continue
        else:  # its own data proves nothing: a database needs no port
            used = graph.used_by(name)
        for reached in sorted(graph.reached_through(used)):
            data = older_data(graph.services[reached])
            if data:
                yield RiskyStart(name, data, is_known_job)
                break
