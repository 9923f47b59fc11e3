"""Reduce an overloaded provider's traffic weight in damped steps, published as `load_percent`.

    excess, in bursts              load_percent
    8 or more, once                10
    2 or more, twice in a row      10
    1.5 or more, twice in a row    at most 50
    1 or less, for 20 s            one step up: 10, 25, 50, 100

The excess is a provider's backlog minus twice that of the least loaded provider of the same model. It is
measured in bursts. A burst is the size of a normal random spike in the queue, which grows with the square
root of the running requests. Only large differences matter, because scraped metrics lag, and each gateway
already balances the load by its own request counts.
"""

import math

from grid.contract.overlay import FULL_PERCENT
from grid.scoring.signals import Signals, Weights
from praxis_frozen import Frozen

STEPS = (10, 25, 50, FULL_PERCENT)
RECOVERY_STEP_S = 20.0
_SWAMPED, _STANDING, _RAISED, _CALM = 8.0, 2.0, 1.5, 1.0
_PEER_FACTOR = 2
_SMALLEST_BURST = 4.0
# The waiting requests that a full queue stands for when only its ratio is known.
_FULL_QUEUE = 50
# Each percent of the KV cache above this share stands for one waiting request.
_KV_WELL_USED = 0.85


class LoadWeight(Frozen):
    """The percentage of its traffic weight that a provider keeps under load, and the state behind it.

    Attributes:
        excess: Its backlog at the last scrape minus twice that of the least loaded provider, in bursts (see
            the module's docstring). It is 0 if that came to one burst or less.
        calm_since: When the wait for the next increase of `percent` began, or None if it is not recovering.
    """

    percent: int = FULL_PERCENT
    excess: float = 0.0
    calm_since: float | None = None


UNLOADED = LoadWeight()


def backlog(signals: Signals, waiting: int | None, weights: Weights) -> float:
    """Return a provider's load as a number of waiting requests, from the signals that *weights* use.

    A full KV cache also causes a queue, so it counts only if no queue signal is used. Latency is left out,
    because gateways measure it themselves.
    """
    if weights.queue_depth and waiting is not None:
        return waiting
    if weights.queue_depth and signals.queue is not None:
        return _FULL_QUEUE * min(1.0, signals.queue) ** 2
    if weights.kv_cache and signals.kv_cache is not None:
        return 100 * max(0.0, min(1.0, signals.kv_cache) - _KV_WELL_USED)
    return 0.0


def weigh(before: LoadWeight, own: float, least: float, running: int, now: float) -> LoadWeight:
    """Return a provider's updated load weight after one more scrape: the percentage of its weight to use.

    The percentage falls if its backlog far exceeds that of other providers, and recovers in steps.

    Args:
        own: The provider's `backlog`, in waiting requests.
        least: The backlog of the least loaded provider that serves the same model.
        running: The provider's running requests, or 0 if unknown. A larger server has larger bursts.
    """
    excess = (own - _PEER_FACTOR * least) / max(_SMALLEST_BURST, 2 * math.sqrt(running))
    if excess > _CALM:
        lasting = min(excess, before.excess)
        if excess >= _SWAMPED or lasting >= _STANDING:
            return LoadWeight(STEPS[0], excess)
        return LoadWeight(min(before.percent, STEPS[-2]) if lasting >= _RAISED else before.percent, excess)
    if before.percent == FULL_PERCENT:
        return UNLOADED
    calm_since = now if before.calm_since is None else before.calm_since
    if now - calm_since < RECOVERY_STEP_S:
        return LoadWeight(before.percent, calm_since=calm_since)
    return LoadWeight(next(step for step in STEPS if step > before.percent), calm_since=now)
