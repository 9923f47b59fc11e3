"""Estimate the cost of equal candidates, as the prompt tokens that a request would wait for at each.

    cost = (tokens ahead + own uncached tokens + a penalty for leaving a cached copy) x (1 + requests / 8)
           + 100 x requests

The last term decides for short prompts, which wait for a slot rather than for a prefill.
"""

from collections.abc import Sequence
from typing import Final

from edge.routing.balancing.load import Backend
from edge.routing.balancing.load_view import LoadView
from edge.routing.prompts.prompt_estimate import PromptEstimate
from edge.routing.sessions.affinity import lp, weighted_rendezvous
from grid.contract.overlay import Candidate

# A prefill also holds up the running batch. With this many requests in it, each token counts twice.
_BATCH_REQUESTS: Final = 8.0
_TOKENS_PER_REQUEST: Final = 100.0
# However short a prompt is, its cached copy is worth this many more requests in flight.
_CACHED_MARGIN_REQUESTS: Final = 4.0
# To prefill what another server holds also delays later requests, and evicts other prompts.
_REPEAT_PENALTY: Final = 3.0
# The penalty doubles at this mean queue. Otherwise misses would lengthen queues, and queues cause misses.
_CONGESTED_TOKENS: Final = 4000.0
# What a home is taken to hold: of the text that this worker has not seen, and of what it sent elsewhere.
_HOME_SHARE_UNSEEN: Final = 0.8
_HOME_SHARE_SEEN: Final = 0.5
# A prompt's home changes when its opening becomes popular. It leaves a known copy only for this much more.
_MIN_GUESSED_GAIN_BYTES: Final = 512
_MAX_FILL: Final = 1.1
_ENOUGH_TIMED_PREFILLS: Final = 24
_TIE_BREAK_BYTES: Final = 0.001  # even without trust, the home wins a tie
# Smaller differences between measured speeds are noise.
_MIN_SLOWNESS: Final = 2.0


def token_costs(candidates: Sequence[Candidate], view: LoadView, home_key: bytes | None) -> list[float]:
    """Return each candidate's cost: about how many prompt tokens the request would wait for there.

    *home_key* hashes to the server at which all edges prefer to cache this prompt, or is None.
    """
    estimate = view.estimate
    backends = [view.backend(each) for each in candidates]
    queues = [view.load.waiting_tokens(each, view.now) for each in backends]
    slowness = _slowness(backends, view.now)
    savings = _savings(candidates, backends, view, home_key)
    openings = _discounted_prefix_bytes(backends, view)

    count = len(candidates)
    mean_weight = sum([each.weight for each in candidates]) / count
    tokens_per_byte = sum([each.profile.tokens_per_byte for each in backends]) / count
    penalty = _REPEAT_PENALTY * (1 + sum(queues) / count / _CONGESTED_TOKENS)
    best_saving = max(savings)
    own_bytes = max(1, estimate.size - estimate.popular)

    costs: list[float] = []
    for at, candidate in enumerate(candidates):
        uncached = (estimate.size - openings[at] - savings[at]) * tokens_per_byte
        repeated = (best_saving - savings[at]) * tokens_per_byte
        ahead = queues[at] * mean_weight / candidate.weight
        prefill = (ahead + uncached) * slowness[at] + penalty * repeated
        requests = view.pressure(candidate) * mean_weight
        margin = _CACHED_MARGIN_REQUESTS * savings[at] / own_bytes
        costs.append(prefill * (1 + requests / _BATCH_REQUESTS) + _TOKENS_PER_REQUEST * (requests - margin))
    return costs


def _savings(
    candidates: Sequence[Candidate], backends: list[Backend], view: LoadView, home_key: bytes | None
) -> list[float]:
    """Return how many bytes of the prompt each candidate is expected to have cached.

    The popular opening, which many requests share, is not counted. The server that *home_key* hashes to may
    get extra credit, since other edges send such prompts there.
    """
    estimate = view.estimate
    savings = [float(max(0, _held(each, estimate) - estimate.popular)) for each in backends]
    if home_key is None:
        return savings
    seen = max(savings)
    is_alone = _is_only_sender(backends, view.now)
    if is_alone and seen > 0:
        return savings
    frames = [lp(each.stable_id.encode()) for each in candidates]
    home = candidates.index(weighted_rendezvous(home_key, candidates, frames))
    if is_alone:
        home = _with_cache_room(home, candidates, backends, view.now)
    if backends[home].key in estimate.cacheless:
        return savings
    unseen = estimate.size - estimate.popular - seen
    expected = estimate.trust * (_HOME_SHARE_UNSEEN * unseen + _HOME_SHARE_SEEN * seen)
    is_small_gain = 0 < seen <= expected < seen + _MIN_GUESSED_GAIN_BYTES
    if is_small_gain:
        expected = _HOME_SHARE_SEEN * seen
    savings[home] = max(savings[home], expected, _TIE_BREAK_BYTES)
    return savings


def _is_only_sender(backends: list[Backend], now: float) -> bool:
    """Return whether this worker seems to be the only one that sends prompts to these backends."""
    has_reports = False
    for backend in backends:
        if backend.profile.has_other_senders(now):
            return False
        has_reports = has_reports or backend.profile.reports_cache
    return has_reports or sum([each.profile.timed_prefills for each in backends]) >= _ENOUGH_TIMED_PREFILLS


def _with_cache_room(home: int, candidates: Sequence[Candidate], backends: list[Backend], now: float) -> int:
    """Return the index of the server that should cache a new prompt: *home*, unless its cache is crowded.

    The home is the server that the prompt hashes to, and hashing is uneven. If the home has lately had more
    than its share of text, the server that had the least is returned. Most prompts keep their home, so that a
    second edge is soon noticed.
    """
    fills = [backends[at].profile.fill(now) / each.weight for at, each in enumerate(candidates)]
    mean_fill = sum(fills) / len(fills)
    if fills[home] <= _MAX_FILL * mean_fill:
        return home
    return fills.index(min(fills))


def _discounted_prefix_bytes(backends: list[Backend], view: LoadView) -> list[int]:
    """Return, for each backend, how many bytes of the prompt's popular prefix are left out of its cost.

    The popular prefix is the part that many requests share, such as a system prompt. Normally a backend is
    credited with what it has cached. If too few servers have that prefix and one of them has open requests,
    every backend with a cache is credited with all of it. A further copy serves many later requests, and if
    one request had to pay for it, that server would stay idle.
    """
    estimate = view.estimate
    held = [min(_held(each, estimate), estimate.popular) for each in backends]
    if not estimate.needs_copy:
        return held
    holders = [each for at, each in enumerate(backends) if held[at] == estimate.popular]
    if not any(view.load.in_flight(each) for each in holders):
        return held
    return [0 if each.key in estimate.cacheless else estimate.popular for each in backends]


def _held(backend: Backend, estimate: PromptEstimate) -> int:
    return 0 if backend.key in estimate.cacheless else estimate.held.get(backend.key, 0)


def _slowness(backends: list[Backend], now: float) -> list[float]:
    """Return each backend's prefill time per token, relative to the fastest backend's.

    The factor is 1 for a backend without a recent measurement, and for one that is less than twice as slow.
    """
    times = [each.profile.token_s if each.profile.has_recent_speed(now) else 0.0 for each in backends]
    measured = [each for each in times if each > 0]
    if not measured:
        return [1.0] * len(backends)
    fastest = min(measured)
    return [each / fastest if each >= _MIN_SLOWNESS * fastest else 1.0 for each in times]
