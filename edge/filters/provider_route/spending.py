"""Keep a provider gateway from serving a backend whose declared cap it does not enforce."""

import logging
from typing import Final

from edge.chain import Exchange, Response, pricing_filters
from edge.config.vendors import bills_whole_streams
from edge.filters.context import FilterContext
from edge.telemetry.model_calls import runs_model
from edge.wire.faults import Cause, LocalFault

log = logging.getLogger("edge.usage")

_UNENFORCED: Final = LocalFault(
    503,
    "upstream_spending_unsaved",
    "This paid API has a spending cap, and its provider gateway cannot count this model. Ask the operator to "
    "read that gateway's log.",
    may_retry=False,
)
_ADVICE: Final = (
    "add `- {filter: usage, file: usage/provider.usage.db, priced_only: true}` after provider_route; in the "
    "chart, set persistence.enabled, and replicas: 1 or config.store"
)
_NO_PRICE: Final = (
    "it has no listed price: give it `model`, or `prices` with inputPrice and outputPrice or listedAs"
)


class BackendBills:
    """What a provider gateway knows about its backends' bills without a `usage` filter."""

    def __init__(self, context: FilterContext) -> None:
        backends = context.topology.upstreams.values() if context.topology else ()
        self._stated = {each.name: each.spending for each in backends if each.spending is not None}
        self.capped = {name for name, spending in self._stated.items() if spending.has_cap}
        self._clusters = context.clusters
        self._explained: set[tuple[str, str]] = set()

    def refuse_unenforced(self, exchange: Exchange, cluster: str) -> Response | None:
        """Refuse a request to the capped *cluster*, unless it is free or a filter will count it."""
        if not runs_model(exchange.request, exchange.model):
            return None
        key = (cluster, exchange.model or "")
        keepers = [
            each for each in pricing_filters(exchange, exchange.configuration) if each.keeps_provider_caps
        ]
        for keeper in keepers:
            tariff = keeper.book.declared.get(key)
            if tariff is not None and (tariff.prices.is_known or tariff.other_names or tariff.source):
                return None
        if key not in self._explained:
            self._explained.add(key)
            advice = _NO_PRICE if keepers else _ADVICE
            log.error(
                "a capped API is not served", extra={"cluster": cluster, "model": key[1], "note": advice}
            )
        return exchange.skip_paid_api(Cause.SPENDING_UNSAVED, _UNENFORCED)

    def name_to_report(self, exchange: Exchange) -> str:
        """Return the model's name at the backend, by which the edge books it, or "" if that cannot matter."""
        if exchange.sent_model or exchange.cluster not in self._stated:
            return exchange.sent_model
        return exchange.model or ""

    def bills_whole(self, exchange: Exchange) -> bool:
        """Return whether the edge should read the stream to its end if its client leaves.

        Only this gateway knows the backend's URL. If its `usage` filter prices the backend, that has decided.
        """
        usage = exchange.usage
        if usage is not None and usage.is_priced_upstream:
            return exchange.outlives_client
        stated, cluster = self._stated.get(exchange.cluster or ""), self._clusters.get(exchange.cluster or "")
        if stated is not None and stated.read_after_hang_up is not None:
            return stated.read_after_hang_up
        return cluster is not None and bills_whole_streams(
            cluster.url, (exchange.sent_model or exchange.model or "",)
        )
