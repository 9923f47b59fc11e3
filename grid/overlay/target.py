"""Input and result types for overlay rendering."""

from collections.abc import Mapping
from dataclasses import field

from grid.contract.overlay import Overlay
from grid.scoring.offer import GatewayView
from praxis_frozen import Frozen

# How long an overlay stays valid without renewal.
DEFAULT_MAX_AGE_S = 300.0
# A shorter validity could expire in transit, closing the gateway and causing constant rewrites.
SHORTEST_MAX_AGE_S = 10.0


class OverlayTarget(Frozen):
    """The gateway that an overlay is rendered for.

    Attributes:
        site: The name of the gateway's site. If no such GridSite exists, the location in `view` is unknown.
        max_age_s: The seconds for which a rendered overlay is valid.
    """

    grid_id: str
    network: str
    gateway: str
    site: str
    view: GatewayView
    max_age_s: float = DEFAULT_MAX_AGE_S
    exhausted_tenants: frozenset[str] = frozenset()
    budget_resets: Mapping[str, int] = field(default_factory=dict, hash=False)


class RenderedOverlay(Frozen):
    """A gateway's rendered overlay, with its diagnostics.

    Attributes:
        due: True if the overlay must be written, because it changed or got a new validity period.
        dropped: The number of candidates left out because of the overlay's size limits.
        duplicates: The providers left out because another provider yields the same candidate.
        texts: The JSON lines of the listed candidates, or None if the previous overlay was reused.
        unserved: A (site, provider, model) for each provider with a model that lost all its candidates to the
            size limits.
    """

    overlay: Overlay
    due: bool
    dropped: int = 0
    duplicates: tuple[str, ...] = ()
    texts: tuple[str, ...] | None = None
    unserved: tuple[tuple[str, str, str], ...] = ()
