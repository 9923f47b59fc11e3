"""Tell a job that has just finished from a worker that quits without its connection. No I/O."""

from collections.abc import Mapping

from forge.fault_run.callers import CallGraph


def possible_jobs(
    exits: Mapping[str, float], graph: CallGraph, target: str, refusal: tuple[float, float]
) -> list[str]:
    """Return the services whose exit with 0 may be the end of their work.

    That is not so for a server. Nor is it for a caller that exits during the refusal, when it can do no work.

    Args:
        exits: The Unix time at which each part exited with 0.
        target: The part that refused its callers.
        refusal: When the refusal began and ended.
    """
    began, ended = refusal
    callers = graph.callers(graph.service_of(target))
    return graph.services_of(
        name
        for name, at in exits.items()
        if name in graph.parts
        and name not in graph.listeners
        and not (graph.service_of(name) in callers and began <= at <= ended)
    )
