"""Build the responses about spending: errors for a used-up cap or budget, and a tenant's spend report."""

import json
import math
from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from edge.chain import Request, Response
from edge.config.spending import Caps
from edge.money.caps import Admission, Claim, Spend, reached_caps
from edge.money.periods import end_of_day, end_of_month, format_time
from edge.money.prices.tariffs import Payer, Scope
from edge.money.transaction import CommitResult
from edge.wire.errors import MESSAGES
from edge.wire.faults import LocalFault

_CAP: Final = "upstream_spending_cap"
_UNSAVED: Final = "upstream_spending_unsaved"
_BUDGET: Final = "budget_exhausted"
_RETRY_S: Final = 5

TRANSIENT_REFUSALS: Final = {
    Admission.WAIT: LocalFault(
        503, _CAP, "Running requests have reserved the rest of the paid API's spending cap.", None, _RETRY_S
    ),
    Admission.WAIT_FOR_BUDGET: LocalFault(
        429, _BUDGET, "Your running requests have reserved the rest of your budget.", None, _RETRY_S
    ),
    Admission.UNSAVED: LocalFault(503, _UNSAVED, MESSAGES[_UNSAVED], None, _RETRY_S),
    Admission.STORE_DOWN: LocalFault(
        503,
        _UNSAVED,
        "This gateway cannot reach the store that counts spending. Try again later.",
        None,
        _RETRY_S,
    ),
}
NO_OUTPUT_PRICE: Final = LocalFault(
    503,
    _CAP,
    "This model has only an input price, so a spending limit cannot count the text that it generates. "
    "Ask the operator to set its output_price.",
    may_retry=False,
)
NO_PRICE: Final = LocalFault(
    503,
    _CAP,
    "This model's paid API has no price, so your budget cannot count it. Ask the operator to set one.",
    may_retry=False,
)
NO_PRICE_FOR_NAME: Final = LocalFault(
    503,
    _CAP,
    "This request's model has no price under the name that upstream_rewrite gives it, so a spending cap "
    "cannot count it. Ask the operator to set its inputPrice and outputPrice.",
    may_retry=False,
)
NO_CACHE_PRICE: Final = LocalFault(
    503,
    _CAP,
    "This model has no price for cached prompts, so a spending limit cannot count them. Ask the operator to "
    "add `cache_read_price: USD` to its spending, per million tokens.",
    may_retry=False,
)
NO_RERANKING_PRICE: Final = LocalFault(
    503,
    _CAP,
    "This API bills reranking by search units, which a spending limit cannot count. Ask the operator to use "
    "a model with a listed price, or to set its prices to 0.",
    may_retry=False,
)
NO_BACKGROUND: Final = LocalFault(
    400,
    "invalid_body",
    "This gateway cannot count what a background response costs at a paid API. Remove 'background'.",
    param="background",
)


def refusal_at_cap(claim: Claim, spend: Mapping[Scope, Spend], wall: float, request: Request) -> LocalFault:
    """Return the error for a request that a used-up spending limit blocks, with the limit's reset time.

    It is a 429 if the tenant's own budget is used up, and a 503 if an upstream's or account's cap is.
    """
    reached = reached_caps(claim.caps, spend)
    tenant = Payer("tenant", claim.usage_key.tenant)
    if tenant in reached:
        reached = [tenant]
    is_monthly = any(spend.get(scope, Spend()).fills_month(claim.caps[scope]) for scope in reached)
    resets_at = end_of_month(wall) if is_monthly else end_of_day(wall)
    reset = f"It resets at {format_time(resets_at)}."
    wait_s = math.ceil(resets_at - wall)
    if tenant not in reached:
        return _final(LocalFault(503, _CAP, f"{MESSAGES[_CAP]} {reset}", retry_after_s=wait_s), request)
    budget = claim.caps[tenant]
    period, usd = ("monthly", budget.usd_per_month) if is_monthly else ("daily", budget.usd_per_day)
    why = f"Your {period} budget of {usd:g} USD is used up, and no free server is available. {reset}"
    return _final(LocalFault(429, _BUDGET, why, retry_after_s=wait_s), request)


def _final(refusal: LocalFault, request: Request) -> LocalFault:
    """Return *refusal* in the form that makes the client stop retrying and show the reason.

    SDKs and Claude Code obey `x-should-retry`. Codex, which uses the Responses API, does not. It tries a 503
    thirty times, which takes 25 s unless it is told not to pause. For a 429, Codex shows only the text of the
    `x-codex-promo-message` header.
    """
    refusal = replace(refusal, may_retry=False)
    if refusal.status == 503:
        return (
            replace(refusal, fields=((b"retry-after", b"0"),)) if b"/responses" in request.path else refusal
        )
    if request.fields.get(b"user-agent", b"").lower().startswith(b"codex"):
        shown = f"{refusal.why} Ask for a higher budget".encode()  # Codex adds ", or try again later."
        return replace(refusal, error_type="usage_limit_reached", fields=((b"x-codex-promo-message", shown),))
    if request.path.endswith(b"/messages"):
        return refusal
    return replace(refusal, error_type="insufficient_quota")


def spend_response(tenant: str, budget: Caps, statement: CommitResult, wall: float) -> Response:
    scope = Payer("tenant", tenant)
    spend = statement.spend.get(scope, Spend())
    estimated = statement.estimated.get(scope, Spend())
    unpriced = statement.unpriced.get(tenant, {})
    report = {
        "tenant": tenant or None,
        "day": _period(
            spend.day, estimated.day, unpriced.get(statement.today, 0), budget.usd_per_day, end_of_day(wall)
        ),
        "month": _period(
            spend.month, estimated.month, sum(unpriced.values()), budget.usd_per_month, end_of_month(wall)
        ),
    }
    fields = ((b"content-type", b"application/json"), (b"cache-control", b"no-store"))
    return Response(200, json.dumps(report).encode() + b"\n", fields)


def _period(
    usd: float, estimated_usd: float, unpriced: int, budget_usd: float | None, resets_at: int
) -> dict[str, object]:
    return {
        "usd": round(usd, 6) + 0.0,  # the sum turns -0.0 into 0.0
        "estimated_usd": round(estimated_usd, 6) + 0.0,
        "unpriced_requests": unpriced,
        "budget_usd": budget_usd,
        "resets_at": format_time(resets_at),
    }
