"""Python's own reading of `no_proxy` is the reference."""

from urllib.request import proxy_bypass_environment

import pytest

from forge.plan.network.no_proxy import exemptions, lab_hosts
from forge.plan.values import Allocation
from tests.forge.spec.reading import HEAD, load_text


@pytest.mark.parametrize("given", ["corp.example", "*"])
def test_the_lab_is_exempt_and_so_is_what_was_before(given):
    lab = (
        "  clusters: [{name: c}]\n  services: [{name: db, image: x, network: environment, aliases: [store]}]"
    )
    allocation = Allocation("10.64.0.0/22", {"db": "10.64.1.0"}, {"c": ("10.64.2.0-10.64.2.19",)})
    hosts = lab_hosts(load_text(HEAD + lab).environment, allocation)
    added = exemptions({"HTTP_PROXY": "http://me:pw@proxy.example:3128", "NO_PROXY": given}, hosts)
    for name in ("no_proxy", "NO_PROXY"):
        for host in ("db:80", "store", "lab-db", "10.64.1.0", "10.64.2.19", "a.forge.test", "corp.example"):
            assert proxy_bypass_environment(host, {"no": added[name]}), host
        assert proxy_bypass_environment("far.example", {"no": added[name]}) == (given == "*")


@pytest.mark.parametrize("env", [{}, {"http_proxy": ""}, {"https_proxy": "http://me:pw@mitm:8080/"}])
def test_nothing_is_added_without_a_proxy_outside_the_lab(env):
    assert exemptions(env, ["mitm"]) == {}
