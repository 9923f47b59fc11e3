"""Record the links that a lab has made for `spec.kubeconfigs`.

`down` and `cluster delete` work without forge.yaml, and read the record in the state directory. `gc` works
without that directory, and reads a copy beside the user's registry of labs.
"""

import json
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path

from forge import atomic
from forge.plan.clusters.kubeconfig_links import FOLDER
from forge.state.registry import links_file
from praxis_frozen import Frozen


class KubeconfigLink(Frozen):
    """One entry of `spec.kubeconfigs`. The field names are the stored keys.

    Attributes:
        written: The path as forge.yaml has it.
        path, target: The absolute paths of the link and of the private file that it leads to.
        address: `host` or `node`.
    """

    written: str
    path: str
    target: str
    clusters: Sequence[str]
    address: str


def recorded(state_dir: Path, environment_id: str) -> list[KubeconfigLink]:
    """Return a lab's links, from the registry's copy if the state directory has lost its own record."""
    for file in (_record(state_dir), links_file(environment_id)):
        with suppress(OSError, ValueError, TypeError):
            return [KubeconfigLink(**entry) for entry in json.loads(file.read_bytes())]
    return []


def record(state_dir: Path, environment_id: str, links: Sequence[KubeconfigLink]) -> None:
    """Replace the record, or delete it if there are no *links*. Raises OSError."""
    _replace(_record(state_dir), links)
    with suppress(OSError):  # a lab works without the registry
        _replace(links_file(environment_id), links)
    with suppress(OSError):
        (state_dir / FOLDER).rmdir()


def registered(environment_id: str) -> list[KubeconfigLink]:
    """Return the links of a lab whose state directory is gone, or belongs to another lab now."""
    try:
        return [KubeconfigLink(**entry) for entry in json.loads(links_file(environment_id).read_bytes())]
    except OSError, ValueError, TypeError:
        return []


def _replace(file: Path, links: Sequence[KubeconfigLink]) -> None:
    if not links:
        atomic.remove(file)
        return
    file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    atomic.write(file, json.dumps([asdict(link) for link in links]).encode())


def _record(state_dir: Path) -> Path:
    return state_dir / FOLDER / "links.json"
