"""Decide whether a request runs a model, and so uses tokens."""

from typing import Final

from edge.config.params import OUTPUT_LIMITS
from edge.config.paths import normalise
from edge.wire.messages import Request

_CHAT: Final = b"/v1/chat/completions"
_READS: Final = frozenset((b"GET", b"HEAD", b"OPTIONS", b"DELETE"))
_FREE: Final = (
    b"/count_tokens",
    b"/input_tokens",
    b"/tokenize",
    b"/detokenize",
    b"/apply-template",
    b"/cancel",
)
MODEL_APIS: Final = (b"/completions", b"/embeddings", b"/responses", b"/responses/compact", b"/v1/messages")
NO_TEXT_OUTPUT: Final = (
    b"/embeddings",
    b"/rerank",
    b"/reranking",
    b"/score",
    b"/moderations",
    b"/audio/speech",
    b"/images/generations",
    b"/images/edits",
    b"/images/variations",
)


def output_limit_names(path: bytes) -> tuple[str, ...]:
    """Return the request fields that limit output tokens in the API at *path*, such as `max_tokens`.

    An API without text output has none, and an unknown API gets all known names.
    """
    if path.endswith(b"/chat/completions"):
        return ("max_tokens", "max_completion_tokens")
    if path.endswith((b"/completions", b"/messages")):
        return ("max_tokens",)
    if path.endswith(b"/responses"):
        return ("max_output_tokens",)
    if path.endswith((*NO_TEXT_OUTPUT, b"/responses/compact")):
        return ()
    return OUTPUT_LIMITS


def api_path(request: Request) -> bytes:
    """Return the request's path as a backend would route it: normalised, without a trailing slash."""
    return _CHAT if request.path == _CHAT else normalise(request.path).rstrip(b"/")


def is_free(request: Request) -> bool:
    """Return whether a request is known by its method or path to run no model, and so to cost nothing.

    That is any GET, HEAD, OPTIONS or DELETE, and a call that cancels, tokenizes, counts tokens or applies a
    chat template. Such a call's path must already be normalised.
    """
    path = request.path
    if request.method in _READS:
        return True
    # A path such as `/v1/chat/completions;/cancel` has a free ending, but a backend may route it to a model.
    # Only a path that is already normalised is trusted.
    return path != _CHAT and path.endswith(_FREE) and normalise(path) == path


def runs_model(request: Request, model: str | None) -> bool:
    """Return whether a request runs a model, and so uses tokens.

    It does if it is not a free call such as counting tokens, and either names a *model* or goes to a model
    API. A server with only one model needs no name.
    """
    return not is_free(request) and (model is not None or api_path(request).endswith(MODEL_APIS))
