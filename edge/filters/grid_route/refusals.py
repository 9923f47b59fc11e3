"""Build the error response for a request that routing found no candidate for."""

from edge.chain import WAIT, Exchange, Response, refuse
from edge.routing.decision import Reason


def refusal(exchange: Exchange, reason: Reason) -> Response:
    """Return the error response for a request that could not be routed, or WAIT if it was queued."""
    match reason:
        case Reason.QUEUED:
            return WAIT
        case Reason.FULL:
            why = "Every provider is busy. Try again later."
            return refuse(exchange, 503, "overloaded", why, retry_after_s=1)
        case _ if exchange.mcp is not None and reason is not Reason.EXPIRED:
            why = "No provider is available for this tool. Try again later."
            return refuse(exchange, 503, "no_eligible_provider", why, retry_after_s=1)
        case Reason.FORBIDDEN:
            return refuse(exchange, 403, "model_not_allowed", param="model")
        case Reason.NOT_RESIDENT:  # the status stays 503, since an allowed provider may only be down
            why = "No provider of this model is available within your allowed regions and vendors."
            return refuse(exchange, 503, "no_eligible_provider", why, retry_after_s=1)
        case Reason.UNKNOWN:
            return refuse(exchange, 404, "model_not_found", "The model does not exist.", param="model")
        case Reason.EXPIRED:
            return refuse(exchange, 503, "overlay_expired", "The routing data has expired.", retry_after_s=5)
        case _:
            why = "No provider is available for this model. Try again later."
            return refuse(exchange, 503, "no_eligible_provider", why, retry_after_s=1)
