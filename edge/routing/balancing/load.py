"""The current load of this gateway's backends: open requests, waiting prompts and slow first tokens.

Grid's figures are seconds old, and these are current. Times are monotonic seconds.
"""

import math
from collections.abc import Callable
from typing import Final

from edge.routing.balancing.prefill import PrefillQueue
from edge.routing.balancing.server_profile import Prefill, ServerProfile
from edge.routing.prompts.prompt_estimate import PromptEstimate
from grid.contract.overlay import MAX_CANDIDATES

# A stream that waits this many times as long as is usual at its backend is in a queue.
_SLOW_FACTOR: Final = 2.0
_NEW_SAMPLE_SHARE: Final = 0.1
# How long a provider gateway's refusal is believed, unless one of this gateway's requests ends there.
_FULL_S: Final = 0.05
_CANARY_AFTER_S: Final = 0.5
_CANARY_VALID_S: Final = 3.0
# A shorter prompt weighs little more than its request does, and is not worth the work of counting.
_MIN_COUNTED_BYTES: Final = 1536
MAX_BACKENDS: Final = 2 * MAX_CANDIDATES


class Backend:
    """One backend's load in this process.

    unanswered: the streaming attempts that still wait for their first event, oldest first.
    usual_s: the mean wait for a first event of streams that had none ahead of them; 0 before the first.
    stream_s: the mean time from a stream's first event to its end; 0 before the first.
    answered_at: when a stream last got its first event.
    prefill: the prompts that the backend has yet to process, with their estimated tokens.
    open: all open attempts, oldest first.
    canary: a stream that was sent while an earlier one was late, and so shows whether there is a queue.
    """

    __slots__ = (
        "answered_at",
        "canary",
        "full_until",
        "in_flight",
        "key",
        "last_sent_at",
        "open",
        "prefill",
        "profile",
        "stream_s",
        "unanswered",
        "usual_s",
    )

    def __init__(self, key: str) -> None:
        self.key = key
        self.in_flight = 0
        self.unanswered: dict[ActiveAttempt, None] = {}
        self.usual_s = 0.0
        self.stream_s = 0.0
        self.answered_at = -math.inf
        self.last_sent_at = 0.0
        self.full_until = 0.0
        self.open: dict[ActiveAttempt, None] = {}
        self.canary: ActiveAttempt | None = None
        self.profile = ServerProfile()
        self.prefill = PrefillQueue(self.profile)

    def is_backed_up(self, now: float, slow_after_s: float) -> bool:
        """Return whether the oldest stream that awaits its first event is late, which suggests a queue.

        It is late once it has waited longer than both *slow_after_s* and twice the backend's usual wait.
        """
        if not self.unanswered:
            return False
        waited_s = now - next(iter(self.unanswered)).sent_at
        return waited_s > slow_after_s and waited_s > _SLOW_FACTOR * self.usual_s

    def busy_until(self) -> float:
        """Return when the backend's last request is likely to end, or 0 if none is open."""
        return self.last_sent_at + self.stream_s if self.open else 0.0

    def is_streaming(self, stable_id: str) -> bool:
        """Return whether a stream of this candidate has begun and is still open."""
        return any(attempt.streams_for == stable_id for attempt in self.open)

    def has_proven_queue(self, now: float, slow_after_s: float) -> bool:
        """Return whether a second stream is late too, which shows that the backend has a queue.

        One late stream may just have a long prompt. The second one, sent while the first was late, is called
        the canary.
        """
        canary = self.current_canary(now)
        return canary is not None and now - canary.sent_at > slow_after_s

    def current_canary(self, now: float) -> ActiveAttempt | None:
        """Return the stream that tests whether this backend has a queue, or None if there is none at present.

        That "canary" is a stream that was sent while an earlier one was late, and still waits for its first
        event. Its prompt may be long as well, so it expires, and each further canary lasts longer.
        """
        canary = self.canary
        if canary is None or canary not in self.unanswered:
            return None
        lag_s = canary.sent_at - next(iter(self.unanswered)).sent_at
        return canary if now - canary.sent_at < max(_CANARY_VALID_S, lag_s) else None


class Load:
    """Tracks the open requests and queued prompt tokens at each backend that a routing filter sends to.

    `on_room` is called with the duration of each ended request.
    """

    def __init__(self) -> None:
        self._backends: dict[str, Backend] = {}
        self.on_room: Callable[[float], None] | None = None

    def backend(self, key: str) -> Backend:
        found = self._backends.get(key)
        if found is None:
            if len(self._backends) >= MAX_BACKENDS:
                self._backends = {name: each for name, each in self._backends.items() if each.in_flight}
            found = self._backends[key] = Backend(key)
        return found

    def in_flight(self, backend: Backend) -> int:
        return backend.in_flight

    def count(self, backend: Backend, change: int) -> None:
        backend.in_flight += change

    def waiting_tokens(self, backend: Backend, now: float) -> float:
        """Return the prompt tokens that the backend has yet to prefill."""
        queue = backend.prefill
        before = queue.tokens
        queue.expire(now)
        if queue.tokens != before:
            self.publish_tokens(backend)
        return self.queued_tokens(backend) - queue.progress(now)

    def queued_tokens(self, backend: Backend) -> float:
        return backend.prefill.tokens

    def publish_tokens(self, backend: Backend) -> None:
        """Tell other workers that the backend's queued tokens have changed; a no-op in this class."""

    def has_work_from_before(self, backend: Backend, moment: float) -> bool:
        """Return whether a client may still be waiting for a request sent to *backend* by *moment*.

        Any request that another worker has open there counts, since its start time is unknown.
        """
        if self.in_flight(backend) > backend.in_flight:
            return True
        for attempt in backend.open:
            if not attempt.is_abandoned:
                return attempt.sent_at <= moment
        return False


class ActiveAttempt:
    """One attempt at a backend, counted from its creation until `end` or `back_off`.

    streams_for: the candidate's stable ID, once its stream has begun.
    is_abandoned: True if the client has left, and the attempt stays open only to read a paid answer's usage.
    """

    __slots__ = (
        "_answered_at",
        "_backend",
        "_is_first",
        "_load",
        "_model_count",
        "_prefill",
        "is_abandoned",
        "sent_at",
        "streams_for",
    )

    def __init__(self, load: Load, backend: Backend, now: float, is_stream: bool) -> None:
        self._load, self._backend, self.sent_at = load, backend, now
        self._answered_at: float | None = None
        self._is_first = not backend.unanswered
        self.streams_for: str | None = None
        self.is_abandoned = False
        self._prefill: Prefill | None = None
        self._model_count: Backend | None = None
        load.count(backend, 1)
        backend.open[self] = None
        backend.last_sent_at = now
        if is_stream:
            if backend.is_backed_up(now, _CANARY_AFTER_S) and backend.current_canary(now) is None:
                backend.canary = self
            backend.unanswered[self] = None

    def count_for_model(self, stable_id: str) -> None:
        """Also count this attempt for its model alone, at a server whose models have different ceilings."""
        self._model_count = self._load.backend(stable_id)
        self._load.count(self._model_count, 1)

    def count_prompt(self, estimate: PromptEstimate) -> None:
        """Record that the prompt goes to this backend, and add its uncached tokens to the prefill queue.

        They count until a stream's first event, or for the estimated prefill time if the request does not
        stream. A short prompt is not added.
        """
        backend = self._backend
        held = estimate.send_to(backend.key)
        if estimate.size < _MIN_COUNTED_BYTES:
            return
        is_credited = backend.key not in estimate.cacheless
        is_stream = self in backend.unanswered
        self._prefill = backend.profile.begin(estimate.size, held, is_credited, is_stream, self.sent_at)
        backend.prefill.expire(self.sent_at)
        backend.prefill.add(self._prefill, self.sent_at)
        self._load.publish_tokens(backend)

    def learn(self, prompt_tokens: int, cached_tokens: int | None, now: float) -> None:
        """Update the backend's estimates of token counts, prefill speed and caching from reported usage.

        If the server reported none, *prompt_tokens* is 0 and *cached_tokens* is None. Nothing is learned from
        a prompt that was too short to be counted.
        """
        if self._prefill is not None:
            self._backend.profile.learn(self._prefill, prompt_tokens, cached_tokens, now)

    def has_other_requests(self) -> bool:
        """Return whether other requests are open at the backend."""
        return self._load.in_flight(self._backend) > 1

    def has_earlier_requests(self) -> bool:
        """Return whether a request that was sent before this one may still be open, in any worker."""
        backend = self._backend
        return self._load.in_flight(backend) > backend.in_flight or next(iter(backend.open), self) is not self

    def answered(self, now: float) -> None:
        """Record that this stream has received its first event.

        If no other stream was waiting when it was sent, its wait updates the backend's usual wait. Earlier
        streams that still wait no longer count as queued, since they must be slow by themselves.
        """
        backend = self._backend
        backend.answered_at = now
        self._answered_at = now
        while self in backend.unanswered:
            del backend.unanswered[next(iter(backend.unanswered))]
        if self._prefill is not None:
            backend.prefill.finish(self._prefill, now)
            backend.profile.learn_from_wait(self._prefill)
            self._load.publish_tokens(backend)
        if self._is_first:
            backend.usual_s = _moving_mean(backend.usual_s, now - self.sent_at)

    def end(self, now: float) -> None:
        if self._answered_at is not None:
            self._backend.stream_s = _moving_mean(self._backend.stream_s, now - self._answered_at)
        self._leave(now, 0.0)
        if self._load.on_room is not None:
            self._load.on_room(now - self.sent_at)

    def back_off(self, now: float) -> None:
        """End an attempt at a backend that is full or may be dying, and treat that backend as full for 50 ms.

        Unlike `end`, this does not offer the freed slot to a queued request.
        """
        self._leave(now, now + _FULL_S)

    def _leave(self, now: float, full_until: float) -> None:
        if self._prefill is not None:
            self._backend.prefill.remove(self._prefill, now)
            self._load.publish_tokens(self._backend)
        self._load.count(self._backend, -1)
        if self._model_count is not None:
            self._load.count(self._model_count, -1)
        self._backend.unanswered.pop(self, None)
        self._backend.open.pop(self, None)
        if self._backend.canary is self:
            self._backend.canary = None
        self._backend.full_until = full_until


def _moving_mean(mean: float, sample: float) -> float:
    """Return the exponential moving average *mean* updated with *sample*, or *sample* if it is 0."""
    return mean + _NEW_SAMPLE_SHARE * (sample - mean) if mean else sample
