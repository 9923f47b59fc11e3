"""The list of built-in strategies and controllers."""

from __future__ import annotations

from forge.embedded.api.auth.reviews import Judges
from forge.embedded.api.cluster import Cluster
from forge.embedded.api.controllers import accounts, bootstrap, crds, event_ttl, gc, namespaces
from forge.embedded.api.controllers.runner import Controller
from forge.embedded.api.strategies import access, config, definitions, others, pods, services, workloads


def load() -> None:
    """Ensure that every strategy is registered, which happens on import."""
    _ = (access, config, definitions, others, pods, services, workloads)


def controllers(cluster: Cluster, judges: Judges) -> tuple[Controller, ...]:
    """Create the API server's controllers, in the order of their first run."""
    return (
        bootstrap.Keeper(cluster),
        namespaces.Furnisher(cluster),
        namespaces.Terminator(cluster),
        crds.Establisher(cluster),
        gc.Collector(cluster),
        accounts.TokenFiller(cluster, judges),
        accounts.Aggregator(cluster),
        event_ttl.Sweeper(cluster),
    )
