"""Give each round a newly started lab, and say what may still remember an earlier round."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator, Sequence
from pathlib import Path

from forge.api.rounds import Rounds
from forge.plan.folders import LAB_FOLDER, is_in_state, writable_sources
from forge.sweep.workloads import Workload, lasting_volumes, loss_with_pod

_MAX_FILES = 20_000
_CLOCK_SLACK_S = 0.05
"""A file's time comes from a coarser clock."""


class FreshLab:
    """A lab that `Rounds.begin` has brought up."""

    def __init__(self, rounds: Rounds, workloads: Sequence[Workload]) -> None:
        self._rounds = rounds
        self._workloads = workloads
        self._restarted = [workload.target for workload in workloads if not self._why_kept(workload)]
        self._first_fault_at: float | None = None
        self._needs_commands = False
        self.is_used = any(target.cluster in rounds.older.clusters for target in self._restarted)

    def _why_kept(self, workload: Workload) -> str:
        if not workload.is_in_own_cluster:
            return "it is in an existing cluster"
        if workload.target.cluster in self._rounds.older.clusters and loss_with_pod(workload.manifest):
            return "its pods have older data"
        return ""

    def note_fault(self, began: float) -> None:
        self.is_used = True
        if self._first_fault_at is None:
            self._first_fault_at = began

    def renew(self) -> None:
        """Start the services and pods anew, unless nothing has happened to them. Raises ForgeError."""
        if self.is_used:
            self._rounds.renew(self._restarted)
            if self._needs_commands:
                self._rounds.rerun_commands(self._new_clusters())
            self.is_used = False

    def try_commands(self) -> bool:
        """Run the stacks' commands again, now and after each renewal: they may set up what a pod forgot.

        Returns False if that cannot help, or may change older data.
        """
        if self._needs_commands or self._first_fault_at is None or not self._new_clusters():
            return False
        self._needs_commands = True
        self._rounds.rerun_commands(self._new_clusters())
        return True

    def _new_clusters(self) -> list[str]:
        own = dict.fromkeys(one.target.cluster for one in self._workloads if one.is_in_own_cluster)
        return [name for name in own if name not in self._rounds.older.clusters]

    def carried_data(self) -> tuple[str, ...]:
        """Name the data that has outlived an earlier round's fault, and may have recorded a failover."""
        if self._first_fault_at is None:
            return ()
        folders = self._changed_folders(self._first_fault_at - _CLOCK_SLACK_S)
        return tuple(dict.fromkeys((*self._rounds.remaining, *folders, *self._data_in_clusters())))

    def _changed_folders(self, since: float) -> Iterator[str]:
        lab = self._rounds.lab
        for service in lab.spec().services:
            for source in writable_sources(service):
                path = lab.config.parent / source
                if is_in_state(source):
                    path = lab.state_dir.joinpath(*Path(source).parts[1:])
                if may_have_changed(path, since, skipped=lab.state_dir):
                    yield "the lab's folder" if source == LAB_FOLDER else f"the mounted path {source}"

    def _data_in_clusters(self) -> Iterator[str]:
        for workload in self._workloads:
            why = self._why_kept(workload)
            if why:
                yield f"{workload.target}, which is not restarted because {why}"
                continue
            for volume in lasting_volumes(workload.manifest):
                yield f"the volume {volume} of {workload.target}"


def may_have_changed(path: Path, since: float, skipped: Path | None = None) -> bool:
    """Whether a file or a folder was written since then. One that is unreadable or huge may have been."""
    unvisited = [str(path.resolve())]
    try:
        for _ in range(_MAX_FILES):
            if not unvisited:
                return False
            current = unvisited.pop()
            status = os.lstat(current)
            if status.st_ctime >= since:
                return True
            if stat.S_ISDIR(status.st_mode):
                unvisited += [entry.path for entry in os.scandir(current) if Path(entry.path) != skipped]
    except OSError:
        return True
    return True
