"""Make and find cached node images: KIND node images in which a lab's images are already unpacked.

To make one, containerd is started in a container of the node image and imports the lab's images. It is then
stopped, and its data directory goes into the new image as one tar archive, which a node extracts before its
first boot. An archive keeps the deleted files, owners and capabilities of unpacked layers, which an image
layer would lose, and Forge needs to know nothing about the directory's layout.
"""

import json
import math
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import IO, Any, Final

from forge.errors import Interrupted, OperationFailed
from forge.host.clusters.kind import kind_cli, preflight
from forge.host.engine import Engine, EngineError, containers, labels
from forge.host.images import kind_nodes
from forge.plan.images.node_images import STORE, tag_for, why_not_cached
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.resources import ClusterResource

COMMENT: Final = "cached node image with "
"""The text with which a cached node image's `Comment` field starts, and by which Forge recognizes one.

The references of the preloaded images follow it. A comment is used because, unlike a label, images built on
top do not inherit it.
"""

_PROXY_VARIABLES: Final = ("HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "ALL_PROXY", "NO_PROXY")
_FOLDER: Final = "/praxis-forge"
_LIFETIME_S: Final = 3600
"""How many seconds the builder container lives. It then removes itself, even if Forge was killed."""

_START_CONTAINERD: Final = f"""
set -e
if [ -d {STORE} ]; then cp -a {STORE}/. /store; rm -rf {STORE}; fi
containerd --root /store >/run/builder.log 2>&1 &
echo $! >/run/builder.pid
until [ -S /run/containerd/containerd.sock ]; do
  kill -0 $! 2>/dev/null || {{ cat /run/builder.log >&2; exit 1; }}
  sleep 0.1
done
"""
_TAR: Final = "tar --numeric-owner --xattrs '--xattrs-include=*'"
_BOOT: Final = f"""
set -e
if [ ! -e {STORE} ]; then
  mkdir -p {STORE}.new
  {_TAR} --extract --file {_FOLDER}/store.tar --directory {STORE}.new
  mv {STORE}.new {STORE}
fi
exec "$@"
"""
_PACK: Final = f"""
set -e
pid=$(cat /run/builder.pid)
kill "$pid"
while kill -0 "$pid" 2>/dev/null; do sleep 0.1; done
mkdir -p {_FOLDER}
printf %s "$1" >{_FOLDER}/boot
{_TAR} --create --file {_FOLDER}/store.tar --directory /store .
"""


def find(engine: Engine, cluster: ClusterResource) -> str | None:
    """Return the tag of the cached node image that has a cluster's images preloaded, or None.

    The result is None if the engine has no such image, on Podman, and for a cluster that cannot use one.
    """
    if engine.is_podman or why_not_cached(cluster):
        return None
    base_id = base_of(engine, cluster)
    if base_id is None:
        return None
    tag = tag_for(base_id, cluster.loads)
    return tag if engine.image_id(tag) else None


def base_of(engine: Engine, cluster: ClusterResource) -> str | None:
    """Return the id of the plain node image that a cluster uses: its `nodeImage`, or kind's default.

    The result is None if that image is unknown or not in the engine.
    """
    reference = cluster.node_image or preflight.default_node_image(kind_cli.program(os.environ))
    return engine.image_id(reference) if reference else None


def build(
    engine: Engine,
    base_id: str,
    archives: Mapping[str, IO[bytes]],
    records: str,
    progress: Progress,
    cancel: Cancel,
) -> str:
    """Build a cached node image that has the saved *archives* preloaded, and return its tag.

    *records* is stored as an image label, from which a later lab learns the ids and layers of the preloaded
    images. Raises OperationFailed FG0858.
    """
    tag = tag_for(base_id, archives)
    previous_id = engine.image_id(tag)
    config = (engine.image(base_id) or {}).get("Config") or {}
    try:
        with _builder(engine, base_id, config) as container:
            _run(engine, container, ("sh", "-c", _START_CONTAINERD), cancel)
            for reference, archive in archives.items():
                progress(f"unpacking {reference}")
                _run(engine, container, (*kind_nodes.import_command(reference), "-"), cancel, archive)
            progress("storing the node image")
            _run(engine, container, ("sh", "-c", _PACK, "sh", _BOOT), cancel)
            flags = [*_changes(config, records), f"--message={COMMENT}{' '.join(archives)}"]
            engine.run("container", "commit", *flags, container, tag, timeout_s=_LIFETIME_S)
    except EngineError as error:
        raise cannot_cache(error.reason) from None
    if previous_id is not None:
        _remove_if_unnamed(engine, previous_id)
    return tag


def _remove_if_unnamed(engine: Engine, image_id: str) -> None:
    image = engine.image(image_id)
    if image is not None and not image.get("RepoTags"):
        with suppress(EngineError):  # nodes still run from it; `cache clear` finds it later
            engine.call(lambda docker: docker.image.remove(image_id))


@contextmanager
def _builder(engine: Engine, base_id: str, config: Mapping[str, Any]) -> Iterator[str]:
    """Run a temporary container from the node image, without a network, and yield its id.

    The container gets no labels, since the image that is committed from it would keep them.
    """
    flags = ["--detach", "--rm", "--privileged", "--network=none", "--tmpfs=/run", "--tmpfs=/tmp"]
    flags.append("--mount=type=volume,destination=/store")  # layers cannot be unpacked onto overlayfs
    idle = f"sleep {_LIFETIME_S} & wait"  # the shell collects containerd when it has ended
    proxies = _own_proxy_settings(config)
    flags += [f"--env={name}" for name in proxies]
    container = engine.run("container", "run", *flags, "--entrypoint=sh", base_id, "-c", idle, env=proxies)
    try:
        yield container
    finally:
        containers.force_remove(engine, container)


def _own_proxy_settings(config: Mapping[str, Any]) -> dict[str, str]:
    """Return the proxy variables, such as HTTP_PROXY, that an image sets, with "" for each of the others.

    They are passed to the container that builds a cached node image. Docker would otherwise add the user's
    proxies and their passwords from config.json, and the committed image would keep them.
    """
    own = dict(entry.partition("=")[::2] for entry in config.get("Env") or ())
    names = [*_PROXY_VARIABLES, *map(str.lower, _PROXY_VARIABLES)]
    return {name: own.get(name, "") for name in names}


def _run(
    engine: Engine, container: str, argv: Sequence[str], cancel: Cancel, stdin: IO[bytes] | None = None
) -> None:
    output = engine.exec(container, argv, math.inf, stdin=stdin, cancel=cancel)
    if output.code is None:
        hint = "run `praxis-forge cache nodes` again to start over"
        raise Interrupted("FG0720", "caching a node image was interrupted", signal_number=2, hint=hint)
    if output.code != 0:
        last_line = output.text.rpartition("\n")[2]
        raise cannot_cache(last_line or f"{argv[0]} exited with code {output.code}")


def _changes(config: Mapping[str, Any], records: str) -> list[str]:
    own_command = [*(config.get("Entrypoint") or ()), *(config.get("Cmd") or ())]
    entrypoint = json.dumps(["/bin/sh", f"{_FOLDER}/boot", *own_command])
    return [
        f"--change=ENTRYPOINT {entrypoint}",
        f"--change=LABEL {labels.CACHED_IMAGES}={json.dumps(records)}",
    ]


def cannot_cache(why: str) -> OperationFailed:
    return OperationFailed(
        "FG0858",
        "cannot cache a node image",
        why=why,
        hint="the lab is unchanged, and `up` loads images without it",
        changed=False,
    )
