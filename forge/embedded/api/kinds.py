"""Register the validation and defaulting strategies of built-in kinds, and create the API's controllers."""

from forge.embedded.api.auth.reviews import AuthServices
from forge.embedded.api.cluster import Cluster
from forge.embedded.api.controllers import accounts, bootstrap, crds, event_ttl, gc, namespaces
from forge.embedded.api.controllers.runner import Controller
from forge.embedded.api.strategies import access, config, definitions, others, pods, services, workloads


def load() -> None:
    """Ensure that the strategy of every built-in kind is registered.

    Importing this module already registers them, so the call itself does nothing.
    """
    _ = (access, config, definitions, others, pods, services, workloads)


def controllers(cluster: Cluster, auth: AuthServices) -> tuple[Controller, ...]:
    """Create the API server's controllers, in the order of their first run."""
    return (
        bootstrap.BootstrapController(cluster),
        namespaces.NamespaceDefaultsController(cluster),
        namespaces.NamespaceDeletionController(cluster),
        crds.CrdController(cluster),
        gc.GarbageCollector(cluster),
        accounts.TokenSecretController(cluster, auth),
        accounts.RoleAggregationController(cluster),
        event_ttl.EventTtlController(cluster),
    )
