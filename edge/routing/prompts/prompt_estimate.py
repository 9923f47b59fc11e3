"""Estimate a request's prompt for routing: its size, which servers have it cached, and its home server.

The home is the server to which every edge hashes the prompt's shortest prefix that is not popular. Edges that
prefer it find each other's cached prompts without talking.
"""

from collections.abc import Collection

from edge.routing.prompts.prefix import Prompt
from edge.routing.prompts.prefix_index import PrefixIndex


class PromptEstimate:
    """A prompt of which only the size is known, and the base class of `PrefixEstimate`. Sizes are bytes.

    held: For each backend, how much of the prompt it probably has cached.
    cacheless: The backends that seem to have no prefix cache.
    popular: The length of the prefix that so many requests share that several servers need it.
    needs_copy: True if too few servers have that prefix cached for its share of the requests.
    home_key: The key that hashes to the request's home server, or None.
    trust: From 0 to 1, how likely it is that other requests share the rest of the prompt.
    """

    def __init__(self, size: int) -> None:
        self.size = size
        self.held: dict[str, int] = {}
        self.cacheless: Collection[str] = ()
        self.popular = 0
        self.needs_copy = False
        self.home_key: bytes | None = None
        self.trust = 0.0

    def send_to(self, backend: str) -> int:
        """Return how many bytes of the prompt *backend* probably has cached, if it has a prefix cache.

        Call this when the prompt is sent there. `PrefixEstimate` then also records that in its index.
        """
        return self.held.get(backend, 0)

    def refresh(self) -> None:
        """Update `held`, the bytes cached at each backend, after the request has waited in the queue.

        Other prompts were sent in the meantime. This does nothing in the base class, which has no index.
        """


class PrefixEstimate(PromptEstimate):
    """A prompt that has been looked up in *index*, to find the servers that have its start cached.

    *servers* is the number of servers for its model.
    """

    def __init__(
        self, prompt: Prompt, index: PrefixIndex, model: str, servers: int, cacheless: Collection[str]
    ) -> None:
        super().__init__(prompt.size)
        self.cacheless = cacheless
        self._prompt = prompt
        self._index = index
        self._model = model
        self.held = index.held_bytes(prompt)
        popular_blocks = index.popular_blocks(prompt, model, servers)
        self.popular = prompt.bytes_in(popular_blocks)
        if popular_blocks:
            copies = len([size for size in self.held.values() if size >= self.popular])
            self.needs_copy = copies < round(servers * index.share(prompt.keys[popular_blocks - 1], model))
        if popular_blocks < len(prompt.keys) and len(cacheless) < servers:
            self.home_key = prompt.keys[popular_blocks]
            reuse = index.reuse(prompt)
            reuse.add(is_repeat=max(self.held.values(), default=0) > self.popular)
            self.trust = reuse.trust()

    def send_to(self, backend: str) -> int:
        self._index.record(self._prompt, self._model, backend)
        return self.held.get(backend, 0)

    def refresh(self) -> None:
        self.held = self._index.held_bytes(self._prompt)
