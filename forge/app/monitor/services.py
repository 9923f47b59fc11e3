"""Read a lab's services: their state and health checks, and on request their logs."""

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from forge.app.masker import Masker
from forge.app.monitor.clusters import LOG_LINES
from forge.app.monitor.views import LogTail
from forge.app.readiness.services import service_health
from forge.app.readiness.single_look import Look, restores
from forge.app.secrets import add_service_values
from forge.plan.faults.reach import last_touched_at
from forge.plan.fingerprint import keyed
from forge.plan.interfaces.host import Host, LogLine
from forge.plan.readiness.lifetimes import with_exit_judged
from forge.plan.resources import ServiceResource
from forge.plan.values import Desired, Key, Observed, Phase
from forge.probes.result import ProbeResult
from forge.render.details import why_down
from forge.state.model import State
from forge.threads import parallel_map
from praxis_frozen import Frozen

_UNKNOWN_SECRETS = "it was started with other settings, inputs or secrets, so its secrets cannot be masked"
NOT_CHECKED = "its health has not been checked yet"


class LiveService(Frozen):
    """The observed state and the health of one service, judged by the same rules as in `status`.

    Attributes:
        live: The service's container or process, as the runtime reports it.
        probe: The result of the service's health check. None if the service does not run, or is ready and has
            no health check.
        why_down: Why the service does not run although it should, or "".
        remark: A warning that does not make the service unhealthy.
        is_judged: False if Forge could not tell whether the service is healthy.
        endpoints: The addresses of the service's working ports, for a service without an image.
        is_old: True if the health is from an earlier check of the same run.
    """

    live: Observed
    probe: ProbeResult | None = None
    why_down: str = ""
    remark: str = ""
    is_judged: bool = True
    endpoints: tuple[str, ...] = ()
    is_old: bool = False

    @property
    def facts(self) -> tuple[tuple[str, str], ...]:
        live = self.live
        started = (
            time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(live.started_at)) if live.started_at else ""
        )
        check = "" if self.probe is None else "passes" if self.probe.ok else "fails"
        return (
            ("Health check", check),
            ("Started", started),
            ("Restarts", str(live.restarts)),
            ("PID", str(live.pid or "")),
        )


class ServiceReader:
    """Reads the state, health and logs of a lab's services for the web page.

    Its methods raise ForgeError if the engine does not answer.
    """

    def __init__(self, host: Host, masker: Masker, state_dir: Path) -> None:
        self._host = host
        self._masker = masker
        self._secrets = state_dir.absolute() / "secrets"
        self._with_known_secrets: set[str] = set()
        self._last_checked: dict[Key, LiveService] = {}

    def services(
        self, state: State, desired: Mapping[Key, Desired], *, runs_checks: bool = True
    ) -> dict[Key, LiveService]:
        """Observe the lab's services, and return the state and health of each one that exists.

        The health checks that *desired* defines are run on the running services. Without
        *runs_checks*, each keeps its last verdict.
        """
        names = {key: record.name for key, record in state.resources.items() if key.kind == "service"}
        asked_at = time.time()
        restored = restores(state)
        observed = self._host.observe(state.owner, names) if names else {}
        own = [keyed(o, state.key) for key, o in observed.items() if key in names and o.owner == state.owner]

        def probe(live: Observed) -> LiveService:
            wanted = desired.get(live.key)
            record = state.resources[live.key]
            if live.phase is Phase.RUNNING:
                checked = wanted if runs_checks else None
                look = Look(asked_at, last_touched_at(restored, "", [str(live.key), live.key.name]))
                report = service_health(self._host, checked, live, look)
                found = LiveService(
                    live,
                    report.probe,
                    remark="; ".join(report.remarks),
                    is_judged=report.is_judged,
                    endpoints=report.endpoints,
                )
                if checked is None or checked.resource is None:
                    return self._unchecked(found)
                self._last_checked[live.key] = found
                # A secret's file may be deleted later, while the service still runs with its value.
                self._knows_secrets(live, lambda: desired)
                return found
            if wanted is not None:
                live = with_exit_judged(live, wanted.lifetime, record)
            return LiveService(live, why_down=why_down(live, wanted, record))

        return {one.live.key: one for one in parallel_map(probe, own)}

    def _unchecked(self, found: LiveService) -> LiveService:
        """Return what is known of a running service whose health check was not run."""
        if found.probe is not None and not found.probe.ok:
            return found  # such as a recent crash, which needs no check
        last = self._last_checked.get(found.live.key)
        if last is not None and (last.live.id, last.live.started_at) == (
            found.live.id,
            found.live.started_at,
        ):
            return replace(last, live=found.live, is_old=True)
        return replace(found, remark=NOT_CHECKED, is_judged=False)

    def log(
        self, live: Observed, desired: Callable[[], Mapping[Key, Desired]], tail: int = LOG_LINES
    ) -> LogTail:
        """Return the last *tail* lines of a service's log, with secrets masked.

        If the service was started with other settings than the desired ones, its secrets are unknown. The
        result then has only an explanation.
        """
        if not self._knows_secrets(live, desired):
            return LogTail(problem=f"The log is not shown: {_UNKNOWN_SECRETS}.")
        return LogTail(self._masker.log(line.text for line in self._host.logs(live, tail=tail)))

    def unmasked_logs(
        self, services: Sequence[Observed], desired: Callable[[], Mapping[Key, Desired]], tail: int
    ) -> tuple[list[list[LogLine]], list[str]]:
        """Return the unmasked logs of the services whose secrets are known, and notes on the others."""
        shown = [live for live in services if self._knows_secrets(live, desired)]
        logs = parallel_map(lambda live: list(self._host.logs(live, tail=tail)), shown)
        notes = [f"{one.key.name} is not shown: {_UNKNOWN_SECRETS}." for one in services if one not in shown]
        return logs, notes

    def _knows_secrets(self, live: Observed, desired: Callable[[], Mapping[Key, Desired]]) -> bool:
        if live.id not in self._with_known_secrets:
            resources = desired()
            if not self._is_as_started(resources.get(live.key), live):
                return False
            with self._masker.learning() as known:
                add_service_values(known, resources)
            self._with_known_secrets.add(live.id)
        return True

    def _is_as_started(self, wanted: Desired | None, live: Observed) -> bool:
        """Return True if forge.yaml and the lab's secrets still give the values that a service started with.

        In the middle of a rotation a secret's file is missing. A service whose variables need it then has no
        resource.
        """
        if wanted is None or not isinstance(wanted.resource, ServiceResource):
            return False
        for mount in wanted.resource.mounts:
            if self._secrets in Path(mount.source).parents:
                name = Path(mount.source).relative_to(self._secrets).parts[0]
                if not (self._secrets / name / "value").exists():
                    return False
        return wanted.fingerprint in ("", live.fingerprint)
