"""Which sites may call a provider gateway, and a restricted backend behind it."""

import pytest

from grid.crd.network import read_network
from grid.crd.provider import read_provider
from grid.crd.site import read_site
from grid.reconcile.decide.networks import network_context
from grid.reconcile.decide.topology.peers import allowed_sites, trusted_peers
from grid.reconcile.observed_state import ObservedState
from tests.grid.kit.observed_states import TRUST
from tests.grid.kit.resources import network, provider, site

TEAM = {"team": "research"}


@pytest.mark.parametrize(
    ("metadata", "revoked", "peers", "callers"),
    [
        pytest.param({}, [], ["east"], ("east",), id="selected"),
        pytest.param({"labels": {"team": "sales"}}, [], ["east"], (), id="of another team"),
        pytest.param({}, ["east"], [], (), id="revoked"),
        pytest.param({"deletionTimestamp": "2027-01-01T00:00:00Z"}, [], [], (), id="being deleted"),
    ],
)
def test_only_a_current_member_may_call(metadata, revoked, peers, callers):
    grid = read_network(network(trust={"caBundle": "x", "domain": "grid.internal", "revokedSites": revoked}))
    east = site("east", trust=TRUST, labels=TEAM)
    east["metadata"] |= metadata
    observed = ObservedState(site="here", networks=(grid,), sites=(read_site(east),))
    context = network_context(observed=observed, network=grid, site_states={}, local=(), previous={}, now=0.0)
    restricted = read_provider(provider(accessPolicy={"siteSelector": {"matchLabels": TEAM}}))
    assert [peer.site for peer in trusted_peers(context)] == peers
    assert allowed_sites(context, restricted) == callers
