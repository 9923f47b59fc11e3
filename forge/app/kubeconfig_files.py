"""Keep the files of `spec.kubeconfigs` in line with the lab's clusters.

Each path is a symbolic link to a private file in the state directory, so that git, image builds and log
bundles get no key. A suite may add entries of its own to such a file, and those are never lost.
"""

import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlsplit

from forge import atomic
from forge.app.lab import LocatedLab
from forge.errors import ForgeError, NotOurs, OperationFailed
from forge.host.kube import kubeconfig, user_kubeconfig
from forge.host.kube import kubeconfig_links as links
from forge.host.system.host_network import accepts_connections
from forge.notes import WarningNote
from forge.plan.clusters.kubeconfig_links import FOLDER, target_name
from forge.plan.clusters.kubeconfigs import KubeconfigDocument, is_empty, merge_entries, remove_entries
from forge.plan.interfaces.clusters import Clusters
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.values import Owner
from forge.spec.model import EnvironmentSpec
from forge.state import kubeconfig_links as records
from forge.state.kubeconfig_links import KubeconfigLink
from forge.state.lock import host_directory

_CONNECT_S = 2.0


def declared(lab: LocatedLab, spec: EnvironmentSpec) -> list[KubeconfigLink]:
    found = []
    for file in spec.kubeconfigs:
        path = links.locate(file.path, lab.root, lab.state_dir)
        target = lab.state_dir / FOLDER / target_name(path)
        found.append(KubeconfigLink(file.path, str(path), str(target), list(file.clusters), file.address))
    return found


def rejection(lab: LocatedLab, spec: EnvironmentSpec) -> NotOurs | None:
    """Return the error FG0798 for the first path of `spec.kubeconfigs` that the lab may not take."""
    seen: set[str] = set()
    for link in declared(lab, spec):
        obstacle = links.obstacle(Path(link.path), Path(link.target))
        if link.path in seen:
            obstacle = ("an earlier entry of spec.kubeconfigs leads there too", "remove one of them")
        if obstacle is not None:
            why, hint = obstacle
            return NotOurs(
                "FG0798", f"cannot write the kubeconfig {link.path}", why=why, hint=hint, changed=False
            )
        seen.add(link.path)
    return None


def missing(lab: LocatedLab, spec: EnvironmentSpec) -> list[str]:
    """Return the paths of `spec.kubeconfigs` that do not lead to a file of this lab."""
    return [link.path for link in declared(lab, spec) if not (_is_linked(link) and Path(link.path).exists())]


class KubeconfigFiles:
    """Links, refreshes and removes one lab's kubeconfig files. The caller holds the lab's lock.

    Its methods raise OperationFailed FG0786 if a file cannot be written.
    """

    def __init__(
        self, lab: LocatedLab, owner: Owner, adapters: LabAdapters, note: Callable[[str], None]
    ) -> None:
        self._lab = lab
        self._owner = owner
        self._adapters = adapters
        self._note = note
        self._links = records.recorded(lab.state_dir, owner.environment_id)
        self._lock = threading.Lock()

    def link(self, spec: EnvironmentSpec, *, is_partial: bool) -> None:
        """Take the declared paths, and give up the others.

        A run for a part of the lab gives up none, and leaves an occupied path for `up` to report.
        """
        # Another lab may have taken a path since this run was planned.
        if not is_partial and (error := rejection(self._lab, spec)):
            raise error
        wanted = [
            one for one in declared(self._lab, spec) if not links.obstacle(Path(one.path), Path(one.target))
        ]
        paths = {link.path for link in wanted}
        others = [link for link in self._links if link.path not in paths]
        if not is_partial:
            for link in others:
                self._remove(link)
            others = []
        # The record comes first, so that `down` finds a link after a kill.
        self._record([*wanted, *others])
        for link in wanted:
            with _writing(link.path):
                Path(link.target).parent.mkdir(mode=0o700, exist_ok=True)
                if not Path(link.target).exists():  # a link without its file looks abandoned to other labs
                    user_kubeconfig.export(Path(link.target), merge_entries({}, {}, self._owner))
                if not _is_linked(link):
                    links.create(Path(link.path), Path(link.target))
                    self._note(f"linked the kubeconfig {link.path}")

    def refresh(self, *, resets_current: bool = False) -> None:
        """Write the clusters that exist now into each file.

        Args:
            resets_current: Make a file's first cluster current, even if someone has chosen another context.
        """
        with self._lock:
            for link in self._links:
                self._write(link, _contexts(link, self._adapters.clusters), resets_current=resets_current)

    def unreachable_nodes(self) -> Iterator[str]:
        """Yield a warning for each cluster that a file has at an address which this machine cannot reach."""
        by_node = [link for link in self._links if link.address == "node"]
        for name in dict.fromkeys(name for link in by_node for name in link.clusters):
            server = urlsplit(self._adapters.clusters.node_server(name) or "")
            if server.hostname is None or server.port is None:
                continue
            if not accepts_connections(server.hostname, server.port, _CONNECT_S):
                yield (
                    f"this machine cannot reach cluster {name} at {server.netloc}, as on Docker Desktop or "
                    "a rootless engine, so a kubeconfig with `address: node` works only inside the lab"
                )

    def remove_all(self) -> None:
        for link in self._links:
            self._remove(link)
        self._record([])

    def _write(
        self, link: KubeconfigLink, contexts: dict[str, kubeconfig.KubeContext], *, resets_current: bool
    ) -> None:
        new = kubeconfig.parse(kubeconfig.serialize(list(contexts.values())))
        first = contexts.get(link.clusters[0])

        target = self._private_file(link)
        with _writing(link.path):
            before = self._read(link)
            after = merge_entries(before, new, self._owner)
            if resets_current or after["current-context"] != before.get("current-context"):
                # Without the first cluster, a command that is meant for it must not reach the second.
                after["current-context"] = first.context if first else ""
            if after != before or target.stat().st_mode & 0o077:
                user_kubeconfig.export(target, after)

    def _read(self, link: KubeconfigLink) -> KubeconfigDocument:
        """Parse a private file. Content that is no kubeconfig is saved elsewhere, and counts as empty."""
        try:
            content = self._private_file(link).read_bytes()
        except FileNotFoundError:
            return {}
        try:
            return kubeconfig.parse(content)
        except ValueError:
            self._note(
                WarningNote(
                    f"{link.path} was no kubeconfig any more; its content is in {self._keep(content)}"
                )
            )
            return {}

    def _remove(self, link: KubeconfigLink) -> None:
        with _writing(link.path):
            others = remove_entries(self._read(link), self._owner)
            if not is_empty(others):
                kept = self._keep(user_kubeconfig.text(others).encode())
                self._note(f"the entries that others added to {link.path} are now in {kept}")
            # The two paths differ if the lab's folder has moved.
            for path in (Path(link.path), links.locate(link.written, self._lab.root, self._lab.state_dir)):
                if links.leads_to(path, Path(link.target)):
                    path.unlink()
            atomic.remove(self._private_file(link))

    def _private_file(self, link: KubeconfigLink) -> Path:
        return self._lab.state_dir / FOLDER / Path(link.target).name

    def _keep(self, content: bytes) -> str:
        """Save content in a new 0600 file outside the project, and return its path."""
        folder = host_directory() / "kept-kubeconfigs"
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        with tempfile.NamedTemporaryFile(
            dir=folder, prefix=f"{self._owner.environment}-", suffix=".yaml", delete=False
        ) as file:
            file.write(content)
        return file.name

    def _record(self, wanted: Sequence[KubeconfigLink]) -> None:
        if wanted or self._links:
            with _writing(str(self._lab.state_dir / FOLDER)):
                records.record(self._lab.state_dir, self._owner.environment_id, wanted)
        self._links = list(wanted)


def remove_abandoned(environment_id: str, *, dry_run: bool) -> list[str]:
    """Remove the links of a lab whose state directory is gone, and return their paths."""
    removed = []
    for link in records.registered(environment_id):
        if _is_linked(link) and links.is_abandoned(Path(link.path)):
            if not dry_run:
                with _writing(link.path):
                    Path(link.path).unlink(missing_ok=True)
            removed.append(link.path)
    return removed


def _is_linked(link: KubeconfigLink) -> bool:
    return links.leads_to(Path(link.path), Path(link.target))


def _contexts(link: KubeconfigLink, clusters: Clusters) -> dict[str, kubeconfig.KubeContext]:
    """Return the context of each of a file's clusters that exists, by the cluster's name."""
    found = {}
    for name in link.clusters:
        try:
            context = kubeconfig.read(clusters.access(name).kubeconfig)
        except ForgeError, kubeconfig.InvalidKubeconfig:
            continue  # it is not created yet, or was deleted
        server = clusters.node_server(name) if link.address == "node" else context.server
        if server is not None:
            found[name] = context.with_server(server)
    return kubeconfig.with_distinct_names(found)


@contextmanager
def _writing(path: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise OperationFailed(
            "FG0786",
            f"cannot change the kubeconfig {path}",
            why=f"{error.filename2 or error.filename or path}: {error.strerror}",
            hint="check that its folder is writable, and run the command again",
        ) from error
