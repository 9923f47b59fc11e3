"""Pause pods and partition clusters on the embedded driver, without going through the Kubernetes API."""

from __future__ import annotations

import contextlib
import json
import os
import time
from collections.abc import Collection
from pathlib import Path

from forge.embedded.lb import partition
from forge.embedded.process import sessions
from forge.embedded.process.client import SupervisorClient
from forge.embedded.process.spec import ProcessPhase
from forge.errors import OperationFailed
from forge.host.clusters.state_files import ClusterDirectory, cluster_names
from forge.plan.resources import Driver

_APPLY_S = 20.0
_POLL_S = 0.02


def suspend_pods(state_dir: Path, cluster: str, uids: Collection[str], *, suspended: bool) -> None:
    """Send SIGSTOP or SIGCONT to the containers of pods."""
    for status in partition.pod_processes(_data(state_dir, cluster)):
        if status.name.partition(".")[0] in uids:
            (sessions.pause if suspended else sessions.resume)(status)


def set_partitioned(state_dir: Path, cluster: str, *, partitioned: bool) -> None:
    """Tell every embedded cluster, and wait for the running ones. Raises OperationFailed FG0789."""
    names = [name for name in cluster_names(state_dir) if _is_embedded(state_dir, name)]
    isolated = {path for name in names for path in json.loads(_read(state_dir, name, partition.WANTED))}
    target = {str(_data(state_dir, cluster))}
    text = json.dumps(sorted(isolated | target if partitioned else isolated - target))
    for name in names:
        ClusterDirectory(state_dir, name).write_file(f"data/{partition.WANTED}", text.encode())
    supervisor = SupervisorClient(state_dir / "runtime" / ".supervisor")
    for name in names:
        _await_applied(supervisor, state_dir, name, text)


def _await_applied(supervisor: SupervisorClient, state_dir: Path, name: str, text: str) -> None:
    deadline = time.monotonic() + _APPLY_S
    while _read(state_dir, name, partition.APPLIED) != text:
        daemon = supervisor.status(f"cluster.{name}")
        if daemon is None or daemon.pid is None or daemon.phase is not ProcessPhase.RUNNING:
            return  # it reads the file when it starts
        if time.monotonic() > deadline:
            raise OperationFailed(
                "FG0789",
                f"cannot change the partition at cluster {name!r}",
                why=f"its daemon did not respond within {_APPLY_S:g} s; an older Forge may have started it",
                hint="run `praxis-forge down` and `praxis-forge up`",
                changed=True,
            )
        with contextlib.suppress(ProcessLookupError):
            os.kill(daemon.pid, partition.RELOAD_SIGNAL)
        time.sleep(_POLL_S)


def _is_embedded(state_dir: Path, name: str) -> bool:
    metadata = ClusterDirectory(state_dir, name).read_metadata()
    return metadata is not None and metadata.made and metadata.driver is Driver.EMBEDDED


def _data(state_dir: Path, name: str) -> Path:
    return (ClusterDirectory(state_dir, name).path / "data").resolve()


def _read(state_dir: Path, name: str, file: str) -> str:
    try:
        return (_data(state_dir, name) / file).read_text(encoding="utf-8")
    except FileNotFoundError:
        return "[]"
