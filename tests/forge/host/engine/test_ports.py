"""Parsing port conflicts from the errors of several Docker versions."""

import pytest

from forge.host.engine.ports import binds_overlap, parse_port_conflict


@pytest.mark.parametrize(
    ("message", "place"),
    [
        pytest.param(
            "Bind for 127.0.0.1:8080 failed: port is already allocated", ("127.0.0.1", 8080), id="allocated"
        ),
        pytest.param("Bind for :::8080 failed: port is already allocated", ("::", 8080), id="IPv6 wildcard"),
        pytest.param(
            "Error starting userland proxy: listen tcp4 0.0.0.0:80: bind: address already in use",
            ("0.0.0.0", 80),
            id="a process has it",
        ),
        pytest.param(
            "listen tcp6 [::1]:8080: bind: address already in use", ("::1", 8080), id="a process has it, IPv6"
        ),
        pytest.param(
            "failed to bind host port for 127.0.0.1:8080:10.64.1.2:80/tcp: address already in use",
            ("127.0.0.1", 8080),
            id="Docker 27",
        ),
        pytest.param(
            "failed to bind host port 127.0.0.1:8080/tcp: address already in use",
            ("127.0.0.1", 8080),
            id="Docker 29",
        ),
        pytest.param(
            "listen tcp4 192.0.2.1:80: bind: cannot assign requested address", None, id="not this machine's"
        ),
        pytest.param("Address already in use", None, id="an address of the lab network"),
    ],
)
def test_a_port_conflict_is_parsed(message: str, place: tuple[str, int] | None) -> None:
    assert parse_port_conflict(message) == place


@pytest.mark.parametrize(
    ("one", "other", "clashes"),
    [
        ("127.0.0.1", "127.0.0.1", True),
        ("127.0.0.1", "0.0.0.0", True),
        ("0.0.0.0", "127.0.0.1", True),
        ("127.0.0.1", "127.0.0.2", False),
        ("::1", "::", True),
        ("0.0.0.0", "::", False),
    ],
)
def test_addresses_clash_when_one_covers_the_other(one: str, other: str, clashes: bool) -> None:
    assert binds_overlap(one, other) is clashes
