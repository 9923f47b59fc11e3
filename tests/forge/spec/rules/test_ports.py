"""Host port conflicts, including wildcard addresses."""

import itertools

import pytest

from tests.forge.spec.reading import told


def published(*binds: str | None) -> list[str]:
    """Return the problems of a lab with one service per bind address, all on host port 80."""
    text = "  services:\n"
    for index, bind in enumerate(binds):
        address = f'bindAddress: "{bind}", ' if bind else ""
        text += f"    - {{name: s{index}, image: x, ports: [{{{address}container: 1, host: 80}}]}}\n"
    return told(text)


MEET = [
    (None, None),
    (None, "127.0.0.1"),
    (None, "0.0.0.0"),
    (None, "::1"),
    (None, "::"),
    ("0.0.0.0", "127.0.0.1"),
    ("0.0.0.0", "0.0.0.0"),
    ("0.0.0.0", "::"),
    ("::", "::1"),
    ("::", "127.0.0.1"),
    ("127.0.0.1", "127.0.0.1"),
    ("::1", "0:0:0:0:0:0:0:1"),
]
APART = [("127.0.0.1", "127.0.0.2"), ("127.0.0.1", "::1"), ("0.0.0.0", "::1")]


@pytest.mark.parametrize(("one", "other"), [*MEET, *((b, a) for a, b in MEET)])
def test_conflicting_bind_addresses(one: str | None, other: str | None) -> None:
    (line,) = published(one, other)
    assert line.startswith("FG0120 8:")
    assert line.endswith(f'is also taken by "s0", as {one or "*"}:80 in line 7')


@pytest.mark.parametrize(("one", "other"), [*APART, *((b, a) for a, b in APART)])
def test_compatible_bind_addresses(one: str | None, other: str | None) -> None:
    assert published(one, other) == []


def test_each_additional_listener_is_reported() -> None:
    assert len(published("127.0.0.1", "127.0.0.1", "127.0.0.1")) == 2


def test_a_wildcard_after_many_addresses_is_reported_once() -> None:
    assert len(published("127.0.0.1", "127.0.0.2", None)) == 1


def test_one_service_may_not_publish_a_port_twice() -> None:
    text = "  services: [{name: a, image: x, ports: [{host: 80, container: 1}, {host: 80, container: 2}]}]\n"
    assert told(text) == ["FG0120 6:75 port *:80 is also taken by this service, as *:80 in line 6"]


def test_different_ports_do_not_conflict() -> None:
    text = "  services: [{name: a, image: x, ports: [{host: 80, container: 1}, {host: 81, container: 1}]}]\n"
    assert told(text) == []


def test_a_host_service_occupies_its_health_check_port() -> None:
    host = "    - {name: a, image: x, network: host, healthCheck: {type: tcp, port: 80}}\n"
    other = "    - {name: b, image: x, ports: [{host: 80, container: 1}]}\n"
    assert [line[:15] for line in told(f"  services:\n{host}{other}")] == ["warning FG0120 "]
    assert [line[:15] for line in told(f"  services:\n{other}{host}")] == ["warning FG0120 "]


def test_conflicts_are_symmetric() -> None:
    addresses = [None, "0.0.0.0", "::", "127.0.0.1", "127.0.0.2", "::1"]
    for one, other in itertools.combinations(addresses, 2):
        assert bool(published(one, other)) is bool(published(other, one)), (one, other)
