"""Which address a service has, and when another program on its port spoils a test."""

from dataclasses import replace

import pytest

from forge.plan.network.listeners import (
    Listener,
    OutsiderUse,
    is_test_misled,
    main_port,
    mix_up,
    port_warnings,
    reachable_ports,
)
from forge.plan.resources import PortBinding, ServiceResource

OWN = "127.9.1.1"


def on(port, address=OWN):
    return Listener(port, (address, port), (address, port))


@pytest.mark.parametrize(
    ("published", "variable", "listeners", "expected"),
    [
        pytest.param([], "5000", [on(3000)], f"{OWN}:3000", id="its only port"),
        pytest.param([], "", [on(3000), on(3000, "::1")], f"{OWN}:3000", id="one port in both families"),
        pytest.param([], "5000", [on(5005), on(8080)], None, id="a debugger beside HTTP"),
        pytest.param([], "8080", [on(5005), on(8080)], f"{OWN}:8080", id="PORT decides"),
        pytest.param([9, 8], "8", [on(7), on(8), on(9)], "127.0.0.1:9", id="the first published one"),
        pytest.param([5100], "", [on(80), on(5100, "::1")], "[::1]:5100", id="published, but only on ::1"),
    ],
)
def test_the_address_of_a_bare_name(published, variable, listeners, expected):
    bindings = [PortBinding("127.0.0.1", port, port) for port in published]
    ports = reachable_ports(bindings, OWN, listeners, has_image=False)
    found = main_port(ports, [*map(str, published), variable])
    assert (found and found.endpoint) == expected


def test_an_image_has_only_its_published_ports_and_udp_needs_no_listener():
    udp = PortBinding("127.0.0.1", 53, 53, "udp")
    assert reachable_ports([udp, PortBinding("127.0.0.1", 9, 9)], OWN, [on(80)], has_image=True) == (udp,)


@pytest.mark.parametrize(
    ("use", "is_misled"),
    [
        pytest.param(OutsiderUse(), False, id="nobody talks to the machine's Redis"),
        pytest.param(
            OutsiderUse(by_unknown_client=True, are_parallel_copies=True), False, id="each has clients"
        ),
        pytest.param(OutsiderUse(by_unknown_client=True), True, id="curl reaches only the forgotten copy"),
        pytest.param(
            OutsiderUse(by_test=True, are_parallel_copies=True), True, id="the test itself dials it"
        ),
    ],
)
def test_another_program_on_a_services_port(use, is_misled):
    assert is_test_misled(use) is is_misled


@pytest.mark.parametrize(
    ("listeners", "said"),
    [
        ([], ""),
        ([on(80)], ""),
        ([on(81)], "it listens on port 81, and not on 80"),
        ([on(80, "127.0.0.1")], "it listens only on localhost"),
        ([replace(on(80), outsider="nginx")], "do not reach the service"),
        ([on(80), replace(on(81), outsider="a lab", is_outsider_a_lab=True)], ""),
        ([replace(on(80), outsider="a lab", is_outsider_a_lab=True)], ""),
        ([replace(on(80), outsider="nginx", misled=("app",))], "service/app has connected to that program"),
    ],
)
def test_a_port_that_does_not_lead_to_the_service_is_named_once(listeners, said):
    web = ServiceResource("web", "web", "", ports=(PortBinding("127.0.0.1", 8080, 80),), address=OWN)
    found = list(filter(None, [*port_warnings(web, listeners), mix_up(listeners)]))
    assert [said in line for line in found] == ([True] if said else [])
