"""A cluster's files in <state_dir>/clusters/<name>/, which are removed with the cluster.

about.json           driver, names, owner, fingerprint and cluster ID
kubeconfig           Forge's credentials, mode 0600
node-starts.json     KIND: when the nodes last started
node-addresses.json  KIND: the addresses that the nodes start at again
inputs.*             digests of the workloads' inputs, and their key
jobs.json            the last status of Jobs that delete themselves
images.json          embedded: the command that runs in place of each image
data/                embedded: the daemon's store
"""

import contextlib
import json
import shutil
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path

from forge import atomic
from forge.plan.resources import Driver
from forge.plan.values import Owner
from praxis_frozen import Frozen

_ATTEMPTS = 20


class ClusterMetadata(Frozen):
    """A cluster's stored metadata, from about.json. The field names are the stored keys.

    Attributes:
        made: True once the cluster's creation has finished.
        id: The cluster's ID, which is normally the uid of its kube-system namespace, or "" until it is known.
        context: An existing cluster's context in the kubeconfig.
        port: An embedded API server's port.
        source: The kubeconfig file of an existing cluster, or "" for the user's own.
        is_late: True if a stack step writes the *source* file during `up`, so that it may not exist before.
    """

    driver: Driver
    full_name: str
    environment: str
    environment_id: str
    fingerprint: str
    made: bool = False
    id: str = ""
    context: str = ""
    network_server: str = ""
    port: int = 0
    source: str = ""
    is_late: bool = False

    @property
    def owner(self) -> Owner:
        return Owner(self.environment, self.environment_id)


class ClusterDirectory:
    """The folder `<state_dir>/clusters/<name>`, which holds a cluster's kubeconfig and metadata.

    It is created on the first write.
    """

    def __init__(self, state_dir: Path, name: str) -> None:
        self.path = state_dir / "clusters" / name

    @property
    def kubeconfig(self) -> Path:
        return self.path / "kubeconfig"

    def read_metadata(self) -> ClusterMetadata | None:
        """Read about.json; None if it is missing or invalid."""
        try:
            raw = json.loads((self.path / "about.json").read_text(encoding="utf-8"))
            return ClusterMetadata(**{**raw, "driver": Driver(raw["driver"])})
        except OSError, ValueError, TypeError, KeyError:
            return None

    def write(self, metadata: ClusterMetadata) -> None:
        self.write_file("about.json", json.dumps(asdict(metadata), indent=1).encode())

    def write_file(self, name: str, data: bytes) -> Path:
        """Replace a file atomically, with mode 0600."""
        self._create()
        atomic.write(self.path / name, data)
        return self.path / name

    def _create(self) -> None:
        """Create the directory, retrying if another cluster's removal deletes the parent meanwhile."""
        for _ in range(_ATTEMPTS):
            with contextlib.suppress(FileNotFoundError, FileExistsError):
                self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
                return
        self.path.mkdir(mode=0o700, parents=True, exist_ok=True)

    def remove(self) -> None:
        """Delete the directory, and its parent if that is then empty."""
        shutil.rmtree(self.path, ignore_errors=True)
        with contextlib.suppress(OSError):
            self.path.parent.rmdir()


def cluster_names(state_dir: Path) -> Iterator[str]:
    """Yield the names of the clusters that have a folder in `<state_dir>/clusters`, sorted."""
    with contextlib.suppress(OSError):
        yield from sorted(p.name for p in (state_dir / "clusters").iterdir() if p.is_dir())
