"""The load of a request's candidates: which have room, and how busy each is."""

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from typing import Final

from edge.routing.balancing.cache_detector import without_cache
from edge.routing.balancing.load import Backend, Load
from edge.routing.prompts.prompt_estimate import PromptEstimate
from grid.contract.overlay import FULL_PERCENT, Candidate

# Below this `load_percent`, Grid sees a standing queue, whoever causes it.
_SWAMPED_PERCENT: Final = 25
_NO_PROMPT: Final = PromptEstimate(0)


@dataclass(slots=True)
class LoadView:
    """The current load of the backends, as least-request selection sees it for one request.

    hops: the clusters that are provider gateways. Each has several backends, told apart by candidate.
    refused: the stable IDs that a provider gateway has just refused to this request.
    draw: returns a random number from 0 to 1.
    suspects: the stable IDs of the candidates that take no work until a health probe has been answered.
    estimate: the size of the request's prompt, and which backends probably have it cached.
    server_ceilings: the highest concurrency limit of each cluster whose models have different limits.
    """

    load: Load
    hops: frozenset[str]
    now: float
    refused: Collection[str]
    draw: Callable[[], float]
    suspects: Collection[str] = ()
    estimate: PromptEstimate = _NO_PROMPT
    server_ceilings: dict[str, float] | None = None

    def backend(self, candidate: Candidate) -> Backend:
        return self.load.backend(candidate.stable_id if candidate.cluster in self.hops else candidate.cluster)

    def cacheless(self, candidates: Iterable[Candidate]) -> set[str]:
        """Return the backends of one model's *candidates* that seem to have no prefix cache."""
        backends = [self.backend(each) for each in candidates]
        return without_cache({each.key: each.profile.cache for each in backends})

    def is_full(self, candidate: Candidate) -> bool:
        """Return whether the candidate must not get this request, even as a last resort.

        That is so if it awaits a health probe, or has reached its declared concurrency limit. For a candidate
        with such a limit, having just refused a request counts as reaching it.
        """
        if candidate.stable_id in self.suspects:
            return True
        return self._reached(candidate, self.backend(candidate), candidate.max_concurrency)

    def has_room(self, candidate: Candidate, slow_after_s: float) -> bool:
        """Return whether the candidate can take the request without a wait.

        It must be below its concurrency limits, and have no stream that is late with its first event. It must
        not await a health probe, nor be heavily loaded according to Grid.
        """
        backend = self.backend(candidate)
        return self._is_below_limits(candidate, backend) and not backend.is_backed_up(self.now, slow_after_s)

    def may_have_room(self, candidate: Candidate, slow_after_s: float) -> bool:
        """Return whether the candidate is below its concurrency limits and has no proven queue.

        This is more lenient than `has_room`: one late stream may just have a long prompt, so a queue counts
        only if a second stream is late too.
        """
        backend = self.backend(candidate)
        return self._is_below_limits(candidate, backend) and not backend.has_proven_queue(
            self.now, slow_after_s
        )

    def advances(self, candidate: Candidate, slow_after_s: float) -> bool:
        """Return whether the candidate is below its limits and its queue is moving.

        That means that a stream got its first event there within the last *slow_after_s* seconds.
        """
        backend = self.backend(candidate)
        if not self._is_below_limits(candidate, backend):
            return False
        return self.now - backend.answered_at < slow_after_s

    def pressure(self, candidate: Candidate) -> float:
        """Return how busy a candidate is: its open requests per unit of weight.

        The number is scaled up if Grid reports further load there, such as that of other gateways.
        """
        in_flight = self.load.in_flight(self.backend(candidate))
        return ((in_flight + 1) * FULL_PERCENT / candidate.load_percent - 1) / candidate.weight

    def _is_below_limits(self, candidate: Candidate, backend: Backend) -> bool:
        if candidate.load_percent < _SWAMPED_PERCENT or candidate.stable_id in self.suspects:
            return False
        return not self._reached(
            candidate, backend, candidate.max_concurrency or candidate.learned_concurrency
        )

    def _reached(self, candidate: Candidate, backend: Backend, ceiling: int) -> bool:
        return ceiling > 0 and (
            self._is_at_ceiling(candidate, backend, ceiling)
            or self.now < backend.full_until
            or candidate.stable_id in self.refused
        )

    def _is_at_ceiling(self, candidate: Candidate, backend: Backend, ceiling: int) -> bool:
        """Return whether a backend has reached a candidate's ceiling on concurrent requests.

        If a server's models have different ceilings, each ceiling counts only its own model's requests, or a
        busier model would keep it full forever. All requests together are then held to the highest ceiling.
        """
        at_server = self.load.in_flight(backend)
        if not self.server_ceilings or candidate.cluster not in self.server_ceilings:
            return at_server >= ceiling
        for_model = self.load.in_flight(self.load.backend(candidate.stable_id))
        return for_model >= ceiling or at_server >= self.server_ceilings[candidate.cluster]
