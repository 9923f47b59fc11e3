"""A network's CA identifies a site by its name in gossip, probes, discovery and topologies."""

from dataclasses import replace
from itertools import permutations

import pytest

from grid.contract.names import LABEL_AUTO_DISCOVER, LABEL_AUTO_DISCOVERED
from grid.contract.topology import TOPOLOGY_KEY, Peer, TopologyRejected, parse_topology
from grid.crd.network import read_network
from grid.crd.site import read_site
from grid.mesh.model import SignatureResult, SiteMetadata
from grid.mesh.signed_state import signature_policy, undeclared_policy
from grid.reconcile.decide.discovery import site_writes
from grid.reconcile.decide.sites import evaluate_sites
from grid.reconcile.observe.gateway_probe import probe_gateway, probe_targets
from grid.reconcile.observe.identity import SiteIdentity
from grid.reconcile.observed_state import TlsResult
from grid.seal.chain import CaIdentity
from grid.seal.signature import load_signing_key
from tests.grid.kit.observed_states import NOW, TRUST, lab, provider_site, settle
from tests.grid.kit.operators import identity, tls_gateway
from tests.grid.kit.resources import gateway, network, site
from tests.grid.mesh import test_signed_state as gossip
from tests.grid.reconcile.decide import test_discovery as discovery
from tests.kit.certs import Authority

pytestmark = pytest.mark.slow

VERIFIED, UNSIGNED, REJECTED = SignatureResult
EAST, WEST = "east.grid.internal", "west.grid.internal"


@pytest.fixture
def ca(tmp_path):
    return Authority(tmp_path, path_length=1)


def trust(*authorities, **changes):
    bundle = "".join(each.path.read_text() for each in authorities)
    return {"caBundle": bundle, "domain": "grid.internal", **changes}


def networks(*authorities, **changes):
    return (read_network(network(trust=trust(*authorities, **changes))),)


def key_of(leaf):
    return load_signing_key(leaf.certificate.read_bytes(), leaf.key.read_bytes())


def peer_with(policy, peer=None, now=NOW):
    peer = peer or gossip.Peer()
    peer.receiver.policy = lambda _: policy
    peer.receiver.verify_all(now)
    return peer


def from_site_ca(root, permitted, name, **options):
    return root.delegate("site-ca", permitted, **options).leaf(name)


CERTIFICATES = {
    "from the CA": (True, lambda ca, _: ca.leaf(EAST)),
    "from the site's own CA": (True, lambda ca, _: from_site_ca(ca, EAST, EAST)),
    "from another site's CA": (False, lambda ca, _: from_site_ca(ca, WEST, EAST)),
    "from an issuer that is no CA": (False, lambda ca, _: from_site_ca(ca, EAST, EAST, ca=False)),
    "from a CA that only ca.crt has": (False, lambda _, other: other.leaf(EAST)),
    "for another site": (False, lambda ca, _: ca.leaf("east", names=(WEST,))),
    "for a subdomain": (False, lambda ca, _: from_site_ca(ca, WEST, f"east.{WEST}")),
    "a wildcard": (False, lambda ca, _: ca.leaf("*.grid.internal")),
    "expired": (False, lambda ca, _: ca.leaf(EAST, expired=True)),
}


@pytest.mark.parametrize("case", CERTIFICATES)
async def test_gossip_probes_and_the_site_itself_agree_on_a_certificate(case, ca, tmp_path):
    accepted, issue = CERTIFICATES[case]
    other, grid = Authority(tmp_path, "other"), networks(ca)
    leaf, east = issue(ca, other), read_site(site("east"))

    for policy in (signature_policy(east, grid), undeclared_policy("east", grid[0].spec.trust)):
        heard = peer_with(policy).hear(gossip.facts("real", key_of(leaf)))
        assert heard == (({"real"}, VERIFIED) if accepted else ({""}, REJECTED))

    theirs, ours = identity(tmp_path / "east", ca, leaf), identity(tmp_path / "here", ca, ca.leaf("here"))
    for folder in (theirs, ours):
        (folder / "ca.crt").write_text(trust(ca, other)["caBundle"])
    own = SiteIdentity(theirs).check(east, NOW, CaIdentity(ca.path.read_text(), EAST))
    assert (own.found is TlsResult.VERIFIED) is accepted

    async with tls_gateway(ca, leaf) as port:
        east = read_site(
            site("east", gatewayEndpoint={"address": f"127.0.0.1:{port}", "tls": {"serverName": WEST}})
        )
        (target,) = probe_targets([east], grid, "here").values()
        for each in (target, replace(target, name="")):  # the second as for a status endpoint
            assert ((await probe_gateway(each, SiteIdentity(ours)))[0] is TlsResult.VERIFIED) is accepted


def test_keys_and_the_ca_rotate_without_a_gap_and_old_ones_lapse(ca, tmp_path):
    east, new_ca = read_site(site("east")), Authority(tmp_path, "new")
    first, second = key_of(ca.leaf(EAST)), key_of(new_ca.leaf(EAST))
    for order in permutations(gossip.facts("real", second, 2)):
        peer = peer_with(signature_policy(east, networks(ca, new_ca)))
        peer.hear(gossip.facts("real", first))
        assert all(peer.hear([fact])[0] == {"real"} for fact in order)
    assert peer_with(signature_policy(east, networks(new_ca)), peer).hear([]) == ({"real"}, VERIFIED)
    assert peer.hear(gossip.facts("old", first, 3)) == ({"real"}, REJECTED)
    assert peer.hear(gossip.facts("late", second, 4), NOW + 20_000 * 86_400) == ({""}, REJECTED)


def test_a_certificate_from_a_faster_clock_signs(ca):
    peer = peer_with(signature_policy(read_site(site("east")), networks(ca)))
    assert peer.hear(gossip.facts("real", key_of(ca.leaf(EAST))), now=1.0) == ({"real"}, VERIFIED)


@pytest.mark.parametrize("declared", [None, {}, {"trust": {"signatures": "Optional"}}])
def test_a_revoked_site_is_not_heard_even_with_a_new_key(ca, declared):
    def policy(grid):
        if declared is None:
            return undeclared_policy("east", grid[0].spec.trust)
        return signature_policy(read_site(site("east", **declared)), grid)

    peer = peer_with(policy(networks(ca)))
    assert peer.hear(gossip.facts("real", key_of(ca.leaf(EAST)))) == ({"real"}, VERIFIED)
    assert peer_with(policy(networks(ca, revokedSites=["east"])), peer).hear([]) == ({""}, REJECTED)
    assert peer.hear(gossip.facts("new", key_of(ca.leaf(EAST)), 2)) == ({""}, REJECTED)
    assert peer.hear(gossip.facts("unsigned", None, 3)) == ({""}, REJECTED)


def test_pins_take_precedence_over_the_ca(ca):
    policy = signature_policy(read_site(site("east", trust=TRUST | {"signatures": "Required"})), networks(ca))
    assert peer_with(policy).hear(gossip.facts("real", key_of(ca.leaf(EAST)))) == ({""}, REJECTED)


def rendered(spec):
    """Return the reasons of three sites, the edge's server names and the provider gateway's peers."""
    ref = gateway("here", consumerConfig={"enabled": True, "configMapName": "edge"})
    provider = {"name": "provider", "namespace": "grid-system", "configMapName": "provider"}
    endpoint = {"address": "east:8443", "tls": {"serverName": WEST}}
    sites = [
        site("here", role="edge"),
        site("provider-east", gatewayEndpoint=endpoint),
        provider_site("provider-west", "eu-west"),
        site("x.provider-east", gatewayEndpoint=endpoint),
        site("legacy", gatewayEndpoint=endpoint, trust={"certFingerprint": "ab"}),
        site("stranger", gridNetworkRef="other"),
    ]
    world = lab(
        site="here",
        sites=tuple(map(read_site, sites)),
        networks=(read_network(network("production", ref, providerGateway=provider, **spec)),),
    )
    states, (after, _) = evaluate_sites(world), settle(world)
    edge, provider = (
        parse_topology(after.topologies["grid-system", name].data[TOPOLOGY_KEY].encode())
        for name in ("edge", "provider")
    )
    reasons = [states[name].reason for name in ("provider-east", "provider-west")]
    return reasons, [cluster.sni for cluster in edge.clusters], set(provider.peers or ())


def test_topologies_follow_the_trust_and_never_widen_without_it(ca):
    east, west = "provider-east.grid.internal", "provider-west.grid.internal"
    here, named = Peer("here", "here.grid.internal"), Peer("provider-east", east)
    pinned = Peer("provider-west", cert_digest="ab" * 32)
    assert rendered({"trust": trust(ca)}) == (["TlsVerified"] * 2, [east, west], {here, named, pinned})
    revoked = trust(ca, revokedSites=["provider-east", "provider-west"])
    assert rendered({"trust": revoked}) == (["Revoked"] * 2, [], {here})
    assert rendered({}) == (["TrustMaterialMissing", "TlsVerified"], [west], set())
    for bundle in ("text", ca.path.read_text()[:200], ca.path.read_text() + ca.leaf().key.read_text()):
        broken = rendered({"trust": trust(caBundle=bundle)})
        assert broken == (["TrustMaterialInvalid", "TlsVerified"], [west], {pinned})


def test_a_peer_that_would_match_everyone_is_refused():
    text = '{"api_version": "topology.grid.praxis.fast/v1alpha1", "network": "n", "gateway": "g", "clusters": [], '
    with pytest.raises(TopologyRejected, match="needs dns_name"):
        parse_topology(text.encode() + b'"peers": [{"site": "a"}]}')


@pytest.mark.parametrize(
    ("signature", "unreadable", "is_created"),
    [
        (VERIFIED, {}, True),
        (VERIFIED, {"GridSite new": ("invalid",)}, False),
        (REJECTED, {}, False),
        (UNSIGNED, {}, False),
        (None, {}, False),
    ],
)
def test_only_a_signing_member_is_discovered_and_without_its_sovereignty_zone(
    ca, signature, unreadable, is_created
):
    document = network(trust=trust(ca))
    document["metadata"]["labels"] = {LABEL_AUTO_DISCOVER: "true"}
    world = discovery.world(member=replace(discovery.ALIVE, signature=signature))
    writes = site_writes(replace(world, networks=(read_network(document),), unreadable=unreadable))
    spec = {key: value for key, value in discovery.FOUND.items() if key != "sovereigntyZone"}
    assert [write.spec for write in writes] == [spec] * is_created


@pytest.mark.parametrize("facts", [discovery.FACTS, SiteMetadata()], ids=["claims a zone", "not heard yet"])
@pytest.mark.parametrize("is_readable", [True, False])
def test_a_discovered_site_keeps_its_zone_and_address(ca, facts, is_readable):
    spec = {**discovery.FOUND, "sovereigntyZone": None}
    stored = site("new", labels={LABEL_AUTO_DISCOVERED: "true"}, **spec)
    world = discovery.world(stored, member=replace(discovery.ALIVE, facts=facts))
    changes = (
        {"networks": networks(ca)} if is_readable else {"unreadable": {"GridNetwork production": ("x",)}}
    )
    assert list(site_writes(replace(world, **changes))) == []
