"""What `fault sweep` needs of a lab beyond the public API: a new start for each round, and its own report."""

from __future__ import annotations

import math
import re
import time
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from forge.api.lab import Lab
from forge.api.runner import OnEvent
from forge.app import stop
from forge.app.faults import renewal
from forge.app.logs.bundle import workload_logs
from forge.errors import ForgeError
from forge.plan.faults import FaultTarget
from forge.plan.renewal import OlderData
from forge.plan.values import Phase

_LOG_TAIL = 1000
_STAY_UP_S = 0.5


class Rounds:
    """Starts a lab anew, and discards only the data that was made since `begin`.

    remaining: the data of services that the last renewal left in place, as phrases.
    is_halted: a renewal has ended services, and has not started them again yet.
    """

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.older = OlderData()
        self.remaining: tuple[str, ...] = ()
        self.is_halted = False
        self._started_by_hand: list[str] = []

    def begin(self, on_event: OnEvent) -> None:
        """Bring the lab up with newly started services, which read the files that are on disk now."""
        lab = self.lab
        state = lab._lab.store.read()
        if state is not None and state.suspension is not None:
            lab.up(keep_data=True, on_event=on_event)
        self.older = self._find_older_data()
        if state is not None and state.runtime and not state.is_stopped:
            self._started_by_hand = self._running_without_auto_start()
            self._halt(())
            self.start(on_event)
        else:
            lab.up(keep_data=True, on_event=on_event)
        if any(cluster.stacks for cluster in lab.spec().clusters):
            # A step may have filled the services' volumes, and steps do not run again.
            clusters = self.older.clusters
            self.older = replace(self._find_older_data(), clusters=clusters)

    def _find_older_data(self) -> OlderData:
        with self.lab._runner.reading() as options:
            return renewal.find_older_data(self.lab._lab, options)

    def _running_without_auto_start(self) -> list[str]:
        manual = {service.name for service in self.lab.spec().services if not service.auto_start}
        running = []
        for row in self.lab.status().rows if manual else ():
            is_running = row.live is not None and row.live.phase is Phase.RUNNING
            if row.key.kind == "service" and row.key.name in manual and is_running:
                running.append(row.key.name)
        return running

    def renew(self, workloads: Collection[FaultTarget]) -> None:
        """Start the services and the pods of these workloads anew, and wait until they are ready.

        The caller's requests show that a program without a probe works, so it need not stay up for long.
        """
        self._halt(workloads)
        self.start(stay_up_s=_STAY_UP_S)
        if workloads:
            self.lab._runner.change(partial(renewal.await_workloads, self.lab._lab, workloads))

    def _halt(self, workloads: Collection[FaultTarget]) -> None:
        lab = self.lab
        self.is_halted = True
        lab._timeline.forget_runs()
        self.remaining = lab._runner.change(partial(renewal.halt, lab._lab, self.older, workloads)).remaining

    def start(self, on_event: OnEvent | None = None, stay_up_s: float = math.inf) -> None:
        """Start what a renewal has ended."""
        lab = self.lab
        lab._runner.apply(
            lambda listener, cancel, options: stop.start(
                lab._lab, listener, cancel, replace(options, stay_up_s=stay_up_s)
            ),
            on_event,
        )
        if self._started_by_hand:
            lab.start(*self._started_by_hand)
        self.is_halted = False

    def rerun_commands(self, clusters: Collection[str]) -> None:
        self.lab._runner.apply(partial(renewal.rerun_commands, self.lab._lab, clusters))

    def name_next_fault(self, name: str) -> None:
        """Let the report call the faults from now on as the sweep's table does."""
        self.lab._timeline.fault_names.append((time.time(), name))

    def keep_logs(self, name: str, target: str) -> None:
        """Keep a round's masked logs for the report, because the next renewal deletes them."""
        lab = self.lab
        files = workload_logs(lab._lab, target)
        with suppress(ForgeError):  # a report is needed most when the lab is broken
            lines = lab.logs(tail=_LOG_TAIL) if lab.spec().services else []
            by_service: dict[str, list[str]] = {}
            for line in lines:
                by_service.setdefault(line.service, []).append(line.text)
            parts = [f"==> {service} <==\n" + "\n".join(texts) for service, texts in by_service.items()]
            if parts:
                file = re.sub(r"[^\w.-]+", "_", name)
                files[f"rounds/{file}.log"] = lab.masker()("\n\n".join(parts)) + "\n"
        lab._timeline.keep_logs(files)

    def save_report(self, folder: Path, title: str, opening: str) -> Path:
        """Like `Lab.save_report`. The page begins with the HTML of *opening*."""
        self.lab._timeline.opening = opening
        return self.lab.save_report(folder, title=title)
