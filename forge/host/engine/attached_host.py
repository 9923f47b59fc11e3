"""Observe, stop, pause and start the containers of a Compose project that the user runs.

Forge attaches to such a project only to inject faults. Every method of the Host interface that would create
or remove something raises an error, so no command can do that by mistake.
"""

from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from pathlib import Path
from typing import NoReturn

from forge.host.engine import compose_containers, containers, errors
from forge.host.engine.client import Engine
from forge.host.engine.errors import EngineError
from forge.host.engine.host import ContainerHost
from forge.host.engine.models import ContainerInfo, NetworkInfo
from forge.plan.attached_lab import container_fingerprint
from forge.plan.attachment import Attachment
from forge.plan.interfaces.host import NetworkUsage
from forge.plan.resources import HealthCheck, ServiceResource
from forge.plan.values import Key, Observed, Owner
from forge.probes.result import ProbeResult


class AttachedHost(ContainerHost):
    """The host adapter for an attached Compose project.

    It finds each service by Compose's labels, so a container that Compose has replaced is found too.

    Args:
        attachment: Returns Forge's current record of the project, which another command may have updated.
    """

    def __init__(self, state_dir: Path, engine: Engine, attachment: Callable[[], Attachment]) -> None:
        super().__init__(state_dir, engine)
        self._attachment = attachment

    def _refuse(self, *_: object, **__: object) -> NoReturn:
        raise self._attachment().rejection("create or remove anything")

    create_network = remove_network = ensure_image = ensure_volume = remove_volume = _refuse
    create_service = start_service = remove_service = run_once = remove_one_off = close = _refuse

    def containers(self) -> dict[Key, ContainerInfo]:
        """Return the attached Compose project's current containers, by Forge's resource key for each service.

        Only containers that Forge's record of the project lists are included. An attached cluster has none.
        """
        attachment = self._attachment()
        if attachment.is_cluster:
            return {}
        known_ids = {one.id for one in attachment.containers}
        found = compose_containers.find_containers(self._engine, attachment.name, known_ids)
        known = (one for one in attachment.containers if one.identity in found)
        return {Key("service", one.name): found[one.identity] for one in known}

    def observe(self, owner: Owner, wanted: Mapping[Key, str]) -> Mapping[Key, Observed]:
        return self.observe_services(owner, wanted)

    def observe_services(self, owner: Owner, wanted: Mapping[Key, str]) -> Mapping[Key, Observed]:  # noqa: ARG002 - the record has both
        return {key: self._observe_service(key, container) for key, container in self.containers().items()}

    def inspect_service(self, key: Key, container: str) -> Observed | None:  # noqa: ARG002 - found by its labels
        found = self.containers().get(key)
        return None if found is None else self._observe_service(key, found)

    def _observe_service(
        self, key: Key, container: ContainerInfo, networks: Collection[NetworkInfo] | None = None
    ) -> Observed:
        observed = super()._observe_service(key, container, networks)
        owner = self._attachment().owner
        return replace(observed, owner=owner, fingerprint=container_fingerprint(container.id))

    def survey(self, ports: Collection[tuple[str, int]]) -> NetworkUsage:
        """Return the subnets in use and the holders of these host ports.

        A port that a container of the attached project publishes is reported as owned by the attachment.
        """
        attachment = self._attachment()
        usage = super().survey(ports)
        own_ports: set[int] = set()
        for container in self.containers().values():
            own_ports.update(port.host for port in container.ports)
        holders = [
            replace(held, owner=attachment.owner) if held.port in own_ports else held for held in usage.ports
        ]
        return replace(usage, ports=tuple(holders))

    def probe(self, observed: Observed, wanted: ServiceResource, check: HealthCheck) -> ProbeResult:
        """Run a health check, or pass at once if the engine already reports the container as healthy.

        Forge cannot rely on the engine alone: after a pause or a start, the engine reports no success until
        its next check, 30 s later by default.
        """
        _, container = self._inspected.get(observed.id, (0.0, None))
        if container is not None and is_healthy(container):
            return ProbeResult(ok=True, detail="healthy")
        return super().probe(observed, wanted, check)

    def resume_service(self, observed: Observed) -> None:
        """Unpause or start a service's container.

        There is no restart policy to restore, because Forge never changes that of an attached container.
        """
        containers.resume(self._engine, observed)

    def restart(self, container: ContainerInfo) -> str:
        """Restart a container, or start it if it has exited. Return a message if it had to be killed."""
        try:
            forced_end = containers.terminate(self._engine, container, None)
            self._engine.call(lambda docker: docker.container.start(container.id))
        except EngineError as error:
            raise errors.operation_failed(f"cannot restart the container {container.name}", error) from None
        return forced_end


def is_healthy(container: ContainerInfo) -> bool:
    """Whether the engine's own last health check of a running container has passed."""
    return container.status == "running" and container.state.health == "healthy"
