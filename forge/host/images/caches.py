"""List and remove the caches that all labs on an engine share: registry caches and KIND node images."""

from collections.abc import Collection

from forge.errors import OperationFailed, UsageError
from forge.host.engine import Engine, labels, volumes
from forge.host.images.node_image import COMMENT
from forge.plan.images.node_images import REPOSITORY
from forge.plan.images.registries import cached_host
from forge.plan.services.volumes import CACHE_VOLUMES
from praxis_frozen import Frozen


class StoredCache(Frozen):
    """The volume of a pull-through registry cache.

    Attributes:
        host: The upstream registry.
        containers: The containers that mount the volume.
    """

    host: str
    volume: str
    containers: tuple[str, ...]


class StoredNodeImage(Frozen):
    """A cached KIND node image with other images preloaded.

    Attributes:
        name: The image's tag, or its id if a newer cached image has taken the tag.
        images: The references of the preloaded images.
        containers: The names of the node containers that were created from the image.
    """

    name: str
    images: tuple[str, ...]
    containers: tuple[str, ...]


def stored_node_images(engine: Engine) -> list[StoredNodeImage]:
    """Return the cached node images, except those that a user has given a tag of their own."""
    images = engine.ask(
        "list images", lambda docker: docker.image.list(filters=[("label", labels.CACHED_IMAGES)], all=True)
    )
    found = []
    for image_id in sorted(one.id for one in images):
        image = engine.image(image_id) or {}
        tags = image.get("RepoTags") or []
        comment = image.get("Comment") or ""
        has_users_tag = any(not tag.startswith(f"{REPOSITORY}:") for tag in tags)
        if comment.startswith(COMMENT) and not has_users_tag:
            held = tuple(comment.removeprefix(COMMENT).split())
            users = tuple(container.name for container in engine.containers(("ancestor", image_id)))
            found.append(StoredNodeImage(tags[0] if tags else image_id, held, users))
    return found


def stored_caches(engine: Engine, hosts: Collection[str] = ()) -> list[StoredCache]:
    """Return the pull-through caches of the registries *hosts*, or of all registries if none is given.

    Raises UsageError FG0408 for a host without a cache.
    """
    listed = [one.name for one in engine.ask("list volumes", lambda docker: docker.volume.list())]
    found = [
        StoredCache(cached_host(name), name, tuple(c.name for c in engine.containers(("volume", name))))
        for name in sorted(listed)
        if name.startswith(CACHE_VOLUMES)
    ]
    known = dict.fromkeys(cache.host for cache in found)
    if unknown := [host for host in hosts if host not in known]:
        hint = f"caches: {', '.join(known) or 'none'}"
        raise UsageError("FG0408", f"there is no cache of {', '.join(unknown)}", hint=hint, changed=False)
    return [cache for cache in found if not hosts or cache.host in hosts]


def clear(
    engine: Engine, hosts: Collection[str], *, dry_run: bool
) -> tuple[list[StoredCache], list[StoredNodeImage]]:
    """Remove the pull-through caches of the registries *hosts*.

    If *hosts* is empty, all registry caches and all cached KIND node images are removed. Returns what was
    removed, or with *dry_run* what would be. Raises FG0854, removing nothing, if a container uses one of
    them.
    """
    caches = stored_caches(engine, hosts)
    images = [] if hosts else stored_node_images(engine)
    users = {cache.host: cache.containers for cache in caches if cache.containers}
    users |= {image.name: image.containers for image in images if image.containers}
    if users:
        raise OperationFailed(
            "FG0854",
            "cannot remove a cache that a lab uses",
            why="; ".join(f"{name} is used by {', '.join(containers)}" for name, containers in users.items()),
            hint="run `praxis-forge down` in that lab first, or name only the registries to clear",
            changed=False,
        )
    if dry_run:
        return caches, images
    for cache in caches:
        volumes.remove(engine, cache.volume)
    for image in images:
        engine.query(f"remove {image.name}", "image", "rm", image.name, skip_missing=True)
    return caches, images
