"""The `cluster` commands: list, kubeconfig, load-image and kubectl."""

import json
import os
import shutil
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from forge import atomic
from forge.app.lab import LocatedLab, require_running
from forge.app.reconcile.desired import load_desired_state
from forge.app.run_options import DEFAULTS, RunOptions
from forge.errors import ForgeError, NotOurs, ToolMissing, UsageError
from forge.home import require_home
from forge.host.kube import kubeconfig as private_kubeconfig
from forge.host.kube import user_kubeconfig as files
from forge.plan.clusters.kubeconfig_links import FOLDER as LINKED_KUBECONFIGS
from forge.plan.clusters.kubeconfigs import (
    KubeconfigDocument,
    combine_kubeconfigs,
    conflicting_entries,
    merge_entries,
    remove_entries,
)
from forge.plan.interfaces import resource_kind
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.interfaces.progress import Cancel
from forge.plan.reports.clusters import ClusterSummary
from forge.plan.resources import Driver
from forge.plan.values import Key, Observed, Owner, Recorded
from forge.state.model import State
from praxis_frozen import Frozen


class RecordedClusters(Frozen):
    """The clusters in a lab's state, with the adapters that reach them."""

    state: State
    adapters: resource_kind.LabAdapters
    recorded: Mapping[Key, Recorded]


def _recorded_clusters(lab: LocatedLab, request: RunOptions) -> RecordedClusters:
    state = lab.state()
    adapters = request.factories(lab, state.owner).adapters(state.runtime)
    return RecordedClusters(
        state, adapters, {k: r for k, r in state.resources.items() if k.kind == "cluster"}
    )


def clusters(lab: LocatedLab, request: RunOptions = DEFAULTS) -> tuple[ClusterSummary, ...]:
    """Return a summary of each of the lab's clusters: its live status, kubeconfig and address pool.

    Raises UsageError FG0401 if the lab is not up.
    """
    found = _recorded_clusters(lab, request)
    if not found.recorded:
        return ()
    live = found.adapters.clusters.observe(found.state.owner, {}, found.recorded)
    return tuple(_summary(found, key, live.get(key)) for key in sorted(found.recorded))


def _summary(found: RecordedClusters, key: Key, live: Observed | None) -> ClusterSummary:
    full_name, pool = found.recorded[key].name, ",".join(found.state.allocation.pool_of(key.name))
    if live is not None and live.owner != found.state.owner:
        return ClusterSummary(key.name, full_name, None, pool=pool, is_name_taken=True)
    try:
        access = found.adapters.clusters.access(key.name)
    except ForgeError:
        return ClusterSummary(key.name, full_name, live, pool=pool)
    return ClusterSummary(
        key.name, full_name, live, access.context, access.server, str(access.kubeconfig), pool
    )


def access(lab: LocatedLab, name: str, request: RunOptions = DEFAULTS) -> tuple[ClusterAccess, Driver]:
    """Return a cluster's access details, such as its kubeconfig and API address, and its driver.

    Raises UsageError FG0784 for an unknown cluster, or FG0870 if the lab is stopped or suspended.
    """
    found = _recorded_clusters(lab, request)
    _select(found, [name])
    require_running(found.state, name)
    return found.adapters.clusters.access(name), found.adapters.clusters.driver(name)


def kubeconfig(
    lab: LocatedLab, names: Sequence[str], *, network: bool = False, request: RunOptions = DEFAULTS
) -> KubeconfigDocument:
    """Build one kubeconfig for the named clusters, or for all of the lab's if *names* is empty.

    With *network*, it has the API servers' addresses on the lab network, instead of those for this machine.
    """
    return _document(_recorded_clusters(lab, request), names, network=network)


def _document(found: RecordedClusters, names: Sequence[str], *, network: bool) -> KubeconfigDocument:
    contexts = {}
    for name in _select(found, names):
        access = found.adapters.clusters.access(name)
        config = private_kubeconfig.read(access.kubeconfig, access.context)
        contexts[name] = config.with_server(access.network_server) if network else config
    distinct = private_kubeconfig.with_distinct_names(contexts)
    return combine_kubeconfigs([json.loads(config.text()) for config in distinct.values()])


def _select(found: RecordedClusters, names: Sequence[str]) -> tuple[str, ...]:
    """Return the given cluster names, or all of the lab's if none are given.

    Raises UsageError FG0784 for an unknown name, or if the lab has no clusters.
    """
    there = sorted(key.name for key in found.recorded)
    unknown = [name for name in names if name not in there]
    if unknown or not there:
        raise UsageError(
            "FG0784",
            f"this lab has no cluster called {', '.join(map(repr, unknown))}"
            if unknown
            else "this lab has no clusters",
            hint=f"available clusters: {', '.join(there) or 'none'}",
            changed=False,
        )
    return tuple(dict.fromkeys(names)) or tuple(there)


def merge(
    lab: LocatedLab,
    names: Sequence[str],
    *,
    network: bool = False,
    environ: Mapping[str, str] = os.environ,
    request: RunOptions = DEFAULTS,
) -> tuple[Path, tuple[str, ...]]:
    """Merge clusters into the user's kubeconfig until `down`; return its path and the added contexts.

    Raises NotOurs FG0777 on a name conflict or for a file of `spec.kubeconfigs`, or OperationFailed FG0778 or
    FG0786, without changing the file.
    """
    found = _recorded_clusters(lab, request)
    owner, new = found.state.owner, _document(found, names, network=network)
    file = files.users_file(environ, require_home("your kubeconfig")).absolute()
    # A merge replaces the lab's entries, so a suite that uses this file would reach another cluster.
    if file.resolve().parent == (lab.state_dir / LINKED_KUBECONFIGS).resolve():
        raise NotOurs(
            "FG0777",
            f"cannot merge into {file}",
            why="it is a file of spec.kubeconfigs, which holds the clusters that its entry lists",
            hint="list the cluster there, or unset KUBECONFIG to merge into your own kubeconfig",
            changed=False,
        )

    def into(document: KubeconfigDocument) -> KubeconfigDocument:
        taken = conflicting_entries(document, new, owner)
        if taken:
            raise NotOurs(
                "FG0777",
                f"{file} already has entries with these names",
                why=f"{', '.join(taken)} {'is' if len(taken) == 1 else 'are'} not owned by this lab",
                hint="remove them, or use another file: praxis-forge cluster kubeconfig --out-file PATH",
                changed=False,
            )
        return merge_entries(document, new, owner)

    _record_merge(lab, file)
    files.change(file, into)
    return file, tuple(str(entry["name"]) for entry in new["contexts"])


def _merge_list(lab: LocatedLab) -> Path:
    """Return the file that lists the kubeconfigs this lab was merged into."""
    return lab.state_dir / "cache" / "merged.json"


def _record_merge(lab: LocatedLab, file: Path) -> None:
    note = _merge_list(lab)
    note.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    atomic.write(note, json.dumps(sorted({str(file), *_merged_files(lab)})).encode())


def _merged_files(lab: LocatedLab) -> tuple[str, ...]:
    try:
        found = json.loads(_merge_list(lab).read_text(encoding="utf-8"))
    except OSError, ValueError:
        return ()
    return tuple(map(str, found)) if isinstance(found, list) else ()


def unmerge(lab: LocatedLab, owner: Owner, note: Callable[[str], None]) -> None:
    """Remove the lab's entries from merged kubeconfigs. Failures only warn, as stale entries are harmless."""
    for file in _merged_files(lab):
        try:
            if Path(file).exists():
                files.change(Path(file), lambda document: remove_entries(document, owner))
        except ForgeError as error:
            note(f"this environment's clusters are still in {file}: {error.why or error.what}")
    with suppress(OSError):
        _merge_list(lab).unlink()


def load_images(
    lab: LocatedLab,
    name: str,
    references: Sequence[str],
    note: Callable[[str], None],
    cancel: Cancel,
    request: RunOptions = DEFAULTS,
) -> tuple[tuple[str, str], ...]:
    """Load local images onto every node of a cluster; return (reference, id) pairs."""
    found = _recorded_clusters(lab, request)
    _select(found, [name])
    require_running(found.state, name)
    factories = request.factories(lab, found.state.owner)
    desired_state, _ = load_desired_state(lab, found.state, factories, note)
    cluster = desired_state.clusters.get(Key("cluster", name))
    if cluster is None:
        raise UsageError(
            "FG0784", f"cluster {name!r} is not in {lab.config} any more", hint="run `up`", changed=False
        )
    loaded = []
    for reference in dict.fromkeys(references):
        say = _with_prefix(note, reference)
        loaded.append((reference, found.adapters.images.load(reference, [cluster], say, cancel)))
    return tuple(loaded)


def _with_prefix(note: Callable[[str], None], prefix: str) -> Callable[[str], None]:
    return lambda text: note(f"{prefix}: {text}")


def kubectl(lab: LocatedLab, name: str, request: RunOptions = DEFAULTS) -> tuple[str, dict[str, str]]:
    """Return kubectl's path and an environment that selects the cluster. Raises ToolMissing FG0779."""
    found, _ = access(lab, name, request)
    program = shutil.which("kubectl")
    if program is None:
        raise ToolMissing(
            "FG0779",
            "kubectl not found",
            why="no program of that name is on PATH",
            hint="install kubectl and add it to PATH",
            changed=False,
        )
    return program, {**os.environ, "KUBECONFIG": str(found.kubeconfig)}
