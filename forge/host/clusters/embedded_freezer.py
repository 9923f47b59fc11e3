"""Freeze and resume an embedded cluster, by sending SIGSTOP and SIGCONT to its daemon and its pods.

The daemon is stopped too, because it would otherwise probe the frozen pods and restart them.
"""

import json
from pathlib import Path

from forge.embedded.lb import partition
from forge.embedded.process.client import SupervisorClient
from forge.embedded.process.faults import sessions
from forge.embedded.process.spec import ProcessPhase, ProcessStatus
from forge.host.clusters.embedded_faults import data_folder
from forge.host.clusters.state_files import ClusterDirectory

_PAUSED_BEFORE = "paused-pods.json"
"""The file that lists the containers which a fault had paused before the freeze.

They stay paused when the cluster is resumed.
"""


def freeze(state_dir: Path, name: str) -> None:
    daemon = _daemon(state_dir, name)
    if daemon is None:
        return
    sessions.pause(daemon)
    folder = ClusterDirectory(state_dir, name)
    pods = partition.pod_processes(data_folder(state_dir, name))
    # If the cluster is frozen twice, every pod is already paused the second time. Writing the list again
    # would leave all of them paused after the thaw.
    if not (folder.path / _PAUSED_BEFORE).exists():
        paused = [pod.name for pod in pods if sessions.is_paused(pod)]
        folder.write_file(_PAUSED_BEFORE, json.dumps(paused).encode())
    for pod in pods:
        sessions.pause(pod)


def thaw(state_dir: Path, name: str, since: float) -> bool:
    """Resume a frozen cluster's daemon and pods, except the pods that a fault had paused.

    Returns whether the daemon is still the process that was frozen at the Unix time *since*.
    """
    file = ClusterDirectory(state_dir, name).path / _PAUSED_BEFORE
    try:
        paused = set(json.loads(file.read_bytes()))
    except OSError, ValueError, TypeError:
        paused = set()
    for pod in partition.pod_processes(data_folder(state_dir, name)):
        if pod.name not in paused:
            sessions.resume(pod)
    file.unlink(missing_ok=True)
    daemon = _daemon(state_dir, name)
    if daemon is None:
        return False
    sessions.resume(daemon)
    return (daemon.started_at or 0.0) <= since


def _daemon(state_dir: Path, name: str) -> ProcessStatus | None:
    daemon = SupervisorClient(state_dir / "runtime" / ".supervisor").status(f"cluster.{name}")
    return daemon if daemon is not None and daemon.phase is ProcessPhase.RUNNING else None
