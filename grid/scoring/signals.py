"""Normalise provider signals to 0..1, where 1 is best, and compute their weighted sum.

    locality 3.0 · queue depth 3.0 · KV cache 2.0 · prefix cache 2.0 · latency 2.0 · cost 1.0

A missing signal scores a neutral 0.5. Only locality depends on the gateway, so the other five are summed once
per provider.
"""

from enum import StrEnum

from grid.contract.overlay import Tier
from praxis_frozen import Frozen

NEUTRAL = 0.5
# The P99 latency and the price per 1,000 input tokens that score zero.
SLOWEST_MS = 5000.0
MAX_USD_PER_1K = 0.1


class BackendKind(StrEnum):
    """A provider's `backendKind`. Owned capacity scores above managed cloud, then third-party APIs."""

    LOCAL = "local"
    REMOTE = "remote"
    CLOUD_MANAGED = "cloud_managed"
    API_PROVIDER = "api_provider"
    OTHER = "other"


_BY_TIER = {
    Tier.SAME_SITE: 1.0,
    Tier.SAME_ZONE: 0.9,
    Tier.SAME_REGION: 0.7,
    Tier.UNKNOWN: NEUTRAL,
    Tier.CROSS_REGION: 0.4,
}
LOCALITY: dict[BackendKind, dict[Tier, float]] = {
    BackendKind.LOCAL: _BY_TIER,
    BackendKind.REMOTE: _BY_TIER,
    BackendKind.CLOUD_MANAGED: dict.fromkeys(Tier, 0.2),
    BackendKind.API_PROVIDER: dict.fromkeys(Tier, 0.1),
    BackendKind.OTHER: dict.fromkeys(Tier, NEUTRAL),
}


class Signals(Frozen):
    """A provider's load, latency and cost. None means not measured.

    queue, kv_cache, prefix_hit: the used share of the queue and of the KV cache, and the prefix cache hit
    ratio. Scoring clamps each to 0..1.
    cost_usd_per_1k: the price of 1,000 input tokens; 0 is free.
    """

    queue: float | None = None
    kv_cache: float | None = None
    prefix_hit: float | None = None
    p99_ms: float | None = None
    cost_usd_per_1k: float | None = None


class Weights(Frozen):
    """The non-negative weight of each signal in the score."""

    locality: float = 3.0
    queue_depth: float = 3.0
    kv_cache: float = 2.0
    prefix_cache: float = 2.0
    latency: float = 2.0
    cost: float = 1.0


_ZERO_WEIGHTS = Weights(0.0, 0.0, 0.0, 0.0, 0.0, 0.0)
PRESETS: dict[str, Weights] = {
    "combined": Weights(),
    "noMetrics": _ZERO_WEIGHTS,
    "queueDepth": Weights(0.0, 1.0, 0.0, 0.0, 0.0, 0.0),
    "kvCachePressure": Weights(0.0, 0.0, 1.0, 0.0, 0.0, 0.0),
}


class Score(Frozen):
    """A provider's ranking score, split into the weighted part of each signal. `total` is their sum."""

    locality: float
    queue_depth: float
    kv_cache: float
    prefix_cache: float
    latency: float
    cost: float

    @property
    def total(self) -> float:
        return self.locality + self.queue_depth + self.kv_cache + self.prefix_cache + self.latency + self.cost


def score(signals: Signals, category: BackendKind, tier: Tier, weights: Weights) -> Score:
    """Score a provider at a locality tier, broken down by signal."""
    return Score(
        locality=weights.locality * LOCALITY[category][tier],
        queue_depth=weights.queue_depth * _free(signals.queue),
        kv_cache=weights.kv_cache * _free(signals.kv_cache),
        prefix_cache=weights.prefix_cache * _share(signals.prefix_hit),
        latency=weights.latency * _free(_ratio(signals.p99_ms, SLOWEST_MS)),
        cost=weights.cost * _free(_ratio(signals.cost_usd_per_1k, MAX_USD_PER_1K)),
    )


def base_score(signals: Signals, weights: Weights) -> float:
    """Return the score without locality, which is the same for every gateway."""
    return (
        weights.queue_depth * _free(signals.queue)
        + weights.kv_cache * _free(signals.kv_cache)
        + weights.prefix_cache * _share(signals.prefix_hit)
        + weights.latency * _free(_ratio(signals.p99_ms, SLOWEST_MS))
        + weights.cost * _free(_ratio(signals.cost_usd_per_1k, MAX_USD_PER_1K))
    )


def _ratio(value: float | None, whole: float) -> float | None:
    return None if value is None else value / whole


def _free(used: float | None) -> float:
    return 1.0 - _share(used)


def _share(value: float | None) -> float:
    return NEUTRAL if value is None else min(1.0, max(0.0, value))
