"""Labelled volumes: named ones, and one for each path that a service's image declares.

They outlive containers, so a run that is killed between removing and creating one loses nothing. Containers
of earlier releases have anonymous volumes, which cannot be labelled afterwards. Before such a container is
removed, an empty labelled volume is created that points to the anonymous one.
"""

from __future__ import annotations

import hashlib
import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping

from forge.host.engine import errors
from forge.host.engine.client import Engine
from forge.host.engine.errors import EngineError
from forge.host.engine.labels import DATA_IN, ENVIRONMENT_ID, Labels, key_of, owner_of, resource_labels
from forge.host.engine.models import ContainerInfo
from forge.plan.data import image_volume_key
from forge.plan.resources import Mount, ServiceResource
from forge.plan.values import Key, Observed, Owner, Phase

_ANONYMOUS = re.compile(r"[0-9a-f]{64}")


def observe(
    found: Mapping[str, Labels], containers: Iterable[ContainerInfo], owner: Owner, wanted: Mapping[Key, str]
) -> Iterator[Observed]:
    """Yield the owner's volumes among those *found*, its anonymous ones, and any with a wanted name."""
    keys = {name: key for key, name in wanted.items() if key.kind == "volume"}
    for name, labels in found.items():
        is_ours = labels.get(ENVIRONMENT_ID) == owner.environment_id
        if key := keys.get(name) or (key_of(labels) if is_ours else None):
            yield Observed(key, owner if is_ours else owner_of(labels), None, Phase.PRESENT, id=name)
    for container in containers:
        for key, _ in _anonymous(container) if owner_of(container.labels) == owner else ():
            yield Observed(key, owner, None, Phase.PRESENT, id=_name(key, owner))


def ensure(engine: Engine, key: Key, name: str, owner: Owner, data_in: str | None = None) -> str:
    """Create the volume unless it exists. Returns the name of the volume that has the data."""
    if (labels := engine.volume(name)) is None:
        labels = resource_labels(key, owner, "") | ({DATA_IN: data_in} if data_in else {})
        try:
            engine.run("volume", "create", *(f"--label={k}={v}" for k, v in labels.items()), name)
        except EngineError as error:
            raise errors.operation_failed(f"cannot create {key}", error) from None
    return labels.get(DATA_IN, name)


def for_image(engine: Engine, service: ServiceResource, owner: Owner) -> Iterator[Mount]:
    """Provide a volume for each path that the image declares and the service does not mount itself."""
    declared = set(map(_normal, engine.image_volumes(service.image)))
    for target in sorted(declared - {_normal(mount.target) for mount in service.mounts}):
        key = image_volume_key(service.name, target)
        yield Mount(ensure(engine, key, _name(key, owner), owner), target, volume=True)


def keep_anonymous(engine: Engine, container: ContainerInfo) -> None:
    """Point to a container's anonymous volumes, so that they are found after it is removed."""
    if owner := owner_of(container.labels):
        for key, name in _anonymous(container):
            ensure(engine, key, _name(key, owner), owner, name)


def remove(engine: Engine, name: str) -> None:
    """Remove a volume, if it exists, after the one that it points to."""
    for one in filter(None, ((engine.volume(name) or {}).get(DATA_IN), name)):
        try:
            engine.run("volume", "rm", one)
        except EngineError as error:
            if not error.not_found:
                raise errors.operation_failed(f"cannot remove volume {one}", error) from None


def _anonymous(container: ContainerInfo) -> Iterator[tuple[Key, str]]:
    service = key_of(container.labels)
    for target, name in container.volumes.items():
        if service and _ANONYMOUS.fullmatch(name):
            yield image_volume_key(service.name, _normal(target)), name


def _name(key: Key, owner: Owner) -> str:
    suffix = hashlib.sha256(f"{owner.environment_id} {key}".encode()).hexdigest()[:12]
    return f"{owner.environment}_{key.name.partition('/')[0]}_{suffix}"


def _normal(target: str) -> str:
    return posixpath.normpath("/" + target.lstrip("/"))
