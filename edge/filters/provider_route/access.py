"""Decide which sites may call a backend whose provider has an `accessPolicy`."""

from edge.filters.context import GeneratedRouting
from edge.tls import peer_identity
from grid.contract.topology import Topology
from praxis_frozen import Frozen


class AllowedCallers(Frozen):
    """The sites that may use one backend, with the DNS names and digests of their certificates."""

    sites: frozenset[str]
    dns_names: frozenset[str]
    digests: frozenset[str]

    def admits(self, name: str | None, certificate: bytes | None) -> bool:
        """Return whether a caller may use the backend.

        It is matched by the *name* that `peer_identity_trust` gave it, or else by its DER *certificate*.
        """
        if name in self.sites:
            return True
        if certificate is None:
            return False
        leaf = peer_identity(certificate)
        return leaf.digest in self.digests or not leaf.names.isdisjoint(self.dns_names)


def restricted_backends(generated: GeneratedRouting) -> dict[str, AllowedCallers]:
    """Return the sites that may call each backend with an access policy, by the backend's cluster name."""
    restricted: dict[str, AllowedCallers] = {}
    for topology in generated.topologies:
        for backend in topology.clusters:
            sites = backend.allowed_sites
            if sites is not None and backend.name not in restricted:
                restricted[backend.name] = _callers(frozenset(sites), topology)
    return restricted


def _callers(sites: frozenset[str], topology: Topology) -> AllowedCallers:
    dns_names: set[str] = set()
    digests: set[str] = set()
    for caller in topology.callers or ():
        if caller.site not in sites:
            continue
        if caller.cert_digest:
            digests.add(caller.cert_digest)
        elif caller.dns_name:
            dns_names.add(caller.dns_name)
    return AllowedCallers(sites, frozenset(dns_names), frozenset(digests))
