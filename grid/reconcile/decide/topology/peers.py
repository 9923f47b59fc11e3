"""List the sites that may call this site's provider gateway, and that may use each restricted provider."""

from collections.abc import Iterable, Iterator

from grid.contract.topology import Peer
from grid.crd.provider import InferenceProvider
from grid.crd.site import GridSite
from grid.mesh.site_trust import ca_identity, revoked_by
from grid.reconcile.decide.networks import NetworkContext
from grid.seal.chain import authorities


def trusted_peers(context: NetworkContext) -> Iterator[Peer]:
    """Yield the certificate identities of the sites that may call this site's provider gateway.

    These are the network's sites, except revoked ones and those being deleted. A network without `trust`
    yields none. A site's phase does not matter, because a caller proves its identity in the TLS handshake.
    """
    if context.network.spec.trust is not None:
        yield from site_identities(context, context.sites)


def allowed_sites(context: NetworkContext, provider: InferenceProvider) -> tuple[str, ...] | None:
    """Return the sites whose labels match a provider's accessPolicy, or None if it allows every site.

    Sites that are revoked or being deleted are left out.
    """
    selector = provider.spec.access_policy.site_selector
    if not selector.match_labels:
        return None
    return tuple(
        name
        for name, site in sorted(context.sites.items())
        if selector.matches(site.metadata.labels) and _is_member(site, context)
    )


def site_identities(context: NetworkContext, names: Iterable[str]) -> Iterator[Peer]:
    """Yield the identity that each named site must prove: a DNS name, or its pinned certificates.

    A site that is revoked, is being deleted or has no usable trust settings yields nothing.
    """
    for name in sorted(names):
        site = context.sites[name]
        if not _is_member(site, context):
            continue
        identity = ca_identity(site, context.observed.networks)
        trust = site.spec.trust
        if identity:
            if authorities(identity.bundle):
                yield Peer(name, dns_name=identity.dns_name)
        elif trust and trust.cert_fingerprint is None:
            yield from (Peer(name, cert_digest=pin) for pin in trust.canonical_fingerprints or ())


def _is_member(site: GridSite, context: NetworkContext) -> bool:
    return not site.metadata.deletion_timestamp and not revoked_by(site, context.observed.networks)
