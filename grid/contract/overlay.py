"""The overlay data model: one gateway's ranked routing candidates, independent of document format.

See `parse` and `write` for serialisation. Timestamps are Unix seconds.
"""

import re
from collections.abc import Mapping
from dataclasses import field
from enum import StrEnum

from praxis_frozen import Frozen

# The candidates in a document's list. The rest are packed.
MAX_CANDIDATES = 1_024
# The listed and packed ones together: 5,000 models at three sites.
MAX_ALL_CANDIDATES = 16_384
# Kubernetes names have at most 253 characters, and model names rarely exceed 100.
MAX_IDENTIFIER_BYTES = 256
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f]")
# A document generated further than this in the reader's future is rejected.
CLOCK_SKEW_S = 30.0
MAX_WEIGHT = 1_000
FULL_PERCENT = 100
MAX_CONCURRENCY = 1_000_000


class Format(StrEnum):
    """The document format that an overlay was parsed from."""

    V1ALPHA2 = "v1alpha2"
    ENVELOPE = "1.0.0"
    FLAT = "v1alpha1"


class Admission(StrEnum):
    """The sessions that a candidate accepts, from most to least permissive."""

    NEW_AND_EXISTING = "new_and_existing"
    EXISTING_ONLY = "existing_only"
    NONE = "none"


class Tier(StrEnum):
    """Locality of a candidate's site relative to the gateway, nearest first."""

    SAME_SITE = "same_site"
    SAME_ZONE = "same_zone"
    SAME_REGION = "same_region"
    CROSS_REGION = "cross_region"
    UNKNOWN = "unknown"


ADMISSION_ORDER = {state: place for place, state in enumerate(Admission)}
TIER_ORDER = {tier: place for place, tier in enumerate(Tier)}


def is_identifier(text: str) -> bool:
    """Check that *text* is 1 to 256 UTF-8 bytes without control characters."""
    if text.isascii() and text.isprintable():
        return 1 <= len(text) <= MAX_IDENTIFIER_BYTES
    try:
        return 1 <= len(text.encode()) <= MAX_IDENTIFIER_BYTES and _CONTROL.search(text) is None
    except UnicodeEncodeError:
        return False


class Credential(Frozen):
    """A reference to the Secret key with a provider's API credential. It never contains the secret value.

    The last gateway before the provider adds that credential to each request.
    """

    strategy: str
    namespace: str
    name: str
    key: str


class Candidate(Frozen):
    """One model or tool at one provider, as an entry of a gateway's routing overlay.

    Attributes:
        cluster: The name of an upstream cluster in the gateway's own config. Overlays define no endpoints.
        stable_id: An ID that stays the same when the ranking changes. It is opaque in formats before
            v1alpha2.
        tier: How near the provider is to the gateway. None if the overlay has no tiers; list order then
            decides, and session affinity is off.
        rank: The order of preference, lowest first. It is unique for each (kind, name).
        score: The score that the operator ranked the candidate by. Informational only.
        weight: The candidate's share of new requests, relative to equally preferred candidates.
        ramp_percent: The percentage of new requests for which a newly opened candidate is eligible.
        region: The region in which the provider serves requests, or "" if unknown.
        external: True if the provider is outside the grid, such as a paid API. None if the overlay does not
            say.
        load_percent: The percentage of `weight` that remains after a reduction for the provider's recent
            load.
        max_concurrency: The declared number of requests that the provider runs at once, or 0 if unknown.
        learned_concurrency: The same number as estimated from the provider's metrics, or 0 if unknown.
        overflow: True if only its load closed the candidate to new sessions, so it may still take them when
            the open candidates are busier.
        former_cluster: For a paid API or a model's later server, the site's shared cluster, whose
            prices and caps it inherits.
        api_clusters: The clusters of the paid APIs for the same model whose `former_cluster` is this
            own server's cluster or `former_cluster`.
        listed_cluster: The overlay's `cluster`, if an edge has put `former_cluster` in its place. Never
            stored.
    """

    kind: str
    name: str
    site: str
    cluster: str
    stable_id: str
    admission: Admission = Admission.NEW_AND_EXISTING
    tier: Tier | None = None
    rank: int = 0
    fresh: bool = True
    score: float | None = None
    credential: Credential | None = None
    weight: int = 1
    ramp_percent: int = FULL_PERCENT
    region: str = ""
    external: bool | None = None
    load_percent: int = FULL_PERCENT
    max_concurrency: int = 0
    learned_concurrency: int = 0
    overflow: bool = False
    former_cluster: str = ""
    api_clusters: tuple[str, ...] = ()
    listed_cluster: str = ""

    @property
    def cluster_names(self) -> tuple[str, ...]:
        """The cluster names under which to look up a gateway's settings for this candidate, in order.

        A paid API with an upstream cluster of its own has two: that cluster, and then the site's shared
        cluster.
        """
        if not self.former_cluster:
            return (self.cluster,)
        return (self.listed_cluster or self.cluster, self.former_cluster)

    @property
    def identity(self) -> tuple[str, str, str, str]:
        return (self.kind, self.name, self.site, self.cluster)

    @property
    def may_be_external(self) -> bool:
        """Whether the candidate may lead outside the grid, guessed if the overlay omits `external`.

        The operator omits `external` only where this guess is right.
        """
        if self.external is None:
            return not self.region or self.tier is Tier.UNKNOWN
        return self.external


class PackedCandidates(Frozen):
    """The candidates that do not fit in an overlay's list, together with their compressed form.

    `text` is the compressed form. `digest` and `unpacked_bytes` describe the data before compression.
    """

    candidates: tuple[Candidate, ...]
    text: str
    digest: str
    unpacked_bytes: int


class Overlay(Frozen):
    """The ranked routing candidates that the operator publishes for one gateway, in document order.

    Attributes:
        gateway, namespace, grid_id, network: Whom the overlay is for. Each is empty if the format omits it.
        revision: A number that is incremented on each content change, or None in older formats.
        digest: The `sha256:…` hash of the routing fields, recomputed from the document.
        generated_at, valid_until: Unix seconds, or None if the format omits them. The gateway's policy
            decides how to treat an expired overlay.
        unavailable_models: Declared models without a candidate, which get 503 instead of 404. Not in the
            digest.
        exhausted_tenants: The tenants that have used up their budgets. Not in the digest.
        packed: The trailing `candidates` that are stored compressed, if there are too many to list.
        unavailable_routes: The (model, cluster, is external) of each provider that is down while other
            providers serve its model. Not in the digest.
        budget_resets: By exhausted tenant, when its budget period ends, in Unix seconds. Not in the digest.
        unchecked_models: The models that only a paid API could serve now, because the grid's own server
            awaits its first health checks. Their requests wait. Not in the digest.
    """

    format: Format
    network: str
    gateway: str
    site: str
    digest: str
    candidates: tuple[Candidate, ...]
    grid_id: str = ""
    namespace: str = ""
    revision: int | None = None
    generated_at: float | None = None
    valid_until: float | None = None
    unavailable_models: frozenset[str] = frozenset()
    exhausted_tenants: frozenset[str] = frozenset()
    packed: PackedCandidates | None = None
    unavailable_routes: frozenset[tuple[str, str, bool]] = frozenset()
    budget_resets: Mapping[str, int] = field(default_factory=dict, hash=False)
    unchecked_models: frozenset[str] = frozenset()

    @property
    def listed(self) -> tuple[Candidate, ...]:
        """The candidates that the overlay document stores in its plain `candidates` list.

        This leaves out the candidates that did not fit and are stored compressed, which old readers ignore.
        """
        return self.candidates[: len(self.candidates) - len(self.packed.candidates if self.packed else ())]

    @property
    def label(self) -> str:
        """The revision as shown in headers and statuses, or the digest if the format has no revision."""
        return self.digest if self.revision is None else str(self.revision)

    @property
    def max_age_s(self) -> float | None:
        """The validity period in seconds, or None if the document has none."""
        if self.generated_at is None or self.valid_until is None:
            return None
        return self.valid_until - self.generated_at


class Scope(Frozen):
    """The network, gateway and site that an overlay must be for. An empty field matches anything."""

    network: str = ""
    gateway: str = ""
    site: str = ""

    def mismatch(self, overlay: Overlay) -> str:
        """Return the name of the first field in which *overlay* differs, or "". Empty fields match."""
        for part, actual, expected in (
            ("network", overlay.network, self.network),
            ("gateway", overlay.gateway, self.gateway),
            ("site", overlay.site, self.site),
        ):
            if actual and expected and actual != expected:
                return part
        return ""
