"""Tell a server that refuses everything from one that dislikes both a client's request and the probe.

A refused probe proves nothing at a server that has never passed it. But if clients get the same refusal, the
gateway sends control requests, which a sound server cannot refuse in that way:

    404   Every inference route is asked. A server that has none of them is at a wrong URL.
    400   The list of models is asked for. That request has no body to blame, so the same words are about
          something else, such as a shut account.

No control request has any input, so none runs a model.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final, NamedTuple

from edge.filters.grid_route.probe_request import MODELS, ProbeTarget, api_of, build_probe
from edge.routing.health import Result
from edge.wire.connector import Connector
from edge.wire.faults import Cause
from edge.wire.own_request import OwnRequest
from grid.contract.inference import INFERENCE_PATHS

_WORD: Final = re.compile(rb"[A-Za-z0-9_-]+|[\x80-\xff]+")
_DIGIT: Final = re.compile(rb"[0-9]")
_COMPARED_BYTES: Final = 512


class Refusal(NamedTuple):
    """An error response, reduced to what is the same each time.

    Attributes:
        status: Its HTTP status.
        words: Its text, without IDs and times. Empty for a 404, which may name the path.
    """

    status: int
    words: bytes


def read_refusal(status: int, text: bytes) -> Refusal:
    if status == 404:
        return Refusal(status, b"")
    words = [word for word in _WORD.findall(text[:_COMPARED_BYTES]) if not _DIGIT.search(word)]
    return Refusal(status, b" ".join(words))


def _control_paths(refusal: Refusal, probed_path: bytes) -> list[bytes]:
    """Return the paths that must all repeat *refusal* before it counts; none if it never does."""
    base = probed_path.removesuffix(api_of(probed_path))
    if refusal.status == 404:
        return [base + path.removeprefix("/v1").encode() for path in INFERENCE_PATHS]
    if refusal.status == 400 and refusal.words:
        return [base + MODELS]
    return []


class ControlRequests:
    """One round of control requests, which are sent together.

    Args:
        refusal: What clients and the probe got.
        on_done: Called once: with ERROR if all of them got it too, and otherwise with REFUSED.
    """

    def __init__(self, refusal: Refusal, on_done: Callable[[Result], None]) -> None:
        self._refusal = refusal
        self._on_done = on_done
        self._requests: list[OwnRequest] = []
        self._unanswered = 0

    def start(self, target: ProbeTarget, connector: Connector, now: Callable[[], float]) -> None:
        paths = _control_paths(self._refusal, target.path)
        self._unanswered = len(paths)
        if not paths:
            self.give_up()
        for path in paths:
            built = build_probe(target, path, now, has_input=False)
            if built is None:
                self.give_up()
                return
            self._requests.append(OwnRequest(connector, built[0], built[1], self._on_outcome))
        for request in self._requests:
            if self._unanswered:  # an earlier one may have failed at once
                request.start()

    def give_up(self) -> None:
        """End the round without proof."""
        self.cancel()
        self._on_done(Result.REFUSED)

    def cancel(self) -> None:
        self._unanswered = 0
        for request in self._requests:
            request.cancel()

    def _on_outcome(self, outcome: int | Cause, body: bytes) -> None:
        if isinstance(outcome, Cause) or read_refusal(outcome, body) != self._refusal:
            self.give_up()
            return
        self._unanswered -= 1
        if not self._unanswered:
            self._on_done(Result.ERROR)
