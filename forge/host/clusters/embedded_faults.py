"""Pause pods and partition clusters on the embedded driver, without going through the Kubernetes API."""

import contextlib
import json
import os
import time
from collections.abc import Collection, Mapping
from pathlib import Path

from forge.embedded.lb import encounters, partition
from forge.embedded.process.client import SupervisorClient
from forge.embedded.process.faults import sessions
from forge.embedded.process.network import pod_calls
from forge.embedded.process.spec import ProcessPhase
from forge.errors import OperationFailed
from forge.host.clusters.state_files import ClusterDirectory, cluster_names
from forge.plan.resources import Driver

_APPLY_S = 20.0
_POLL_S = 0.02


def suspend_pods(state_dir: Path, cluster: str, uids: Collection[str], *, suspended: bool) -> None:
    """Send SIGSTOP to the containers of the pods with these uids, or SIGCONT if *suspended* is false."""
    for status in partition.pod_processes(data_folder(state_dir, cluster)):
        if status.name.partition(".")[0] in uids:
            (sessions.pause if suspended else sessions.resume)(status)


def set_partitioned(state_dir: Path, cluster: str, *, partitioned: bool) -> None:
    """Cut a cluster off or reconnect it, by updating the partition file of every embedded cluster.

    Waits until the running clusters have applied the change. Raises OperationFailed FG0789.
    """
    names = embedded_clusters(state_dir)
    isolated = {path for name in names for path in json.loads(_read(state_dir, name, partition.WANTED))}
    target = {str(data_folder(state_dir, cluster))}
    text = json.dumps(sorted(isolated | target if partitioned else isolated - target))
    publish(state_dir, dict.fromkeys(names, text), partition.WANTED, partition.APPLIED)


def partition_has_met_traffic(state_dir: Path, since: float) -> bool:
    """Return whether a partition has blocked any connection since the Unix time *since*.

    Every embedded cluster is checked, because the cluster that receives a connection is the one that blocks
    it.
    """
    folders = [data_folder(state_dir, name) for name in embedded_clusters(state_dir)]
    return any(encounters.has_happened(folder, encounters.PARTITION, since) for folder in folders)


def pods_have_called(state_dir: Path, cluster: str, address: str) -> bool:
    """Return whether a running container of an embedded cluster has connected to this address."""
    folder = data_folder(state_dir, cluster)
    running = [status.name for status in partition.pod_processes(folder)]
    return pod_calls.has_called(folder / pod_calls.FOLDER, running, address)


def publish(state_dir: Path, texts: Mapping[str, str], file: str, receipt: str) -> None:
    """Write each embedded cluster's text from *texts* to *file*, and wait until its daemon has applied it.

    *file* is a settings file in the cluster's data folder. A daemon confirms by copying the text to the file
    *receipt*. A stopped daemon is not waited for. Raises OperationFailed FG0789 on timeout.
    """
    for name, text in texts.items():
        ClusterDirectory(state_dir, name).write_file(f"data/{file}", text.encode())
    for name, text in texts.items():
        _await_applied(state_dir, name, receipt, text)


def _await_applied(state_dir: Path, name: str, receipt: str, text: str) -> None:
    deadline = time.monotonic() + _APPLY_S
    while _read(state_dir, name, receipt) != text:
        # A stopped daemon cannot confirm the change. It reads the file when it next starts.
        if (pid := daemon_pid(state_dir, name)) is None:
            return
        if time.monotonic() > deadline:
            raise OperationFailed(
                "FG0789",
                f"cannot change the network at cluster {name!r}",
                why=f"its daemon did not respond within {_APPLY_S:g} s",
                hint="run `praxis-forge down` and `praxis-forge up`",
                changed=True,
            )
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, partition.RELOAD_SIGNAL)
        time.sleep(_POLL_S)


def daemon_pid(state_dir: Path, name: str) -> int | None:
    """Return the PID of a cluster's daemon, or None if it is not running."""
    daemon = SupervisorClient(state_dir / "runtime" / ".supervisor").status(f"cluster.{name}")
    return daemon.pid if daemon is not None and daemon.phase is ProcessPhase.RUNNING else None


def embedded_clusters(state_dir: Path) -> list[str]:
    found = {name: ClusterDirectory(state_dir, name).read_metadata() for name in cluster_names(state_dir)}
    return [name for name, about in found.items() if about and about.made and about.driver is Driver.EMBEDDED]


def data_folder(state_dir: Path, name: str) -> Path:
    return (ClusterDirectory(state_dir, name).path / "data").resolve()


def _read(state_dir: Path, name: str, file: str) -> str:
    try:
        return (data_folder(state_dir, name) / file).read_text(encoding="utf-8")
    except FileNotFoundError:
        return "[]"
