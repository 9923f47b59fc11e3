"""A drill of a Compose project on an imitation of Docker Desktop, with a program on the Mac as a caller."""

import socket

import pytest

from tests.forge.attach.test_recovery import URL, attached, service, web
from tests.forge.kit.desktop import seen_as_a_mac
from tests.forge.kit.drilled import STORE, drill

pytestmark = [pytest.mark.docker, pytest.mark.long]

__all__ = ["attached"]


def test_a_drill_names_the_program_that_it_cannot_refuse(attached):
    with attached(store=service(STORE, ports=["127.0.0.1::7000"]), web=web()) as project:
        (address,) = project.addresses("store-1")
        port = int(project.compose("port", "store", "7000").rpartition(":")[2])
        with seen_as_a_mac(address), socket.create_connection(("127.0.0.1", port), 60) as client:
            client.sendall(b"ping\n")
            assert client.recv(9) == b"ping\n"
            output, rows = drill(project, URL, check=0)
        assert rows["store"]["callers"] == ["host", "web"]
        assert "Recovered: web -> store." in output
        assert "Not tested: host -> store" in output
