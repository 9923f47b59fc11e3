"""Which sites have to sign their gossip."""

import pytest

from grid.crd.network import read_network
from grid.crd.site import read_site
from grid.mesh.signed_state import signature_policy
from tests.grid.kit.resources import network, site


@pytest.mark.parametrize(
    ("trust", "revoked", "must_sign"),
    [
        (None, [], True),
        ({}, [], True),
        ({"signatures": "Required"}, [], True),
        ({"signatures": "Optional"}, [], False),
        ({"signatures": "Optional"}, ["east"], True),
    ],
)
def test_a_site_under_a_ca_must_sign_unless_it_is_exempted(trust, revoked, must_sign):
    grid = read_network(network(trust={"caBundle": "x", "domain": "grid.internal", "revokedSites": revoked}))
    assert signature_policy(read_site(site("east", trust=trust)), (grid,)).required is must_sign
