"""A lazily read view of a lab, for the checks of active faults."""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property

from forge.app.faults.entrances import OwnConnections, reaches
from forge.app.lab import LocatedLab
from forge.app.reconcile.desired import RuntimeFactories
from forge.plan.faults import links
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.values import Key, Observed
from forge.state.model import State


@dataclass(frozen=True)
class LabView:
    """A view of a lab at one moment, which observes services and links on first use.

    Attributes:
        connections: This machine's connections since the fault began, if they are known.
    """

    lab: LocatedLab
    state: State
    factories: RuntimeFactories
    connections: OwnConnections | None = None

    @property
    def adapters(self) -> LabAdapters:
        return self.factories.adapters(self.state.runtime)

    @cached_property
    def services(self) -> Mapping[Key, Observed]:
        state = self.state
        names = {key: record.name for key, record in state.resources.items() if key.kind == "service"}
        observed = self.factories.host(state.runtime).observe_services(state.owner, names)
        return {key: live for key, live in observed.items() if key in names and live.owner == state.owner}

    @property
    def topology(self) -> links.Topology:
        return links.topology(self.state.resources, self.state.faults)

    @cached_property
    def link_drift(self) -> Mapping[frozenset[Key], str]:
        return self.adapters.links.drift(self.topology)

    def gets_requests(self, target: Key) -> bool:
        """Whether programs on this machine have connected directly to a service or a cluster.

        The result is False if the view has no `connections`. If the socket table could not be read, it is
        True for any target that this machine could connect to.
        """
        if self.connections is None:
            return False
        host = self.factories.host(self.state.runtime)
        listeners = host.listeners(target) if target.kind == "service" else None
        spec = self.lab.load().environment.spec
        return reaches(self.connections, target, spec, self.state, self.adapters, listeners or ())
