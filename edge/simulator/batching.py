"""A pure model of continuous batching with chunked prefill, as in vLLM.

A server works in steps. Each decodes one token for every running request, and spends the rest of its token
budget on waiting prompts, oldest first. So a long prompt delays the first token of everything behind it.
"""

from dataclasses import dataclass, field

from praxis_frozen import Frozen


class Step(Frozen):
    """One iteration of the simulated engine's batch.

    Attributes:
        tokens: The number of tokens that it processes.
        prefilled: The requests whose first token it produces.
    """

    tokens: int
    prefilled: tuple[int, ...]


@dataclass(slots=True)
class BatchModel:
    """The state of a simulated server's continuous batch: which requests prefill and which decode.

    Requests are identified by integers. `budget` is the target number of tokens per step. A step exceeds it
    only when the decoding requests alone fill it.
    """

    budget: int
    _prefilling: dict[int, int] = field(default_factory=dict)
    _decoding: set[int] = field(default_factory=set)

    @property
    def is_idle(self) -> bool:
        return not self._prefilling and not self._decoding

    def add(self, request: int, uncached_tokens: int) -> None:
        self._prefilling[request] = max(1, uncached_tokens)  # the last token is always computed

    def remove(self, request: int) -> None:
        self._prefilling.pop(request, None)
        self._decoding.discard(request)

    def step(self) -> Step:
        """Advance the batch by one step, and return what that step processes.

        It prefills at least one token of a waiting prompt, so that no prompt starves.
        """
        tokens = len(self._decoding)
        room = max(1, self.budget - tokens)
        prefilled = []
        while room and self._prefilling:
            request = next(iter(self._prefilling))
            chunk = min(room, self._prefilling[request])
            room -= chunk
            tokens += chunk
            self._prefilling[request] -= chunk
            if not self._prefilling[request]:
                del self._prefilling[request]
                self._decoding.add(request)
                prefilled.append(request)
        return Step(tokens, tuple(prefilled))
