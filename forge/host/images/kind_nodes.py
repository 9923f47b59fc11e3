"""List and import images in the containerd of KIND nodes.

`kind load` is not used: it requests every platform of an image, which fails with Docker's containerd store,
saves the image once per cluster, and does not verify the result.
"""

import json
import math
import re
import tomllib
from collections.abc import Collection, Mapping, Sequence
from typing import IO

from forge.errors import OperationFailed
from forge.host.clusters.kind.nodes import Node
from forge.host.command import CommandOutput
from forge.host.engine import Engine
from forge.plan.interfaces.progress import Cancel
from forge.spec.images import qualify
from praxis_frozen import Frozen

_DEFAULT_SNAPSHOTTER = "overlayfs"
_SNAPSHOTTER_TABLES = (("io.containerd.grpc.v1.cri", "containerd"), ("io.containerd.cri.v1.images", None))
"""The TOML tables that hold the `snapshotter` setting, in versions 2 and 3 of containerd's config.toml."""

_CHOOSE_CLIENT = """
[ "$1" = overlayfs ] || in_client=$(ctr images "$2" --help | grep -ow -m1 -e --local)
"""
"""Sets `in_client` to the flag with which `ctr` unpacks an image itself, if it needs and has that flag.

containerd 2's transfer service is faster, but unpacks only for overlayfs unless it is configured otherwise.
"""
_IMPORT = 'shift 2; "$@" $in_client - >&2 && crictl images -o json'
_PULL = """
ctr --namespace=k8s.io images pull --plain-http $in_client "--snapshotter=$1" "$3" >/dev/null &&
ctr --namespace=k8s.io images tag --force "$3" "$4" >&2 && crictl images -o json
"""
_INSPECT = "crictl images -o json && containerd config dump && ctr --namespace=k8s.io content ls --quiet"
_BLOB = re.compile(r"^sha256:[0-9a-f]{64}$", re.MULTILINE)


class NodeStore(Frozen):
    """The contents of containerd's store on one KIND node.

    Attributes:
        images: The image ids, by qualified reference.
        snapshotter: The snapshotter in use, which kind picks by file system.
        blobs: The digests of the stored blobs.
    """

    images: dict[str, str]
    snapshotter: str
    blobs: frozenset[str]


def list_images(engine: Engine, node: Node) -> dict[str, str]:
    """Map each qualified reference on the node to its image id. Raises OperationFailed FG0713."""
    return _query(engine, node, ("crictl", "images", "-o", "json"))[0]


def inspect(engine: Engine, node: Node) -> NodeStore:
    """Return the images, the snapshotter and the blobs that containerd has on a KIND node."""
    images, rest = _query(engine, node, ("sh", "-c", _INSPECT))
    blobs = frozenset(_BLOB.findall(rest))
    return NodeStore(images, parse_snapshotter(_BLOB.sub("", rest)), blobs)


def pull(
    engine: Engine, node: Node, snapshotter: str, source: str, reference: str, cancel: Cancel
) -> dict[str, str]:
    """Pull the image *source* over HTTP into a KIND node, and tag it as *reference*.

    Returns the node's image ids by reference, or an empty dict if cancelled.
    """
    argv = ("sh", "-c", _CHOOSE_CLIENT + _PULL, "sh", snapshotter, "pull", source, qualify(reference))
    return _images_after(engine.exec(node.id, argv, math.inf, cancel=cancel), reference, node)


def import_archive(
    engine: Engine, node: Node, snapshotter: str, reference: str, archive: IO[bytes], cancel: Cancel
) -> dict[str, str]:
    """Import a `docker save` archive into a KIND node's containerd.

    Returns the node's image ids by reference, or an empty dict if cancelled.
    """
    command = import_command(reference, snapshotter)
    argv = ("sh", "-c", _CHOOSE_CLIENT + _IMPORT, "sh", snapshotter, "import", *command)
    return _images_after(engine.exec(node.id, argv, math.inf, stdin=archive, cancel=cancel), reference, node)


def import_command(reference: str, snapshotter: str = _DEFAULT_SNAPSHOTTER) -> tuple[str, ...]:
    """Return the `ctr images import` command for an image's archive, without the archive's path."""
    # An archive has no name for an image that was saved by digest, and often not even that digest.
    # `--digests` is left out: containerd 2.3 would add a name under which its CRI cannot find the image.
    naming = [f"--index-name={qualify(reference)}"] if "@" in reference else []
    return ("ctr", "--namespace=k8s.io", "images", "import", f"--snapshotter={snapshotter}", *naming)


def _images_after(output: CommandOutput, reference: str, node: Node) -> dict[str, str]:
    if output.code is None:
        return {}
    if output.code == 0 and (parsed := _parse_images(output.out)):
        return parsed[0]
    lines = tuple(output.text.splitlines()[-10:])
    raise cannot_load(reference, node, lines[-1] if lines else f"ctr exited with code {output.code}", lines)


def parse_snapshotter(config: str) -> str:
    try:
        plugins = tomllib.loads(config).get("plugins") or {}
    except tomllib.TOMLDecodeError:
        return _DEFAULT_SNAPSHOTTER
    for plugin, inner in _SNAPSHOTTER_TABLES:
        table = plugins.get(plugin) or {}
        if name := (table.get(inner) or {} if inner else table).get("snapshotter"):
            return str(name)
    return _DEFAULT_SNAPSHOTTER


def common_id(listings: Collection[Mapping[str, str]], reference: str) -> str | None:
    """Return the image id that every node lists for *reference*, or None if they differ or one lacks it."""
    ids = {images.get(qualify(reference)) for images in listings}
    return ids.pop() if len(ids) == 1 else None


def cannot_load(reference: str, node: Node, why: str, detail: tuple[str, ...] = ()) -> OperationFailed:
    return OperationFailed(
        "FG0713",
        f"cannot load image {reference!r} into node {node.name}",
        why=why,
        hint="run `praxis-forge up` again to retry on the nodes that lack it",
        detail=detail,
    )


def _query(engine: Engine, node: Node, argv: Sequence[str]) -> tuple[dict[str, str], str]:
    output = engine.exec(node.id, argv)
    if output.code == 0 and (parsed := _parse_images(output.out)):
        return parsed
    ending = "timed out" if output.code is None else f"exited with code {output.code}"
    raise OperationFailed(
        "FG0713",
        f"cannot list the images on node {node.name}",
        why=output.text.rpartition("\n")[2] or f"crictl {ending}",
        hint=f"check the node's log: {engine.runtime} logs {node.name}",
        changed=False,
    )


def _parse_images(text: str) -> tuple[dict[str, str], str] | None:
    """Parse the output of `crictl images -o json` at the start of *text*.

    Returns the image ids by reference, and the text after the JSON. The result is None if *text* does not
    start with a JSON object.
    """
    text = text.lstrip()
    try:
        listing, end = json.JSONDecoder().raw_decode(text)
    except ValueError:
        return None
    if not isinstance(listing, dict):
        return None
    images = {
        str(name): str(image["id"])
        for image in listing.get("images") or ()
        for name in (*(image.get("repoTags") or ()), *(image.get("repoDigests") or ()))
    }
    return images, text[end:]
