"""Find the jobs that a sweep would run on older data as it creates a lab's services. No I/O.

`down` keeps volumes and mounted folders, so the seed of a new lab may meet the user's tables. A lab's file
does not show all that a job reaches, since source code may name a server. So any data of the lab counts.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass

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
    possible_jobs = {}
    for name, lifetime in sorted(new.items()):
        if lifetime is Lifetime.SERVER:
            continue
        if lifetime is Lifetime.JOB or was_job.get(name):
            possible_jobs[name] = True
        elif name not in was_job and (name in failed or not graph.looks_like_a_store(name)):
            possible_jobs[name] = False
    if not possible_jobs:
        return
    data = next(filter(None, map(older_data, graph.services.values())), "")
    if data:
        yield from (RiskyStart(name, data, is_known) for name, is_known in possible_jobs.items())
