"""Find the jobs that a sweep would run on older data as it creates a lab's services. No I/O.

`down` keeps volumes and mounted folders, so the seed of a new lab may meet the user's tables. A lab's file
does not show all that a job reaches, since source code may name a server. So any data of the lab counts.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass
from functools import cache

from forge.plan.service_graph import ServiceGraph
from forge.spec.lifetime import Lifetime
from forge.spec.services import Service


@dataclass(frozen=True, slots=True)
class RiskyStart:
    """A service that may reach older *data*, and is a job or, unless `is_known_job`, may be one."""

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
    data_of = cache(lambda name: older_data(graph.services[name]))
    for name, lifetime in sorted(new.items()):
        is_known_job = lifetime is Lifetime.JOB or was_job.get(name, False)
        if lifetime is Lifetime.SERVER or (name in was_job and not is_known_job):
            continue
        at_risk = [data_of(other) for other in graph.services if other != name]
        if is_known_job or name in failed:
            at_risk.append(data_of(name))
        elif graph.is_only_used(name) and not (data_of(name) and data_of(name) in at_risk):
            continue  # a database or a cache needs no port, and shares its data with nobody
        data = next(filter(None, at_risk), "")
        if data:
            yield RiskyStart(name, data, is_known_job)
