"""Read a lab's services: their state and health checks, and on request their logs."""

import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

from forge.app.masker import Masker
from forge.app.monitor.clusters import LOG_LINES
from forge.app.monitor.views import LogTail
from forge.app.readiness.services import service_health
from forge.app.readiness.single_look import Look, faults_ended_at
from forge.app.secrets import add_service_values
from forge.frozen import Frozen
from forge.plan.fingerprint import keyed
from forge.plan.interfaces.host import Host, LogLine
from forge.plan.readiness.lifetimes import with_exit_judged
from forge.plan.reports.status import why_down
from forge.plan.values import Desired, Key, Observed, Phase
from forge.probes.result import ProbeResult
from forge.state.model import State

_UNKNOWN_SECRETS = "it was started with other settings or inputs, so its secrets cannot be masked"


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
    """

    live: Observed
    probe: ProbeResult | None = None
    why_down: str = ""
    remark: str = ""
    is_judged: bool = True
    endpoints: tuple[str, ...] = ()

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

    def __init__(self, host: Host, masker: Masker) -> None:
        self._host = host
        self._masker = masker
        self._with_known_secrets: set[str] = set()

    def services(self, state: State, desired: Mapping[Key, Desired]) -> dict[Key, LiveService]:
        """Observe the lab's services, and return the state and health of each one that exists.

        The health checks that *desired* defines are run on the running services.
        """
        names = {key: record.name for key, record in state.resources.items() if key.kind == "service"}
        look = Look(time.time(), faults_ended_at(state))
        observed = self._host.observe(state.owner, names) if names else {}
        own = [keyed(o, state.key) for key, o in observed.items() if key in names and o.owner == state.owner]

        def probe(live: Observed) -> LiveService:
            wanted = desired.get(live.key)
            record = state.resources[live.key]
            if live.phase is Phase.RUNNING:
                report = service_health(self._host, wanted, live, look)
                return LiveService(
                    live,
                    report.probe,
                    remark="; ".join(report.remarks),
                    is_judged=report.is_judged,
                    endpoints=report.endpoints,
                )
            if wanted is not None:
                live = with_exit_judged(live, wanted.lifetime, record)
            return LiveService(live, why_down=why_down(live, wanted, record))

        with ThreadPoolExecutor(8) as pool:
            return {one.live.key: one for one in pool.map(probe, own)}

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
        with ThreadPoolExecutor(8) as pool:
            logs = list(pool.map(lambda live: list(self._host.logs(live, tail=tail)), shown))
        notes = [f"{one.key.name} is not shown: {_UNKNOWN_SECRETS}." for one in services if one not in shown]
        return logs, notes

    def _knows_secrets(self, live: Observed, desired: Callable[[], Mapping[Key, Desired]]) -> bool:
        if live.id not in self._with_known_secrets:
            resources = desired()
            if live.key not in resources or resources[live.key].fingerprint not in ("", live.fingerprint):
                return False
            with self._masker.learning() as known:
                add_service_values(known, resources)
            self._with_known_secrets.add(live.id)
        return True
