"""The user's own Compose project or kind cluster, as a system under test.

Forge injects faults into these, and never creates or removes a part of them.
"""

import os
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from forge.app.attach import container_runs, lookup
from forge.app.lab import LocatedLab, open_attached_host
from forge.app.systems.base import Traits, Wording
from forge.host.engine import Engine, compose_containers
from forge.host.engine.models import ContainerInfo
from forge.host.files import read_secret_file
from forge.plan.attached_lab import desired_resources
from forge.plan.attachment import PROJECT_VARIABLE, Attachment, why_no_network_fault
from forge.plan.faults.records import Fault
from forge.plan.values import Desired, Key

if TYPE_CHECKING:
    from forge.spec.redaction.origins import KnownValues

_TRAITS = Traits(
    is_declared=False,
    keeps_addresses=False,
    # The engine does not keep the order of the ports in the Compose file.
    has_ordered_ports=False,
    why_no_disk_faults="an attachment has no disk faults, which would damage your real data",
)


class _Attached:
    """What a Compose project and a kind cluster have in common."""

    def __init__(self, lab: LocatedLab, attachment: Attachment) -> None:
        self._lab = lab
        self._attachment = attachment
        self.wording = Wording(
            ends_faults="detach",
            lists_workloads="status",
            when_down=(f"The project {attachment.name} has no containers", ""),
            after_failed_run="`praxis-forge status` shows which faults are still active",
            after_sweep="No fault is left. `praxis-forge detach` ends the attachment.",
        )

    def __str__(self) -> str:
        return str(self._attachment)

    def refresh(self) -> None:
        lookup.refresh(self._lab)
        self._attachment = self._lab.attachment or self._attachment

    def found_resources(self) -> dict[Key, Desired] | None:
        return desired_resources(self._attachment)

    def why_no_network_fault(self, target: Key, peers: Sequence[Key]) -> str:
        return why_no_network_fault(self._attachment, target, peers)


class ComposeProject(_Attached):
    """A Compose project that the user runs. Compose may replace any of its containers at any time."""

    traits = _TRAITS

    def require_selected(self) -> None:
        self._attachment.require_project(os.environ.get(PROJECT_VARIABLE, ""))

    def add_secrets(self, known: KnownValues) -> None:
        containers = self._attachment.containers
        if not containers:
            return
        engine = Engine(self._attachment.runtime)
        variables, words, secret_files = compose_containers.read_settings(
            engine, [one.id for one in containers]
        )
        known.names.update(container.service for container in containers)
        addresses = _published_addresses(self._attachment)
        for variable in variables:
            if variable.is_from_image or variable.value in addresses:
                known.add_credentials(variable.name, variable.value)
            else:
                known.add_variable(variable.name, variable.value)
        known.add_command(words)
        for word in words:
            known.add_generated(word)
        for path in secret_files:
            known.add_entry("", read_secret_file(path))

    def with_container_ids(self, faults: Sequence[Fault]) -> Sequence[Fault]:
        containers = self._containers()
        return [container_runs.with_container(fault, containers) for fault in faults]

    def outside_lapses(self, faults: Sequence[Fault]) -> Mapping[str, str]:
        containers = self._containers() if faults else {}
        return {fault.name: container_runs.lapse(fault, containers) for fault in faults}

    def _containers(self) -> dict[Key, ContainerInfo]:
        return open_attached_host(self._attachment.runtime, self._lab.state_dir).containers()

    def restart_command(self, services: Collection[str]) -> str:
        return self._attachment.compose_command("restart", services)


class KindCluster(_Attached):
    """A kind cluster that the user has created. Its targets are workloads, and it has no services."""

    traits = replace(_TRAITS, kills_on_nodes=True)

    def require_selected(self) -> None:
        pass

    def add_secrets(self, known: KnownValues) -> None:
        pass

    def with_container_ids(self, faults: Sequence[Fault]) -> Sequence[Fault]:
        return faults

    def outside_lapses(self, faults: Sequence[Fault]) -> Mapping[str, str]:  # noqa: ARG002
        return {}

    def restart_command(self, services: Collection[str]) -> str:  # noqa: ARG002
        return "`kubectl rollout restart` for the workloads that do not work"


def _published_addresses(attachment: Attachment) -> set[str]:
    """Return the project's host ports as a variable may spell them. `docker ps` shows them to anyone."""
    addresses: set[str] = set()
    for container in attachment.containers:
        for port in container.ports:
            addresses.update((str(port.host), f"{port.bind}:{port.host}"))
    return addresses
