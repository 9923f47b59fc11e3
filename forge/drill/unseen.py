"""List the running services and replicas for which a drill's pass does not speak. No I/O."""

from forge.drill.outcomes import DrillResult, PairOutcome


def unseen_recoveries(result: DrillResult) -> list[str]:
    """Return a phrase for each running service or replica that was not seen to recover."""
    return list(_unseen(result).values())


def unseen_services(result: DrillResult) -> set[str]:
    """Return the services that were not seen to recover, or of which a replica was not."""
    return {result.graph.parts[name].service for name in _unseen(result)}


def _unseen(result: DrillResult) -> dict[str, str]:
    """A part was seen if it connected again after an outage. A target that calls nobody was seen too."""
    graph = result.graph
    recovered = [pair for pair in result.pairs if pair.outcome is PairOutcome.RECOVERED]
    drilled = {row.target.part.name for row in result.rows if row.refusals}
    callers = graph.services_of(call.caller for call in graph.calls)
    unseen = {}
    for name, part in sorted(graph.parts.items()):
        own = [pair for pair in recovered if pair.caller == part.service]
        missed = [pair.dependency for pair in own if name in pair.absent_replicas]
        if not own and (name not in drilled or part.service in callers):
            unseen[name] = name
        elif missed:
            unseen[name] = f"{name} (no new call to {' or '.join(missed)})"
        elif own and part.pods > 1:
            unseen[name] = f"each of the {part.pods} pods of {name} (their calls are seen as one)"
        elif name in result.always_erring and not all(pair.had_failures for pair in own):
            unseen[name] = f"{name} (it connected again, but logs errors even without an outage)"
    return unseen
