"""Count and remove the containers, networks and KIND nodes of any environment, for `ls` and `gc`.

The volumes that images declare are removed too. Named volumes stay, because only the lab's state file knew
which of them were marked `keep`.
"""

from collections import Counter
from collections.abc import Mapping

from forge.host.clusters.kind import nodes
from forge.host.engine import Engine, EngineError, volumes
from forge.host.engine.containers import force_remove
from forge.host.engine.disks import EngineDisks
from forge.host.engine.errors import operation_failed
from forge.host.engine.labels import MANAGED, ONE_OFF, key_of, owner_of
from forge.host.engine.models import ContainerInfo, NetworkInfo
from forge.plan.services.volumes import is_named_volume
from forge.plan.values import Owner

_MANAGED = ("label", f"{MANAGED}=true")


def count_by_owner(engine: Engine) -> Mapping[Owner, int]:
    owners = [owner_of(container.labels) for container in engine.containers(_MANAGED)]
    owners += [owner_of(network.labels) for network in engine.networks()]
    owners += [owner for cluster, owner in _clusters(engine) for _ in cluster]
    owners += _image_volumes(engine).values()
    return Counter(filter(None, owners))


def names(engine: Engine, owner: Owner) -> tuple[str, ...]:
    """Describe the containers, volumes, clusters and networks that a lab has left on the engine.

    Each entry looks like `container NAME`. Named volumes are not listed.
    """
    found = [f"container {container.name}" for container in _containers(engine, owner)]
    found += [f"volume {name}" for name, one in _image_volumes(engine).items() if one == owner]
    found += [f"cluster {cluster[0].cluster}" for cluster, one in _clusters(engine) if one == owner]
    found += [f"network {network.name}" for network in _networks(engine, owner)]
    return tuple(found)


def remove(engine: Engine, owner: Owner) -> tuple[str, ...]:
    """Remove an environment's containers, clusters, networks and image volumes, and return their names.

    Named volumes are kept. Raises OperationFailed.
    """
    removed = names(engine, owner)
    try:
        for container in _containers(engine, owner):
            volumes.keep_data(engine, container)
            force_remove(engine, container.id, with_volumes=ONE_OFF in container.labels)
        EngineDisks(engine, is_rootless=lambda: False).detach_kept(owner)  # a rootless engine has no disks
        for name, volume_owner in _image_volumes(engine).items():
            if volume_owner == owner:
                volumes.remove(engine, name)
        for cluster, cluster_owner in _clusters(engine):
            if cluster_owner == owner:
                nodes.remove(engine, cluster)
        for network in _networks(engine, owner):
            engine.remove_network(network.id)
    except EngineError as error:
        what = f"cannot remove the leftovers of environment {owner.environment}"
        raise operation_failed(what, error) from error
    return removed


def _containers(engine: Engine, owner: Owner) -> list[ContainerInfo]:
    return [container for container in engine.containers(_MANAGED) if owner_of(container.labels) == owner]


def _networks(engine: Engine, owner: Owner) -> list[NetworkInfo]:
    return [network for network in engine.networks() if owner_of(network.labels) == owner]


def _image_volumes(engine: Engine) -> dict[str, Owner | None]:
    found = engine.volumes(MANAGED)
    inside_named = volumes.inside_named(found, engine.containers(_MANAGED))
    owners = {}
    for name, labels in found.items():
        key = key_of(labels)
        if key is not None and not is_named_volume(key) and name not in inside_named:
            owners[name] = owner_of(labels)
    return owners


def _clusters(engine: Engine) -> list[tuple[tuple[nodes.Node, ...], Owner | None]]:
    """Pair each cluster with the lab that its network or mark names, as KIND nodes have no owner label."""
    networks = nodes.owners(engine)
    return [(cluster, nodes.owner_of(cluster, networks)) for cluster in nodes.find(engine).values()]
