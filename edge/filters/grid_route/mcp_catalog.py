"""A cache of MCP tool definitions and protocol versions, fetched from the tools' servers on demand."""

import asyncio
import logging
import math
from collections import defaultdict
from collections.abc import Awaitable, Callable, Container, Iterable
from dataclasses import dataclass

from edge.filters.grid_route.mcp_client import Listing
from edge.routing.mcp_response import Json
from grid.contract.overlay import Candidate

log = logging.getLogger("edge.mcp")

_FRESH_S = 30.0
_RETRY_S = 5.0
_TIMEOUT_S = 5.0
_FORGET_S = 3600.0

type Ask = Callable[[Candidate], Awaitable[Listing]]


@dataclass(slots=True)
class Tool:
    """The cached definition and protocol version of one MCP tool candidate.

    A failed fetch keeps the last answer. `definition` is None until the server has answered, and also if it
    has no valid definition of the tool.
    """

    definition: Json | None = None
    version: str | None = None
    has_answered: bool = False
    due_at: float = -math.inf
    fetch: asyncio.Task[None] | None = None

    @property
    def was_asked(self) -> bool:
        return self.due_at > -math.inf


class ToolCatalog:
    """A cache of MCP tool definitions by stable ID. It survives reloads, and all tenants share it."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._tools: defaultdict[str, Tool] = defaultdict(Tool)

    def __getitem__(self, candidate: Candidate) -> Tool:
        return self._tools[candidate.stable_id]

    def refresh(self, candidates: Iterable[Candidate], hops: Container[str], ask: Ask) -> None:
        """Start fetching the tool definitions of *candidates* that are missing or out of date.

        Each upstream gets one fetch, which ends within the timeout. *hops* are the clusters that are provider
        gateways, and *ask* fetches one candidate's tool list.
        """
        now = self._now()
        groups: defaultdict[object, list[Candidate]] = defaultdict(list)
        for each in candidates:
            if self[each].fetch is None and self[each].due_at <= now:
                groups[each.site, each.cluster, each.credential].append(each)
        for group in groups.values():
            fetch = asyncio.get_running_loop().create_task(self._fetch(group, group[0].cluster in hops, ask))
            for each in group:
                self[each].fetch = fetch
        if groups:
            for key, tool in tuple(self._tools.items()):
                if tool.fetch is None and tool.due_at < now - _FORGET_S:
                    del self._tools[key]

    async def _fetch(self, left: list[Candidate], is_hop: bool, ask: Ask) -> None:
        """Fetch and record the definitions of the tool candidates in *left*, which share an upstream.

        A provider gateway may have several servers, so it is asked again for the tools that an answer did not
        list.
        """
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                while left:
                    first, listing = left[0], None
                    try:
                        listing = await ask(first)
                    except ValueError as error:
                        _warn(first, str(error))
                    listed = {} if listing is None else listing.tools or {}
                    done = {each.name for each in left if not is_hop or each is first or each.name in listed}
                    self._record([each for each in left if each.name in done], listing)
                    left = [each for each in left if each.name not in done]
        except Exception as error:  # noqa: BLE001 - whatever a server does, the waiting requests go on
            _warn(left[0], type(error).__name__)
        finally:
            self._record(left, None)

    def _record(self, candidates: list[Candidate], listing: Listing | None) -> None:
        for each in candidates:
            tool = self[each]
            tool.fetch, tool.due_at = None, self._now() + (_RETRY_S if listing is None else _FRESH_S)
            if listing is None:
                continue
            tool.has_answered, tool.version = True, listing.version
            if listing.tools is None:
                tool.definition = {"name": each.name, "inputSchema": {"type": "object"}}
                _warn(each, "the server or its gateway refuses tools/list, so only the name is listed")
            else:
                tool.definition = listing.tools.get(each.name)
                if tool.definition is None:
                    _warn(each, "the server has no valid definition of it")


def _warn(candidate: Candidate, reason: str) -> None:
    log.warning(
        "cannot describe a tool",
        extra={"cluster": candidate.cluster, "tool": candidate.name, "reason": reason},
    )
