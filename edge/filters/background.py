"""Recognise a background response, whose result and usage the client has to retrieve later."""

from edge.chain import Request
from edge.filters.json_object import read_members
from edge.telemetry.model_calls import api_path


def asks_for_background(request: Request) -> bool:
    """Return whether this is a Responses API request with `background: true`."""
    if not api_path(request).endswith(b"/responses"):
        return False
    try:
        return bytes(read_members(request.body).get("background", b"")) == b"true"
    except ValueError, RecursionError:
        return False
