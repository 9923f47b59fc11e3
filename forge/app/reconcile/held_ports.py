"""Find the lab's host ports that another program holds, for `doctor`, `plan` and `up`."""

from collections.abc import Collection

from forge.app.reconcile.desired import DesiredState, RuntimeFactories
from forge.host.system.host_network import udp_port_in_use
from forge.plan.interfaces.host import PortHolder
from forge.plan.network.host_ports import host_ports
from forge.plan.resources import Driver, PortBinding
from forge.plan.values import Key, Phase
from forge.state.model import State
from forge.threads import IMPORT_LOCK


def held_ports(
    desired: DesiredState, keys: Collection[Key], state: State | None, factories: RuntimeFactories
) -> tuple[PortHolder, ...]:
    """Return the other programs or labs that already hold host ports which these resources need."""
    recorded = state.resources if state is not None else {}
    tcp = []
    held = []
    for key, port in host_ports(desired.spec, desired.allocation.ports):
        if key not in keys or (key in desired.clusters and desired.clusters[key].driver is not Driver.KIND):
            continue
        if key in recorded and not recorded[key].stopped and _hides_its_owner(key, port, desired):
            continue
        if port.protocol == "tcp":
            tcp.append((port.bind, port.host))
        elif udp_port_in_use(port.bind, port.host) and not _is_borrowed(port):
            held.append(PortHolder(port.bind, port.host, "another process (UDP)"))
    for holder in factories.host(desired.runtime).survey(tcp).ports if tcp else ():
        if state is None or not _is_own(holder, state, factories):
            held.append(holder)
    return tuple(sorted(held, key=lambda holder: holder.port))


def _is_borrowed(port: PortBinding) -> bool:
    with IMPORT_LOCK:
        from forge.borrowed_ports import is_borrowed

    return is_borrowed(port.host, port.protocol)


def _hides_its_owner(key: Key, port: PortBinding, desired: DesiredState) -> bool:
    """Whether Forge would be unable to tell that it is the lab itself that listens on this host port.

    That is so for a UDP port, a cluster's port, and the port of a service on the host network.
    """
    on_host = [Key("service", one.name) for one in desired.spec.spec.services if one.network == "host"]
    return port.protocol == "udp" or key in desired.clusters or key in on_host


def _is_own(holder: PortHolder, state: State, factories: RuntimeFactories) -> bool:
    if holder.owner is not None or not any(key.kind == "forward" for key in state.resources):
        return holder.owner == state.owner
    forwards = factories.adapters(state.runtime).forwards.observe().values()
    return any(
        one.phase is Phase.RUNNING and str(one.address).endswith(f":{holder.port}") for one in forwards
    )
