"""Replace the model in a request body that json_body_field has validated."""

import msgspec

from edge.chain import Exchange, Request, Response, refuse
from edge.filters.json_object import read_members
from edge.filters.multipart import find_field, is_multipart


def replace_model(request: Request, model: str) -> None:
    """Give *request* a new body that names *model*. Raises ValueError or RecursionError."""
    content_type, body = request.fields.get(b"content-type", b""), request.body
    position = find_field(content_type, body, "model") if is_multipart(content_type) else None
    if position is None:
        request.body = msgspec.json.encode({**read_members(body), "model": model})
    else:
        view = memoryview(body)
        request.body = b"".join([view[: position.start], model.encode(), view[position.stop :]])


def replace_model_or_refuse(exchange: Exchange, model: str) -> Response | None:
    """Replace the model in the request's body, or return a 400 if the body is invalid.

    It can still be invalid here, because json_body_field does not look inside long strings.
    """
    try:
        replace_model(exchange.request, model)
    except ValueError, RecursionError:
        return refuse(exchange, 400, "invalid_body", "The body is not a valid JSON object.")
    return None
