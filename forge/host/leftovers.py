"""Count and remove the containers, networks and KIND nodes of any environment, for `ls` and `gc`.

The volumes that images declare go with them. Named volumes stay, because only the state knew their `keep`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from forge.host.clusters.kind import nodes
from forge.host.engine import Engine, EngineError, volumes
from forge.host.engine.containers import force_remove
from forge.host.engine.errors import operation_failed
from forge.host.engine.labels import MANAGED, key_of, owner_of
from forge.plan.data import is_named_volume
from forge.plan.values import Owner

_MANAGED = ("label", f"{MANAGED}=true")


def count_by_owner(engine: Engine) -> Mapping[Owner, int]:
    owners = [owner_of(container.labels) for container in engine.containers(_MANAGED)]
    owners += [owner_of(network.labels) for network in engine.networks()]
    owners += [owner for cluster, owner in _clusters(engine) for _ in cluster]
    owners += _image_volumes(engine).values()
    return Counter(filter(None, owners))


def remove(engine: Engine, owner: Owner) -> tuple[str, ...]:
    """Remove everything that an environment owns and return the names. Raises OperationFailed."""
    removed = []
    try:
        for container in engine.containers(_MANAGED):
            if owner_of(container.labels) == owner:
                force_remove(engine, container.id)
                removed.append(f"container {container.name}")
        for name, volume_owner in _image_volumes(engine).items():
            if volume_owner == owner:
                volumes.remove(engine, name)
                removed.append(f"volume {name}")
        for cluster, cluster_owner in _clusters(engine):
            if cluster_owner == owner:
                nodes.remove(engine, cluster)
                removed.append(f"cluster {cluster[0].cluster}")
        networks = [network for network in engine.networks() if owner_of(network.labels) == owner]
        engine.call(lambda client: client.network.remove([network.id for network in networks]))
    except EngineError as error:
        what = f"cannot remove the leftovers of environment {owner.environment}"
        raise operation_failed(what, error) from error
    return (*removed, *(f"network {network.name}" for network in networks))


def _image_volumes(engine: Engine) -> dict[str, Owner | None]:
    found = engine.volumes(MANAGED).items()
    return {
        name: owner_of(labels) for name, labels in found if (k := key_of(labels)) and not is_named_volume(k)
    }


def _clusters(engine: Engine) -> list[tuple[tuple[nodes.Node, ...], Owner | None]]:
    """Pair each cluster with the owner of its network, since KIND nodes carry no owner label."""
    networks = nodes.owners(engine)
    return [(cluster, nodes.owner_of(cluster, networks)) for cluster in nodes.find(engine).values()]
