"""OpenAI-style JSON error responses. They carry the request ID and reveal no topology."""

import json
from typing import Final

from edge.wire.messages import Response

LONGEST_RETRY_S: Final = 120
"""The longest Retry-After, in seconds, for which SDKs may retry.

Beyond it they are told not to, because Anthropic's SDK would sleep for the whole time.
"""

MESSAGES: Final = {
    "backend_full": "The backend is full. Try again later.",
    "bad_request": "The request could not be understood.",
    "circuit_open": "The upstream keeps failing. Try again later.",
    "client_certificate_required": "A client certificate is required.",
    "concurrency_limit_exceeded": "Too many requests at once. Try again later.",
    "configuration_changed": "The gateway was reconfigured before the request was sent. Try again.",
    "https_required": "This port requires HTTPS: the URL must begin with https://.",
    "internal_error": "The gateway failed to handle the request.",
    "model_not_allowed": "The model does not exist or you do not have access to it.",
    "no_cluster": "No upstream is available. Try again later.",
    "no_route": "No route serves this request.",
    "overloaded": "The gateway is overloaded. Try again later.",
    "rate_limit_exceeded": "Too many requests. Try again later.",
    "request_too_large": "The request body is larger than allowed.",
    "site_not_allowed": "The provider's access policy does not select your site.",
    "unauthorized": "Missing or incorrect API key.",
    "upstream_busy": "No upstream is available. Try again later.",
    "upstream_connect_failed": "The upstream could not be reached.",
    "upstream_connect_timeout": "The upstream could not be reached in time.",
    "upstream_declined": "The upstream is busy. Try again later.",
    "upstream_first_byte_timeout": "The upstream did not answer in time.",
    "upstream_frozen": "The upstream has stopped answering. Try again to reach another one.",
    "upstream_full": "The upstream is at its connection limit. Try again later.",
    "upstream_idle_timeout": "The upstream stopped sending.",
    "upstream_no_endpoint": "No upstream is available. Try again later.",
    "upstream_protocol": "The upstream sent an invalid response.",
    "upstream_rejected": "No upstream is available. Try again later.",
    "upstream_response_too_large": "The upstream response is larger than allowed.",
    "upstream_reset": "The upstream closed the connection before completing its response.",
    "upstream_spending_cap": "The paid API's spending cap is used up, and no other server is available.",
    "upstream_spending_unsaved": "Spending cannot be recorded, and no server without a cap is available.",
    "upstream_tls_failed": "The upstream could not be reached securely.",
    "upstream_total_timeout": "The request took longer than allowed.",
    "upstream_unsent": "No upstream is available. Try again later.",
}
"""The default message of an error response, by error code.

An unlisted code is turned into a sentence: `no_model` gives "No model."
"""

TYPES: Final = {
    401: "authentication_error",
    403: "permission_error",
    404: "not_found_error",
    429: "rate_limit_error",
}
"""OpenAI's error types by status; other 4xx are invalid_request_error, 5xx server_error."""


def error_body(
    status: int,
    code: str,
    message: str | None = None,
    param: str | None = None,
    request_id: str | None = None,
    *,
    is_anthropic: bool = False,
    error_type: str | None = None,
) -> bytes:
    """Encode an OpenAI-style error as JSON, for a response body or an SSE error event.

    With *is_anthropic*, the body also gets the top-level `"type": "error"` of Anthropic's API.
    """
    error = {
        "message": message or MESSAGES.get(code) or code.replace("_", " ").capitalize() + ".",
        "type": error_type or TYPES.get(status, "server_error" if status >= 500 else "invalid_request_error"),
        "param": param,
        "code": code,
    }
    if request_id:
        error["request_id"] = request_id
    body = {"type": "error", "error": error} if is_anthropic else {"error": error}
    return json.dumps(body, separators=(",", ":")).encode()


def error_response(  # noqa: PLR0913 - all but three are options
    status: int,
    code: str,
    message: str | None = None,
    *,
    param: str | None = None,
    retry_after_s: int | None = None,
    request_id: str | None = None,
    close: bool = False,
    is_anthropic: bool = False,
    error_type: str | None = None,
) -> Response:
    """Build an error response that intermediaries must not cache or transform."""
    fields = [(b"content-type", b"application/json"), (b"cache-control", b"no-store, no-transform")]
    if retry_after_s is not None:
        fields.append((b"retry-after", b"%d" % retry_after_s))
        if retry_after_s > LONGEST_RETRY_S:
            fields.append((b"x-should-retry", b"false"))
    body = error_body(
        status, code, message, param, request_id, is_anthropic=is_anthropic, error_type=error_type
    )
    return Response(status, body, tuple(fields), close)
