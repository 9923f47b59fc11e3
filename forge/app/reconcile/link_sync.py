"""Apply the network rules for the links (such as latency) and network faults in a lab's state."""

import threading
from collections.abc import Collection, Mapping

from forge.app.adapters import tool_images
from forge.app.journal import Journal
from forge.errors import ForgeError
from forge.plan.faults import links
from forge.plan.faults.records import Fault
from forge.plan.impairment import LinkResource
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.runtimes import traits_of
from forge.plan.values import Change, Key, Plan, Verb
from forge.spec.model import Environment
from forge.threads import IMPORT_LOCK


class LinkSync:
    """Sets the lab's network rules to match the links and network faults in its state. Thread-safe."""

    def __init__(self, journal: Journal, adapters: LabAdapters) -> None:
        self._journal = journal
        self._adapters = adapters
        self._lock = threading.Lock()

    def apply(self, ends: Collection[Key]) -> None:
        with self._lock:
            self._adapters.links.apply(self._topology(), ends)

    def end(self, fault: Fault) -> None:
        """Remove a network fault from the network, and then from the state."""
        with self._lock:
            self._adapters.links.apply(self._topology(fault), fault.traffic.ends if fault.traffic else ())
            self._journal.remove_fault(fault)

    def after(self, change: Change) -> None:
        """Reapply the links and network faults of a service or cluster that this change has just started.

        A cluster or service that starts has lost its rules, and its peers may know an old address.
        """
        has_started = change.key.kind in links.END_KINDS and change.verb not in (Verb.REMOVE, Verb.WAIT)
        if has_started and change.key in self._topology().ends:
            self.apply((change.key,))

    def _topology(self, without: Fault | None = None) -> links.Topology:
        state = self._journal.state
        return links.topology(state.resources, (fault for fault in state.faults if fault != without))


def unsupported_link(plan: Plan, spec: Environment, host: Host) -> ForgeError | None:
    """Return an error for the first network link in the plan that this machine cannot apply, or None."""
    planned = (plan.desired.get(action.change.key) for action in plan.actions)
    paths = {
        str(d.key): links.paths_of(d.resource) for d in planned if d and isinstance(d.resource, LinkResource)
    }
    return unsupported_paths(paths, spec, host) if paths else None


def unsupported_paths(paths: Mapping[str, links.Paths], spec: Environment, host: Host) -> ForgeError | None:
    """Return an error for the first link or network fault that this machine cannot apply, or None.

    *paths* maps the name of each link or fault to the traffic that it impairs.
    """
    if not traits_of(host.runtime).shapes_in_kernel:
        with IMPORT_LOCK:
            from forge.host.embedded.link_tables import rejection

        rejections = (rejection(what, own, spec) for what, own in paths.items())
        return next(filter(None, rejections), None)
    missing = host.missing_modules(tool_images(spec)) or ()
    for what, own in paths.items():
        if lacking := links.needed_modules(own).intersection(missing):
            return links.lacks_modules(what, lacking)
    return None
