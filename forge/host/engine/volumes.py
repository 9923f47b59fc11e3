"""Create, observe and remove a lab's volumes: named ones, and one for each VOLUME of a service's image.

They are labelled and outlive containers, so no data is lost if Forge is killed between removing a container
and creating its successor. An existing container may have anonymous volumes, which cannot be labelled
afterwards. Before such a container is removed, an empty labelled volume is created whose label names the
anonymous one.

A VOLUME that lies below one of the service's writable mounts would hide that part of the mount. Below a host
directory, Forge mounts the matching subdirectory instead. Below a named volume, Forge creates a "part": an
extra volume that is kept, reused and deleted with the named one.

A Compose service may rely on the hiding, as with node_modules, so it gets an extra volume below a host
directory too. Forge reuses that volume, and never deletes it.
"""

import hashlib
import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping

from forge.host.engine import errors
from forge.host.engine.client import Engine
from forge.host.engine.errors import EngineError
from forge.host.engine.labels import (
    COMPOSE_VOLUME,
    DATA_IN,
    ENVIRONMENT_ID,
    MANAGED,
    PART_OF,
    SIZE,
    Labels,
    key_of,
    owner_of,
    resource_labels,
)
from forge.host.engine.models import ContainerInfo
from forge.plan.resources import Mount, ServiceResource
from forge.plan.services.volumes import image_volume_key, is_named_volume
from forge.plan.values import Key, Observed, Owner, Phase

_ANONYMOUS = re.compile(r"[0-9a-f]{64}")


def observe(
    found: Mapping[str, Labels], containers: Iterable[ContainerInfo], owner: Owner, wanted: Mapping[Key, str]
) -> Iterator[Observed]:
    """Yield the lab's volumes as observed resources, and any other volume that has a name in *wanted*.

    *found* has the labels of the engine's volumes, by name. The lab's volumes are those with its labels, and
    the anonymous volumes of its containers. The extra volumes that are kept and deleted together with a named
    volume are left out.
    """
    keys = {name: key for key, name in wanted.items() if key.kind == "volume"}
    containers = [container for container in containers if owner_of(container.labels) == owner]
    parts = inside_named(found, containers)
    for name, labels in found.items():
        if name in parts:
            continue
        is_ours = labels.get(ENVIRONMENT_ID) == owner.environment_id
        if key := keys.get(name) or (key_of(labels) if is_ours else None):
            size = int(labels.get(SIZE, 0)) if is_named_volume(key) else None
            yield Observed(
                key,
                owner if is_ours else owner_of(labels),
                None,
                Phase.PRESENT,
                id=name,
                size=size,
                compose_name=labels.get(COMPOSE_VOLUME, ""),
            )
    for container in containers:
        for key, name in _anonymous(container):
            if name not in parts:
                yield Observed(key, owner, None, Phase.PRESENT, id=_name(key, owner))
        for key, _, _, name in _below_folders(container):
            yield Observed(key, owner, None, Phase.PRESENT, id=name, kept=True)


def inside_named(found: Mapping[str, Labels], containers: Iterable[ContainerInfo]) -> set[str]:
    """Return the names of the extra volumes that belong to a named volume or to a mounted host folder.

    Such a volume holds an image's VOLUME path below that mount, or the disk image of a volume with a size. It
    is not a lab resource of its own.
    """
    names = {labels.get(DATA_IN, name) for name, labels in found.items() if PART_OF in labels}
    for container in containers:
        names.update(name for _, _, name in _shadowing(container))
    return names | {name for name, labels in found.items() if labels.get(DATA_IN) in names}


def ensure(
    engine: Engine,
    key: Key,
    name: str,
    owner: Owner,
    data_in: str | None = None,
    *,
    tmpfs: str | None = None,
    compose_name: str = "",
) -> str:
    """Create the lab's volume *name* unless it exists, and return the name of the volume to mount.

    That is usually *name*. But an anonymous volume cannot be labelled, so Forge keeps track of one through an
    empty labelled volume whose label names it. For such a volume, the anonymous volume's name is returned.
    Passing *data_in*, an anonymous volume's name, creates one.
    """
    options = {"type": "tmpfs", "device": "tmpfs", "o": tmpfs} if tmpfs else {}
    labels = resource_labels(key, owner, "")
    if compose_name:
        labels[COMPOSE_VOLUME] = compose_name
    return _ensure(engine, name, labels, data_in, str(key), **options)


def _ensure(engine: Engine, name: str, labels: Labels, data_in: str | None, what: str, **options: str) -> str:
    existing = engine.volume(name)
    if existing is not None:
        return existing.get(DATA_IN, name)
    labels = {**labels, DATA_IN: data_in} if data_in else labels
    try:
        engine.call(lambda docker: docker.volume.create(name, labels=dict(labels), options=options))
    except EngineError as error:
        raise errors.operation_failed(f"cannot create {what}", error) from None
    return data_in or name


def _ensure_part(engine: Engine, whole: str, path: str, owner: Owner, data_in: str | None = None) -> str:
    """Create the extra volume for an image's VOLUME at *path* below another mount, unless it exists.

    *whole* is the name of the named volume that is mounted above it, or `_folder_name` for a host folder.
    Returns the name of the volume that has the data. The extra volume has no resource key, so plans do not
    list it.
    """
    name = _part_name(whole, path)
    return _ensure(engine, name, _part_labels(whole, owner), data_in, f"the part {path} of volume {whole}")


def ensure_companion(engine: Engine, name: str, whole: str, owner: Owner) -> None:
    """Create the volume *name*, labelled so that it is kept and deleted with the named volume *whole*."""
    _ensure(engine, name, _part_labels(whole, owner), None, f"volume {name}")


def _part_labels(whole: str, owner: Owner) -> Labels:
    return {MANAGED: "true", ENVIRONMENT_ID: owner.environment_id, PART_OF: whole}


def _part_name(whole: str, path: str) -> str:
    return f"{whole}.{hashlib.sha256(path.encode()).hexdigest()[:12]}"


def for_image(engine: Engine, service: ServiceResource, owner: Owner) -> Iterator[Mount]:
    """Yield the mounts that a service needs for its anonymous volumes and its image's VOLUME paths.

    Paths at which the service already mounts something are skipped. Most mounts are labelled volumes, which
    are created as needed. A VOLUME below a writable host folder may get that folder's subdirectory instead.
    """
    anonymous = set(map(_normal, service.anonymous_volumes))
    in_memory = {_normal(entry.partition(":")[0]) for entry in service.tmpfs}
    of_image = set(map(_normal, engine.image_volumes(service.image))) - in_memory
    declared = anonymous | of_image
    mounts = {_normal(mount.target): mount for mount in service.mounts}
    for target in sorted(declared - mounts.keys()):
        key = image_volume_key(service.name, target)
        above = _nearest_above(target, mounts)
        own_name = _name(key, owner)
        if above is None or mounts[above].read_only:
            yield Mount(ensure(engine, key, own_name, owner), target, volume=True)
            continue
        outer = mounts[above]
        path = posixpath.relpath(target, above)
        # A named volume that is mounted again shows all that it had, whatever the service wrote meanwhile.
        whole = outer.source if outer.volume else _folder_name(owner, service.name, outer.source)
        has_part = engine.volume(_part_name(whole, path)) is not None
        if not has_part and engine.volume(own_name) is not None:
            yield Mount(ensure(engine, key, own_name, owner), target, volume=True)
        elif has_part or outer.volume or (service.compose_defaults and target in of_image):
            yield Mount(_ensure_part(engine, whole, path, owner), target, volume=True)
        elif target in anonymous:  # hiding is the purpose, as with node_modules
            yield Mount(ensure(engine, key, own_name, owner), target, volume=True)
        else:
            yield Mount(posixpath.join(outer.source, path), target, create=True)


def keep_data(engine: Engine, container: ContainerInfo) -> None:
    """Record a container's anonymous volumes before it is removed, so that its successor gets their data.

    Only the container's mounts identify an anonymous volume, so its data could not be found afterwards. Each
    record is an empty labelled volume whose label names the anonymous one.
    """
    owner = owner_of(container.labels)
    if owner is None:
        return
    for key, name in _anonymous(container):
        ensure(engine, key, _name(key, owner), owner, name)
    for whole, path, name in _shadowing(container):
        _ensure_part(engine, whole, path, owner, name)


def _shadowing(container: ContainerInfo) -> Iterator[tuple[str, str, str]]:
    """Yield each of the image's volumes that is mounted below a named volume or a folder.

    Each item is (name of the outer volume or folder, path within it, volume name).
    """
    owner, service = owner_of(container.labels), key_of(container.labels)
    if owner is None or service is None:
        return
    volumes = {_normal(target): name for target, name in container.volumes.items()}

    def is_the_images(target: str, name: str) -> bool:
        labelled = _name(image_volume_key(service.name, target), owner)
        return name == labelled or _ANONYMOUS.fullmatch(name) is not None

    own = {target: name for target, name in volumes.items() if is_the_images(target, name)}
    for target, name in own.items():
        above = _nearest_above(target, set(map(_normal, container.mounts)) - own.keys())
        if above is not None and volumes.get(above, "").startswith(f"{owner.environment}_"):
            yield volumes[above], posixpath.relpath(target, above), name
    for _, whole, path, name in _below_folders(container):
        if name in own.values():
            yield whole, path, name


def _below_folders(container: ContainerInfo) -> Iterator[tuple[Key, str, str, str]]:
    """Yield each of the image's volumes that is mounted below a writable host folder.

    Each item is (resource key, the folder's name from `_folder_name`, path within it, volume name).
    """
    owner, service = owner_of(container.labels), key_of(container.labels)
    if owner is None or service is None:
        return
    volumes = {_normal(target): name for target, name in container.volumes.items()}
    sources = {_normal(target): source for target, source in container.mount_sources.items()}
    own_prefix = f"{owner.environment}_{service.name}_"  # a named volume's name has no second underscore
    own = {}
    for target in volumes.keys() & map(_normal, container.image_volumes):
        if volumes[target].startswith(own_prefix) or _ANONYMOUS.fullmatch(volumes[target]):
            own[target] = volumes[target]
    for target, name in own.items():
        above = _nearest_above(target, sources.keys() - own.keys())
        if above is not None and above not in volumes and sources[above] in container.writable_sources:
            whole = _folder_name(owner, service.name, sources[above])
            yield image_volume_key(service.name, target), whole, posixpath.relpath(target, above), name


def _folder_name(owner: Owner, service: str, source: str) -> str:
    """Return the name prefix of the volumes that are mounted below a host folder.

    It does not use the lab's id, so it stays the same after `down`.
    """
    digest = hashlib.sha256(posixpath.normpath(source).encode()).hexdigest()
    return f"{owner.environment}_{service}_{digest[:8]}"


def _nearest_above(target: str, others: Iterable[str]) -> str | None:
    return max((other for other in others if target.startswith(f"{other}/")), key=len, default=None)


def remove(engine: Engine, name: str) -> None:
    """Remove a volume if it exists, together with the volumes that belong to it.

    Those are the volumes labelled as its parts, and the anonymous volume that holds its data, if it has one.
    """
    for part in engine.volumes(f"{PART_OF}={name}"):
        remove(engine, part)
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
