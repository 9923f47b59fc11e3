"""A bounded queue of requests whose candidates are all full. Tenants share its places equally.

A flow is one tenant's requests for one model. The flows take turns. A flow whose oldest request has used
half of its time admits nobody, so under lasting overload most refusals come at once, not at the deadline.
"""

from bisect import insort
from collections import Counter
from collections.abc import Hashable
from operator import attrgetter
from typing import Final, NamedTuple, Protocol

_LEAD: Final = 2


class FlowKey(NamedTuple):
    """The key of one flow in the request queue: one tenant's requests for one model.

    Attributes:
        bound: The stable ID of the candidate that the requests' sessions are bound to, or "" if any will do.
    """

    tenant: str
    model: str
    bound: str = ""


class Waiter(Protocol):
    """A queued request. Waiters with an equal `candidate_set` have the same candidates."""

    arrived_at: float
    deadline: float
    candidate_set: Hashable

    def is_gone(self) -> bool: ...

    def claim(self, now: float) -> bool:
        """Try to take a slot at a candidate, and return whether the request can stop waiting.

        That is so if it got a slot, or if no candidate can serve it any more.
        """

    def leave(self, now: float, *, claimed: bool) -> None:
        """Resume the request after its wait. It is refused unless *claimed* is true."""


class FairQueue:
    """A queue of waiting requests in which the flows, each one tenant's requests for a model, take turns.

    Within a flow, the oldest request goes first.
    """

    def __init__(self) -> None:
        self.length = 0
        self.models: Counter[str] = Counter()
        self._flows: dict[FlowKey, list[Waiter]] = {}

    def admit(self, flow: FlowKey, waiter: Waiter, limit: int, now: float) -> bool:
        """Queue a new request and return True, or return False to refuse it.

        It is refused if the oldest request in its *flow* has used over half of its waiting time. If the queue
        already holds *limit* requests, the new one gets in only by evicting another, which is refused
        instead. The evicted request is the newest in the longest flow of the tenant with the most requests,
        if that tenant has at least two more than this one. Otherwise it is the newest in this tenant's own
        longest flow, if that has at least two more than *flow*.
        """
        own = self._flows.get(flow, [])
        if own and _has_used_half_its_time(own[0], now):
            return False
        if self.length < limit:
            self.put(flow, waiter)
            return True
        giving_way = self._gives_way_to(flow)
        if giving_way is None:
            return False
        evicted = self._flows[giving_way][-1]
        self._remove(giving_way, evicted)
        self.put(flow, waiter)
        evicted.leave(now, claimed=False)
        return True

    def _gives_way_to(self, flow: FlowKey) -> FlowKey | None:
        """Return the flow whose newest request is evicted to make room for *flow*, or None.

        That is the longest flow of the tenant with the most requests, if that tenant leads *flow*'s tenant by
        two or more. Otherwise it is the longest flow of *flow*'s own tenant, if it leads *flow* by two or
        more. With a lead of one, taking a place would only swap the two counts.
        """
        by_tenant: Counter[str] = Counter()
        for each, waiters in self._flows.items():
            by_tenant[each.tenant] += len(waiters)
        largest = max(by_tenant, key=lambda tenant: by_tenant[tenant], default=flow.tenant)
        if by_tenant[largest] - by_tenant[flow.tenant] >= _LEAD:
            return self._longest_flow(largest)
        longest = self._longest_flow(flow.tenant)
        if longest is not None and self._length_of(longest) - self._length_of(flow) >= _LEAD:
            return longest
        return None

    def _longest_flow(self, tenant: str) -> FlowKey | None:
        flows = [flow for flow in self._flows if flow.tenant == tenant]
        return max(flows, key=self._length_of, default=None)

    def _length_of(self, flow: FlowKey) -> int:
        return len(self._flows.get(flow, []))

    def put(self, flow: FlowKey, waiter: Waiter) -> None:
        """Insert a request in order of arrival, without checking the queue's limits."""
        insort(self._flows.setdefault(flow, []), waiter, key=attrgetter("arrived_at"))
        self.models[flow.model] += 1
        self.length += 1

    def serve(self, now: float) -> None:
        """Resume the queued requests that can leave the queue.

        Those that have timed out or lost their client are refused. Then the flows take turns to claim free
        slots.
        """
        leaving = [
            (flow, waiter, False)
            for flow, waiters in self._flows.items()
            for waiter in waiters
            if now >= waiter.deadline or waiter.is_gone()
        ]
        for flow, waiter, _ in leaving:
            self._remove(flow, waiter)
        blocked: set[Hashable] = set()
        turns = list(self._flows)
        for flow in turns:  # a flow that was served is appended for another turn
            served = self._claim(self._flows[flow], blocked, now)
            if served is not None:
                leaving.append((flow, served, True))
                self._remove(flow, served)
                if flow in self._flows:
                    self._flows[flow] = self._flows.pop(flow)
                    turns.append(flow)
        # Requests are resumed last. A resumed request can re-enter the queue at once, which would change the
        # flows during the loops above.
        for _, waiter, claimed in leaving:
            waiter.leave(now, claimed=claimed)

    @staticmethod
    def _claim(waiters: list[Waiter], blocked: set[Hashable], now: float) -> Waiter | None:
        for waiter in waiters:
            if waiter.candidate_set not in blocked:
                if waiter.claim(now):
                    return waiter
                blocked.add(waiter.candidate_set)
        return None

    def _remove(self, flow: FlowKey, waiter: Waiter) -> None:
        self._flows[flow].remove(waiter)
        if not self._flows[flow]:
            del self._flows[flow]
        self.models[flow.model] -= 1
        if not self.models[flow.model]:
            del self.models[flow.model]
        self.length -= 1


def _has_used_half_its_time(waiter: Waiter, now: float) -> bool:
    waited_s = now - waiter.arrived_at
    left_s = waiter.deadline - now
    return waited_s > left_s
