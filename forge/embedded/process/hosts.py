"""The services and pods of a lab's network, and their names. No I/O."""

from collections.abc import Iterable, Mapping, Sequence

from forge.embedded.process.spec import PortForward, ProcessSpec, ProcessStatus
from praxis_frozen import Frozen

LOCALHOST = "127.0.0.1"

type Names = Mapping[str, Sequence[str]]
"""The DNS table of a lab: the IP addresses of each lower-case host name.

A reverse lookup gives the first name that has that address and no other.
"""


class Host(Frozen):
    """A service or a pod, which on a container engine would have its own network namespace.

    `published` holds the ports that it publishes on the machine's 127.0.0.1.
    """

    address: str
    hostname: str
    namespace: str = ""
    published: tuple[PortForward, ...] = ()


def host_of(spec: ProcessSpec) -> Host | None:
    """Return the service or pod that a process belongs to, or None if it uses the machine's network."""
    is_workload = spec.labels.get("kind") == "service" or "hostname" in spec.labels
    if not is_workload or spec.address is None or spec.address == LOCALHOST:
        return None
    return Host(
        spec.address,
        spec.labels.get("hostname", spec.name),
        spec.labels.get("namespace", ""),
        tuple(port for port in spec.publish if LOCALHOST in port.listen),
    )


def service_names(statuses: Iterable[ProcessStatus]) -> Names:
    """Return the addresses of the services, by lower-case name.

    As on Docker, a service that is not running has no address.
    """
    found: dict[str, list[str]] = {}
    for status in statuses:
        labels = status.labels
        if labels.get("kind") != "service" or status.address is None or status.address == LOCALHOST:
            continue
        names = [labels.get("hostname"), status.name, labels.get("container")]
        names += labels.get("aliases", "").split()
        for name in filter(None, names):
            addresses = found.setdefault(name.lower(), [])
            if status.pid is not None and status.address not in addresses:
                addresses.append(status.address)
    return found
