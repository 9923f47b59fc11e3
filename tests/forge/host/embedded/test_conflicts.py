"""Detecting other users of loopback subnets and ports."""

import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from forge.errors import OperationFailed
from forge.host.embedded import conflicts
from forge.host.embedded.subnet_claims import SubnetClaim
from forge.plan.resources import PortBinding, ServiceResource


@pytest.fixture
def listener() -> Iterator[tuple[str, int]]:
    """A foreign server listening inside a loopback subnet."""
    with socket.socket() as server:
        server.bind(("127.91.2.3", 0))
        server.listen()
        yield server.getsockname()


def claim(subnet: str) -> SubnetClaim:
    return SubnetClaim("id", "lab", subnet, "network/lab", "lab", "eid", "f", "/lab/.forge")


def test_a_subnet_in_use_is_reported_unless_claimed_or_ours(listener: tuple[str, int]) -> None:
    block = "127.91.0.0/16"
    assert conflicts.unclaimed_subnets_in_use([], [])[block] == "a program that listens on 127.91.2.3"
    assert block not in conflicts.unclaimed_subnets_in_use([claim("127.91.0.0/16")], [])
    assert block not in conflicts.unclaimed_subnets_in_use([], ["127.91.2.3", None])
    assert block in conflicts.unclaimed_subnets_in_use([claim("127.92.0.0/16")], ["127.92.1.1"])


def test_the_default_loopback_subnet_is_never_a_conflict() -> None:
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        server.listen()
        assert "127.0.0.0/16" not in conflicts.unclaimed_subnets_in_use([], [])


def test_a_port_outside_any_lab_is_attributed_to_a_process(listener: tuple[str, int]) -> None:
    held = conflicts.find_port_holder(*listener, state_dirs=[])
    assert held is not None
    assert (held.bind, held.port, held.owner, held.key) == (*listener, None, None)
    assert held.holder.startswith("process ")


def test_an_environment_without_a_supervisor_names_no_holder(
    listener: tuple[str, int], tmp_path: Path
) -> None:
    held = conflicts.find_port_holder(*listener, state_dirs=[str(tmp_path), "/nowhere"])
    assert held is not None
    assert held.owner is None


def test_an_unrelated_error_is_unchanged(listener: tuple[str, int]) -> None:
    service = ServiceResource("web", "lab-web", "app:dev", ports=(PortBinding(*listener, 80),))
    other = OperationFailed("FG0503", "what", why="why")
    assert conflicts.with_port_holder(other, service, []) is other
    taken = OperationFailed("FG0504", "what", why="Address already in use")
    named = conflicts.with_port_holder(taken, service, [])
    assert named.why.startswith(f"127.91.2.3:{listener[1]} is held by process ")
    gone = ServiceResource("web", "lab-web", "app:dev")
    assert conflicts.with_port_holder(taken, gone, []) is taken
