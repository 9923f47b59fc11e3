"""Compute the locality tier between a gateway's site and a provider's site.

    same_site < same_zone < same_region < cross_region < unknown

The tier depends on where the gateway is deployed, never on the request. A missing region is unknown, not
near.
"""

from dataclasses import dataclass, field

from grid.contract.overlay import Tier
from praxis_frozen import Frozen


class SiteLocation(Frozen):
    """A site's location. Unset fields are empty, and zones are compared only within a region."""

    site: str
    region: str = ""
    zone: str = ""
    sovereignty_zone: str = ""

    def narrowed(self, region: str, sovereignty_zone: str) -> SiteLocation:
        """Return where a request is known to stay if this site relays it to a provider outside the grid.

        *region* and *sovereignty_zone* are the provider's. Each is kept only if this site has the same, and
        the zone is always cleared.
        """
        return SiteLocation(
            self.site,
            region if region == self.region else "",
            sovereignty_zone=sovereignty_zone if sovereignty_zone == self.sovereignty_zone else "",
        )


# The location of a gateway without a GridSite. Every provider is in the unknown tier from here.
UNKNOWN_LOCATION = SiteLocation("")


def distance(perspective: SiteLocation, provider: SiteLocation) -> Tier:
    """Return the locality tier of *provider* relative to *perspective*."""
    if not perspective.site:
        return Tier.UNKNOWN
    if perspective.site == provider.site:
        return Tier.SAME_SITE
    if not perspective.region or not provider.region:
        return Tier.UNKNOWN
    if perspective.region != provider.region:
        return Tier.CROSS_REGION
    if perspective.zone and perspective.zone == provider.zone:
        return Tier.SAME_ZONE
    return Tier.SAME_REGION


@dataclass(slots=True)
class TierCache:
    """Caches each site's locality tier for one gateway, until the site's location changes."""

    perspective: SiteLocation
    _seen: dict[str, tuple[SiteLocation, Tier]] = field(default_factory=dict)

    def tier(self, provider: SiteLocation) -> Tier:
        known = self._seen.get(provider.site)
        if known is None or known[0] is not provider:
            known = self._seen[provider.site] = (provider, distance(self.perspective, provider))
        return known[1]
