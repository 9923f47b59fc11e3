"""Check that the embedded runtime can put a fault between a service and this machine."""

import time
from collections.abc import Iterator, Mapping
from typing import Any

from forge.embedded.process.client import SupervisorClient
from forge.errors import ToolMissing, UsageError
from forge.plan.values import Key

_SHORT_CONNECTION_S = 1.0
_POLL_S = 0.1


def prepare(supervisor: SupervisorClient, service: Key, *, is_cut: bool) -> list[str]:
    """Check that a network fault can affect this machine's traffic to a service, and return warnings.

    The warnings describe traffic that the fault will miss. Raises ToolMissing FG0991 if the fault would miss
    the service altogether. Raises UsageError FG0992 if the fault is to slow traffic, and a connection that
    bypasses the published ports stays open, because such a connection can only be cut.
    """
    survey = _survey(supervisor, service, is_cut=is_cut)
    lasting = _direct_connections(survey)
    deadline = time.monotonic() + _SHORT_CONNECTION_S
    # An open connection may be a single request that is about to finish. Only a connection that stays open is
    # a reason to refuse the fault.
    while lasting and time.monotonic() < deadline:
        time.sleep(_POLL_S)
        lasting &= _direct_connections(_survey(supervisor, service, is_cut=is_cut))
    if lasting:
        address, port = min(lasting)[0]
        raise UsageError(
            "FG0992",
            f"cannot slow an open connection from this machine to {service}",
            why=f"it leads straight to {address}:{port}, where the embedded runtime can only cut it",
            hint=f'call `lab.address("{service.name}")` before you connect, connect after the fault has '
            "begun, or publish the port in `ports` and connect to that",
            changed=False,
        )
    return list(_warnings(service, survey))


def _survey(supervisor: SupervisorClient, service: Key, *, is_cut: bool) -> dict[str, Any]:
    survey = supervisor.host_survey(service.name, is_cut=is_cut)
    if survey is None:
        survey = {"error": "the lab's supervisor is not running"}
    if survey["error"]:
        raise ToolMissing(
            "FG0991",
            f"cannot impair the traffic between this machine and {service}",
            why=survey["error"],
            hint="see `praxis-forge explain FG0991`, or use `fault pause`",
            changed=False,
        )
    return survey


def _direct_connections(survey: Mapping[str, Any]) -> set[tuple[tuple[str, int], ...]]:
    return {(tuple(server), tuple(client)) for server, client in survey["direct"]}


def _warnings(service: Key, survey: Mapping[str, Any]) -> Iterator[str]:
    if survey["udp"]:
        yield (
            f"{service.name} takes UDP on port {', '.join(map(str, survey['udp']))}; the embedded runtime "
            "impairs this machine's datagrams only at a published port"
        )
    if survey["reached"]:
        yield (
            f"{service.name} has connected to this machine's port {', '.join(map(str, survey['reached']))}; "
            "the embedded runtime impairs only the connections that this machine opens"
        )
