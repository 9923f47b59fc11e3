"""Keep a provider gateway from serving a backend whose declared cap it does not enforce."""

import logging
from typing import Final

from edge.chain import Chain, Exchange, Response
from edge.config.vendors import bills_whole_streams
from edge.filters.context import FilterContext
from edge.telemetry.model_calls import runs_model
from edge.wire.faults import Cause, LocalFault

log = logging.getLogger("edge.usage")

_UNENFORCED: Final = LocalFault(
    503,
    "upstream_spending_unsaved",
    "This paid API has a spending cap that its provider gateway cannot enforce. Ask the operator to read "
    "that gateway's log.",
    may_retry=False,
)
_ADVICE: Final = (
    "add `- {filter: usage, file: usage/provider.usage.db, priced_only: true}` after provider_route; in the "
    "chart, set persistence.enabled, and replicas: 1 or config.store"
)


class BackendBills:
    """What a provider gateway knows about its backends' bills without a `usage` filter."""

    def __init__(self, context: FilterContext) -> None:
        self.capped: set[str] = set()
        self._billing_whole = {
            name for name, each in context.clusters.items() if bills_whole_streams(each.authority)
        }
        self._explained: set[str] = set()
        for backend in context.topology.upstreams.values() if context.topology else ():
            if backend.spending is not None and backend.spending.has_cap:
                self.capped.add(backend.name)
            stated = backend.spending and backend.spending.read_after_hang_up
            if stated:
                self._billing_whole.add(backend.name)
            elif stated is False:
                self._billing_whole.discard(backend.name)

    def refuse_unenforced(self, exchange: Exchange, cluster: str) -> Response | None:
        """Refuse a request to the capped *cluster*, unless it is free or a filter will count it."""
        if not runs_model(exchange.request, exchange.model):
            return None
        chain = exchange.configuration
        for step in chain.steps if isinstance(chain, Chain) else ():
            keeps_cap = getattr(step.filter, "keeps_cap", None)  # filters do not import each other
            applies = step.applies is None or step.applies(exchange)
            if keeps_cap is not None and applies and keeps_cap(cluster, exchange.model or ""):
                return None
        if cluster not in self._explained:
            self._explained.add(cluster)
            log.error("a capped API is not served", extra={"cluster": cluster, "note": _ADVICE})
        return exchange.skip_paid_api(Cause.SPENDING_UNSAVED, _UNENFORCED)

    def bills_whole(self, exchange: Exchange) -> bool:
        """Return whether the edge should read the stream to its end if its client leaves.

        Only this gateway knows the backend's URL. If its `usage` filter prices the backend, that has decided.
        """
        usage = exchange.usage
        if usage is not None and usage.is_priced_upstream:
            return exchange.outlives_client
        return exchange.cluster in self._billing_whole
