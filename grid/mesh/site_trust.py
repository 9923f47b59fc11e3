"""Decide what identifies a site: its pinned certificates, or else its network's CA and its name. No I/O."""

import functools
import re
from collections.abc import Iterable, Iterator

from grid.crd.network import GridNetwork, NetworkTrust
from grid.crd.site import GridSite
from grid.seal.chain import CaIdentity
from grid.seal.grant import Grant

# No dots: a CA that is constrained to west.DOMAIN can also issue east.west.DOMAIN.
SITE_NAME = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?", re.ASCII)
_RESOURCE_NAME = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*", re.ASCII)


def is_revoked(name: str, trust: NetworkTrust) -> bool:
    """Return whether the network's `revokedSites` lists a site's name or DNS name.

    The entries may be in upper or lower case.
    """
    return not _lowered(trust.revoked_sites).isdisjoint((name, f"{name}.{trust.domain}"))


def revocation_warnings(trust: NetworkTrust) -> Iterator[str]:
    for place, entry in enumerate(trust.revoked_sites):
        if not _RESOURCE_NAME.fullmatch(entry.lower()):
            yield f"trust.revokedSites[{place}] is not a site's name, so it revokes nothing"


@functools.lru_cache(maxsize=64)
def _lowered(names: tuple[str, ...]) -> frozenset[str]:
    return frozenset(map(str.lower, names))


def listed_grants(trust: NetworkTrust) -> dict[str, Grant]:
    """Return the region, zone and labels that a network's `trust.grants` assigns to each site.

    They override those in the sites' certificates.
    """
    found = {}
    for entry in trust.grants:
        labels = dict(label.split("=") for label in entry.labels)
        found[entry.site] = Grant(entry.region, entry.zone, tuple(sorted(labels.items())))
    return found


def named_identity(name: str, trust: NetworkTrust | None) -> CaIdentity | None:
    """Return the CA bundle and DNS name that identify the site *name* under a network's *trust*.

    Returns None without *trust*, or if the name is revoked or invalid.
    """
    if trust is None or is_revoked(name, trust) or not SITE_NAME.fullmatch(name):
        return None
    return CaIdentity(trust.ca_bundle, f"{name}.{trust.domain}")


def ca_identity(site: GridSite, networks: Iterable[GridNetwork]) -> CaIdentity | None:
    """Return the CA bundle and DNS name that identify a site in its gridNetworkRef, or None.

    A site with pinned certificates has none, because pins take precedence.
    """
    own = site.spec.trust
    if own is not None and (own.canonical_fingerprints or own.cert_fingerprint is not None):
        return None
    for network in networks:
        if network.metadata.name == site.spec.grid_network_ref:
            return named_identity(site.metadata.name, network.spec.trust)
    return None


def revoked_by(site: GridSite, networks: Iterable[GridNetwork]) -> str:
    """Return the name of one of the site's networks that revokes it, or ""."""
    for network in networks:
        trust = network.spec.trust
        if trust and is_revoked(site.metadata.name, trust) and network.metadata.name in site.networks:
            return network.metadata.name
    return ""
