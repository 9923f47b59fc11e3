"""Commands for the image caches that labs share: cache nodes, cache list and cache clear."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Annotated

import typer

from forge.cli.options import LAB, GlobalFlags, global_flags
from forge.cli.session import session
from forge.errors import UsageError

if TYPE_CHECKING:
    from forge.host.engine import Engine
    from forge.host.images.caches import StoredCache, StoredNodeImage

app = typer.Typer(help="Manage the image caches that outlive labs.")


@app.command("nodes")
@global_flags(*LAB, "output", "lock_timeout")
def cache_nodes(flags: GlobalFlags) -> None:
    """Store node images that already hold this lab's images.

    New clusters start from them, and need not load those images. Run it while the lab is up, and again when
    an image's large layers have changed.
    """
    from forge.app import node_images
    from forge.cli.signals import cancel_on_signal

    with session(flags) as (lab, console), cancel_on_signal(console.note_from_signal) as cancel:
        results = node_images.cache_nodes(lab, console.note, cancel)
        lines = [f"{r.cluster}: {r.image or f'not cached, because {r.reason}'}" for r in results]
        clusters = [{"name": r.cluster, "image": r.image, "reason": r.reason or None} for r in results]
        console.result(lines or ["This lab has no clusters."], {"clusters": clusters})


@app.command("list")
@global_flags("runtime", "output", read_only=True)
def list_caches(flags: GlobalFlags) -> None:
    """List the pull-through caches and the cached node images."""
    from forge.host.images.caches import stored_caches, stored_node_images

    with session(flags) as (_, console):
        engine = _engine(flags)
        caches = stored_caches(engine)
        images = stored_node_images(engine)
        lines = [f"{c.host}: volume {c.volume}, {_used_by(c.containers)}" for c in caches]
        lines += [f"node image {i.name}: {', '.join(i.images)}; {_used_by(i.containers)}" for i in images]
        console.result(lines or ["No caches."], _json(caches, images))


@app.command("clear")
@global_flags("runtime", "output", "dry_run")
def clear_caches(
    flags: GlobalFlags,
    hosts: Annotated[
        list[str] | None, typer.Argument(metavar="[HOST]...", help="Upstream registries. Default: all.")
    ] = None,
) -> None:
    """Delete all caches, or those of some registries.

    Without a HOST, the cached node images go too. Nothing is deleted while a lab uses one of them.
    """
    from forge.host.images.caches import clear

    with session(flags) as (_, console):
        caches, images = clear(_engine(flags), hosts or (), dry_run=flags.dry_run)
        word = "would remove" if flags.dry_run else "removed"
        lines = [f"{word} the cache of {cache.host}" for cache in caches]
        lines += [f"{word} the node image {image.name}" for image in images]
        console.result(lines or ["No caches."], {**_json(caches, images), "dryRun": flags.dry_run})


def _engine(flags: GlobalFlags) -> Engine:
    from forge.host.engine import Engine

    if flags.runtime == "embedded":
        hint = "use --runtime docker or --runtime podman"
        raise UsageError("FG0856", "the embedded runtime has no image caches", hint=hint, changed=False)
    return Engine(flags.runtime or "docker")


def _used_by(containers: Iterable[str]) -> str:
    return f"used by {', '.join(containers) or 'no lab'}"


def _json(caches: Iterable[StoredCache], images: Iterable[StoredNodeImage]) -> dict[str, object]:
    """Return the caches and node images as JSON data."""
    listed = [{"host": c.host, "volume": c.volume, "containers": list(c.containers)} for c in caches]
    nodes = [{"name": i.name, "images": list(i.images), "containers": list(i.containers)} for i in images]
    return {"caches": listed, "nodeImages": nodes}
