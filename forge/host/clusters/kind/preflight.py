"""Check for the kind command and its node images, and pull the images."""

import mmap
import os
import re
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from forge.errors import OperationFailed, ToolMissing
from forge.host.clusters.kind.kind_cli import program
from forge.host.engine import Engine
from forge.host.images.pull import ensure_image
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.resources import ImageResource

_DEFAULT_IMAGE = re.compile(rb"kindest/node:v[0-9.]+@sha256:[0-9a-f]{64}")
_PROGRESS_INTERVAL_S = 2.0


def default_node_image(kind: str) -> str | None:
    """Return the default node image that is compiled into the kind binary at the path *kind*.

    The result is None if the file is unreadable or names no image, as with a wrapper script. The binary is
    searched, because kind has no command to print the image.
    """
    try:
        with Path(kind).open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data:
            found = _DEFAULT_IMAGE.search(data)
            return found[0].decode() if found else None
    except OSError, ValueError:
        return None


def missing_node_images(
    clusters: Iterable[tuple[str | None, Mapping[str, Any] | None]], runtime: str = "docker"
) -> tuple[str, ...]:
    """The node images that the engine lacks, for clusters given as (nodeImage, kindConfig).

    Raises ToolMissing FG0700 without the kind command.
    """
    program(os.environ)
    return tuple(image for image in node_images(clusters) if not _is_present(Engine(runtime), image))


def node_images(clusters: Iterable[tuple[str | None, Mapping[str, Any] | None]]) -> tuple[str, ...]:
    """Return the node images that clusters need, each cluster given as (nodeImage, kindConfig).

    A node that sets no image needs kind's default, which is left out if it cannot be determined.
    """
    named = dict.fromkeys(
        image or (node.get("image") if isinstance(node, Mapping) else None)
        for image, config in clusters
        for node in (config or {}).get("nodes") or (None,)
    )
    default = None
    with suppress(ToolMissing):
        default = None if all(named) else default_node_image(program(os.environ))
    return tuple(filter(None, (image or default for image in named)))


def pull_node_image(reference: str, note: Progress, cancel: Cancel) -> None:
    """Pull a KIND node image unless Docker has it, with a progress line every few seconds.

    Raises OperationFailed or Interrupted.
    """
    due = 0.0

    def progress(text: str) -> None:
        nonlocal due
        if time.monotonic() >= due:
            due = time.monotonic() + _PROGRESS_INTERVAL_S
            note(f"node image {reference.partition('@')[0]}: {text}")

    ensure_image(Engine(), ImageResource(reference), progress, cancel)


def _is_present(engine: Engine, reference: str) -> bool:
    try:
        return engine.image_id(reference) is not None
    except OperationFailed:
        return False
