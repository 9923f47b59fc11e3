"""Learn from finished requests how a backend counts tokens, how fast it prefills, and whether it caches."""

import math
from typing import Final

from edge.routing.balancing.cache_detector import PrefixCacheDetector

_USUAL_TOKENS_PER_BYTE: Final = 0.25
_MAX_BYTES_PER_TOKEN: Final = 10  # a larger body is mostly images or audio
_USUAL_TOKEN_S: Final = 0.0001
_NEW_SAMPLE_SHARE: Final = 0.2
# The wait for fewer tokens says more about the network and the running batch than about the speed.
_MIN_SAMPLE_TOKENS: Final = 1000
# A server that was found slow gets few long prompts, which could show that it no longer is.
_SPEED_VALID_S: Final = 60.0
# Without reports, a prefill that takes less than this share of the usual time was probably a hit.
_LIKELY_HIT_SHARE: Final = 0.5
_SPEED_UP_STEP: Final = 0.97
_FIRST_SPEED_UP_STEP: Final = 0.8  # while the usual time is only a guess
# A hit on this share of a prompt, beyond what this worker had sent, shows that others send there too.
_FOREIGN_HIT_SHARE: Final = 0.25
_FOREIGN_HIT_VALID_S: Final = 3600.0
_FILL_MEMORY_S: Final = 120.0


class Prefill:
    """The estimated prefill work of one attempt: its uncached tokens.

    size, held: the prompt's bytes, and those of them that the server has cached if it has a prefix cache.
    took_s: the seconds that the prefill took once earlier prompts were done, or 0 if that is unknown.
    """

    __slots__ = ("held", "is_stream", "size", "tokens", "took_s")

    def __init__(self, tokens: float, size: int, held: int, is_stream: bool) -> None:
        self.tokens = tokens
        self.size = size
        self.held = held
        self.is_stream = is_stream
        self.took_s = 0.0


class ServerProfile:
    """One worker's estimates of a backend: its tokens per byte, prefill speed and prefix cache.

    token_s: the seconds that the server takes to prefill one prompt token.
    reports_cache: True once the server has reported a cache hit, so that hits need not be inferred from
        timing.
    timed_prefills: how many long prompts have taken as long as uncached ones do.
    """

    def __init__(self) -> None:
        self.tokens_per_byte = _USUAL_TOKENS_PER_BYTE
        self.token_s = _USUAL_TOKEN_S
        self.reports_cache = False
        self.timed_prefills = 0
        self.cache = PrefixCacheDetector()
        self._measured_at = -math.inf
        self._foreign_hit_at = -math.inf
        self._fill = 0.0
        self._filled_at = 0.0

    def has_recent_speed(self, now: float) -> bool:
        return now - self._measured_at < _SPEED_VALID_S

    def has_other_senders(self, now: float) -> bool:
        """Return whether the server has recently had a prompt cached that another edge or worker had sent."""
        return now - self._foreign_hit_at < _FOREIGN_HIT_VALID_S

    def fill(self, now: float) -> float:
        """Return how many prompt tokens this worker has recently added to the server's prefix cache.

        Older additions count for less: their weight decays exponentially.
        """
        age_s = max(0.0, now - self._filled_at)
        return self._fill * math.exp(-age_s / _FILL_MEMORY_S)

    def begin(self, size: int, held: int, is_credited: bool, is_stream: bool, now: float) -> Prefill:
        """Return the estimated prefill work for a prompt of *size* bytes that is being sent to the server.

        *held* is the number of its bytes that the server probably has cached. They are subtracted only if
        *is_credited* is set. The remaining tokens are also added to `fill`, the count of recently cached
        tokens.
        """
        uncached = size - held if is_credited else size
        tokens = uncached * self.tokens_per_byte
        self._fill = self.fill(now) + tokens
        self._filled_at = now
        return Prefill(tokens, size, held, is_stream)

    def learn_from_wait(self, prefill: Prefill) -> None:
        """Infer a prefix cache hit or miss from how long a stream waited for its first event.

        This applies only to a long prompt that was expected to be mostly cached, at a server whose speed has
        been measured and that has never reported a cache hit.
        """
        if self.reports_cache or prefill.took_s <= 0 or not self._was_measured():
            return
        total = prefill.size * self.tokens_per_byte
        expected = prefill.held * self.tokens_per_byte
        if expected < _MIN_SAMPLE_TOKENS or 2 * expected < total:  # the wait would mostly show the rest
            return
        saved = total - prefill.took_s / self.token_s
        self.cache.add_timing(saved / expected)

    def learn(self, prefill: Prefill, prompt_tokens: int, cached_tokens: int | None, now: float) -> None:
        """Update the backend's tokens per byte, prefill speed and cache evidence from a finished request.

        A prompt of under 1,000 tokens changes nothing. If the server reported no usage, *prompt_tokens* is 0
        and *cached_tokens* is None.
        """
        total = float(prompt_tokens) if prompt_tokens else prefill.size * self.tokens_per_byte
        if total < _MIN_SAMPLE_TOKENS:
            return
        self._measure_size(prefill.size, prompt_tokens)
        expected = total * prefill.held / max(1, prefill.size)
        cached = cached_tokens or 0
        if cached:
            self.reports_cache = True
        is_reported = self.reports_cache and prompt_tokens > 0
        if is_reported or cached_tokens is not None:
            self._compare_hit(total, expected, cached, now)

        if is_reported:
            self._measure_speed(total - cached, prefill.took_s, now)
            return
        if self._was_too_fast(total - expected, prefill.took_s):
            self._foreign_hit_at = now
        if 2 * expected < total:
            self._measure_speed(total - expected, prefill.took_s, now)

    def _was_too_fast(self, tokens: float, took_s: float) -> bool:
        """Return whether a prefill of *tokens* took so little time that they were probably cached.

        The caller passes tokens that this worker never sent to the server, so a hit reveals another sender.
        """
        if tokens < _MIN_SAMPLE_TOKENS or not self._was_measured():
            return False
        return 0 < took_s < tokens * self.token_s * _LIKELY_HIT_SHARE

    def _was_measured(self) -> bool:
        return self._measured_at > -math.inf

    def _measure_size(self, size: int, tokens: int) -> None:
        if 0 < tokens <= size <= tokens * _MAX_BYTES_PER_TOKEN:
            self.tokens_per_byte += _NEW_SAMPLE_SHARE * (tokens / size - self.tokens_per_byte)

    def _compare_hit(self, total: float, expected: float, cached: int, now: float) -> None:
        if cached - expected > _FOREIGN_HIT_SHARE * total:
            self._foreign_hit_at = now
        if expected >= _MIN_SAMPLE_TOKENS:
            self.cache.add_report(cached / expected)

    def _measure_speed(self, tokens: float, took_s: float, now: float) -> None:
        if tokens < _MIN_SAMPLE_TOKENS or took_s <= 0:
            return
        sample = took_s / tokens
        if not self.reports_cache and sample < self.token_s * _LIKELY_HIT_SHARE:
            # Probably a hit on what another edge sent. If the server has become faster, more will follow.
            self.token_s *= _SPEED_UP_STEP if self._was_measured() else _FIRST_SPEED_UP_STEP
            return
        share = _NEW_SAMPLE_SHARE if self.has_recent_speed(now) else 1.0
        self.token_s += share * (sample - self.token_s)
        self._measured_at = now
        self.timed_prefills += 1
