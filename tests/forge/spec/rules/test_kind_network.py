"""A lab on the network `kind` cannot have what needs a network of its own."""

import pytest

from tests.forge.spec.reading import HEAD, load_text, problems

CLUSTERS = "  clusters: [{name: a}, {name: b}]\n"
NETWORK = "  network: {name: kind}\n"


@pytest.mark.parametrize(
    ("text", "what"),
    [
        ("  network: {name: kind, crossCluster: true, loadBalancer: {type: none}}\n" + CLUSTERS, ""),
        (NETWORK + "  services: [{name: s, image: s}]\n", ""),
        ("  network: {name: kind, subnet: 10.9.0.0/16}\n", "a subnet needs"),
        ("  network: {name: kind, loadBalancer: {}}\n", "a load balancer needs"),
        ("  network: {name: kind, links: [{between: [a, b], delay: 1ms}]}\n" + CLUSTERS, "a link needs"),
        (NETWORK + "  registry: {local: true}\n" + CLUSTERS, "a registry needs"),
        (NETWORK + "  clusters: [{name: a, flatNetwork: f}]\n", "a flat network needs"),
        (NETWORK + "  services: [{name: s, image: s, network: environment}]\n", 'the service "s" needs'),
        (
            NETWORK + "  stacks: {s: {steps: [{type: metallb-auto-pool, name: p}]}}\n",
            "metallb-auto-pool needs",
        ),
        ("  network: {name: mine}\n", "kind"),
    ],
)
def test_what_needs_the_labs_network_is_refused(text, what):
    errors = [one.message for one in problems(text) if one.is_error]
    assert [what in message for message in errors] == ([True] if what else [])


def test_an_embedded_lab_ignores_the_name():
    text = HEAD.replace("runtime: {}", "runtime: {provider: embedded}")
    assert not load_text(text + "  network: {name: kind, loadBalancer: {}}\n" + CLUSTERS).warnings
