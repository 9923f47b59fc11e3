"""Poll a lab's services to detect when one exits.

`logs --follow` prints a line for each exit, because the log would otherwise just fall silent.
"""

from collections.abc import Iterator

from forge.app import lab as labs
from forge.app.lab import LocatedLab
from forge.app.live_services import LiveServices, observe_services
from forge.errors import ForgeError
from forge.plan.interfaces.progress import Cancel
from forge.plan.readiness.exits import exits
from forge.plan.runtimes import traits_of
from forge.plan.values import Observed, RecordPhase
from praxis_frozen import Frozen

_POLL_S = 0.5
_ENGINE_POLL_S = 2.0
"""The seconds between polls for service exits on Docker or Podman, where each poll runs the CLI twice."""


class ServiceExit(Frozen):
    """The end of one run of a service.

    Attributes:
        summary: A phrase such as "exited with 1".
        is_requested: True if a Forge command or a fault has stopped, killed or replaced the service.
    """

    live: Observed
    summary: str
    is_requested: bool


class ExitWatch:
    """Polls a lab's services, and reports each exit that happens after the watch was created."""

    def __init__(self, lab: LocatedLab, open_host: labs.HostFactory = labs.open_host) -> None:
        self._lab = lab
        self._open_host = open_host
        self._last = self._look()

    def follow(self, cancel: Cancel) -> Iterator[ServiceExit]:
        """Poll the lab's services, and yield each exit of a service until cancelled."""
        while not cancel.wait(self._pause_s):
            found = self._look()
            if found is None:
                continue
            before = self._last.live if self._last else {}
            self._last = found
            for name, summary in exits(before, found.live).items():
                live = found.live[name]
                record = found.state.resources.get(live.key)
                is_requested = record is None or record.stopped or record.phase is not RecordPhase.CREATED
                is_faulted = any(fault.key == live.key for fault in found.state.faults)
                yield ServiceExit(live, summary, is_requested or is_faulted)

    @property
    def _pause_s(self) -> float:
        is_engine = self._last is not None and traits_of(self._last.state.runtime).runs_images
        return _ENGINE_POLL_S if is_engine else _POLL_S

    def _look(self) -> LiveServices | None:
        """Observe the services, or return None if the lab is down, has no services, or cannot be read now."""
        try:
            if not any(key.kind == "service" for key in self._lab.state().resources):
                return None
            return observe_services(self._lab, self._open_host, is_quick=True)
        except ForgeError, OSError:
            return None
