"""Tell a server that refuses everything from one that dislikes both a client's request and the probe.

A refused probe proves nothing at a server that has never passed it. But if clients get the same refusal, the
gateway sends control requests, which a sound server cannot refuse in that way:

    404   Every inference route is asked. A server that has none of them is at a wrong URL.
    400   The list of models is asked for. That request has no body to blame, so the same words are about
          something else, such as a shut account.

Those prove the failure. A server without its model passes them, so two more rounds follow for any status.
Every inference route is asked without input, and then with a short input and no optional field. A sound
server misses the input at some route, or answers it. If each route that exists repeats the clients' refusal,
the failure is likely. It is not proven, because the server may demand something that only its clients know.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from enum import Enum, auto
from typing import Final, NamedTuple

from edge.filters.grid_route.probe_request import (
    MODELS,
    NO_SUCH_PATH,
    Input,
    ProbeTarget,
    api_of,
    build_probe,
)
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

    def resembles(self, clients: Refusal | None) -> bool:
        """Whether a client got this refusal too. For most statuses, a client's text is not read."""
        return clients is not None and clients.status == self.status and clients.words in (b"", self.words)


def read_refusal(status: int, text: bytes) -> Refusal:
    if status == 404:
        return Refusal(status, b"")
    words = [word for word in _WORD.findall(text[:_COMPARED_BYTES]) if not _DIGIT.search(word)]
    return Refusal(status, b" ".join(words))


class Finding(Enum):
    """Whether the server refuses everything."""

    NOT_SHOWN = auto()
    LIKELY = auto()
    PROVEN = auto()


class _Round(NamedTuple):
    """Requests that are sent together. is_proof: they settle it alone, if all of them repeat the refusal."""

    paths: list[bytes]
    given: Input
    is_proof: bool = False


def _rounds(refusal: Refusal, probed_path: bytes) -> list[_Round]:
    base = probed_path.removesuffix(api_of(probed_path))
    routes = [base + path.removeprefix("/v1").encode() for path in INFERENCE_PATHS]
    rounds = []
    if refusal.status == 404:
        rounds.append(_Round(routes, Input.NONE, is_proof=True))
    elif refusal.status == 400 and refusal.words:
        rounds.append(_Round([base + MODELS], Input.NONE, is_proof=True))
    rounds.append(_Round(routes, Input.NONE))
    rounds.append(_Round([path for path in routes if api_of(path)], Input.WITHOUT_LIMIT))
    return rounds


class ControlRequests:
    """The rounds of control requests for one refusal.

    Args:
        refusal: What clients and the probe got.
        on_done: Called once, unless the rounds are cancelled.
    """

    def __init__(
        self,
        refusal: Refusal,
        target: ProbeTarget,
        connector: Connector,
        now: Callable[[], float],
        on_done: Callable[[Finding], None],
    ) -> None:
        self._refusal = refusal
        self._target = target
        self._connector = connector
        self._now = now
        self._on_done = on_done
        self._rounds = _rounds(refusal, target.path)
        self._requests: list[OwnRequest] = []
        self._unanswered = 0

    def start(self) -> None:
        current = self._rounds[0]
        requests = []
        for path in current.paths:
            built = build_probe(self._target, path, self._now, current.given)
            if built is None:
                self.give_up()
                return
            requests.append(OwnRequest(self._connector, built[0], built[1], self._on_outcome))
        self._requests = requests
        self._unanswered = len(requests)
        for request in requests:
            if self._requests is requests:  # an earlier one may have failed at once
                request.start()

    def give_up(self) -> None:
        """End without a finding."""
        self.cancel()
        self._on_done(Finding.NOT_SHOWN)

    def cancel(self) -> None:
        for request in self._requests:
            request.cancel()
        self._requests = []

    def _on_outcome(self, outcome: int | Cause, body: bytes) -> None:
        is_proof = self._rounds[0].is_proof
        if isinstance(outcome, Cause):
            self.give_up()
        elif read_refusal(outcome, body) == self._refusal or (outcome in NO_SUCH_PATH and not is_proof):
            self._unanswered -= 1
            if not self._unanswered and is_proof:
                self._on_done(Finding.PROVEN)
            elif not self._unanswered:
                self._next_round()
        elif is_proof:
            self._next_round()
        else:
            self.give_up()

    def _next_round(self) -> None:
        self.cancel()
        del self._rounds[0]
        if self._rounds:
            self.start()
        else:
            self._on_done(Finding.LIKELY)
