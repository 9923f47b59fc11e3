"""Classify a model server's error by its status and text, for example as overload or a client's mistake.

vLLM, SGLang   503 with "queue is full" or a prefill backlog, or an error event in a 200 stream
Ollama         503 "server busy, please try again.  maximum pending requests exceeded"
llama.cpp      503 "Loading model" or "no slot available"; older versions stream an `error:` line
Anthropic      529 or an error event, with the type `overloaded_error`

An empty account is 402 at OpenRouter and DeepSeek, 400 at Anthropic, and 429 `insufficient_quota` at OpenAI.

If a vendor uses a wording that is not known here, a closed account is still noticed by its status: 401, 402,
403 or lasting 429s. A 400 with an unknown wording looks like a client's mistake, and a probe decides.
"""

import re
from typing import Final

from edge.routing.health.server_health import Result

_LOAD: Final = re.compile(
    rb"queue.{0,40}(?:full|exceed|limit)|busy|overloaded|backlog|too many|pending requests|no slot"
    rb"|at capacity|rate.?limit",
    re.IGNORECASE,
)
_NO_CREDIT: Final = re.compile(
    rb"insufficient.(?:quota|credit|balance|funds)|credit.balance|billing.(?:error|hard.limit|not.active)"
    rb"|API usage limits|spend(?:ing)?.limit"
    rb"|\b(?:account|organi[sz]ation|project|workspace|subscription|billing) [^\":]{0,40}\b"
    rb"(?:disabled|deactivated|suspended|closed|terminated|banned|locked|inactive|not active|good standing)"
    rb"|account_(?:disabled|deactivated|suspended)|arrearage|enable billing|location is not supported",
    re.IGNORECASE,
)
_BAD_KEY: Final = re.compile(rb"API.key.(?:not valid|invalid|expired)|incorrect API key", re.IGNORECASE)
_NO_MODEL: Final = re.compile(
    rb"(?<!for )(?<!in )(?<!of )\bmodel(?:s/\S{1,300}| \S{0,300})? (?:is |was |does )?not (?:found|exist)"
    rb'|model_not_found|DeploymentNotFound|(?:no such|unknown) model|"model: ',
    re.IGNORECASE,
)
_MODEL_IS_GONE: Final = re.compile(
    rb'(?:^|(?<=")(?<!\\"))(?:the )?model(?: \S{1,300})? (?:is )?not (?:loaded|found)', re.IGNORECASE
)
_TOO_LONG: Final = re.compile(
    rb"\(\d+ tokens\) (?:exceeds the available|is larger than the max) context size"  # llama.cpp
    rb"|exceed_context_size_error|the request exceeds the available context size"
    rb"|maximum (?:context|model) length (?:is |of |\()\d+|context length is only \d+"  # vLLM, SGLang
    rb"|length \d+ exceeds the max_model_len|\d+\) is too long to fit into the model"  # vLLM
    rb"|\(\d+ tokens\) (?:is longer than the model|exceeds the maximum allowed length)"  # SGLang
    rb"|prompt is too long|context_length_exceeded"  # SGLang's images, Anthropic, OpenAI
)
_BLAMES_A_FIELD: Final = re.compile(rb'"param"\s*:\s*"(?!model"|None"|")')
_LOADING: Final = re.compile(rb"loading model|model is (?:currently |still )?loading", re.IGNORECASE)
_CODE: Final = re.compile(rb'"code"\s*:\s*"?([45][0-9][0-9])\b')
_CLIENTS_FAULT: Final = re.compile(rb"invalid_request|BadRequest")


def status_result(status: int, text: bytes, request_body: bytes | bytearray = b"") -> Result:
    """Classify an error response by its status and the start of its body."""
    if status in (400, 404):
        return _bad_request_result(status, text, request_body)
    if status == 402 or (status in (403, 429) and _NO_CREDIT.search(text)):
        return Result.NO_CREDIT
    if status in (429, 529):
        return Result.SHED
    if status == 503:
        if _LOADING.search(text):
            return Result.NOT_READY
        return Result.SHED if _LOAD.search(text) else Result.UNAVAILABLE
    if status == 401:
        return Result.UNAUTHORIZED
    if status == 504:
        return Result.SILENCE
    # llama.cpp answers 501 at a route that its model does not support. That is the request's mistake, and
    # must not count as a server error.
    if status == 501:
        return Result.REFUSED
    if status >= 500:
        return Result.ERROR
    return Result.REFUSED


def _bad_request_result(status: int, text: bytes, request_body: bytes | bytearray) -> Result:
    """Classify a 400 or 404: the client's mistake, unless it reports a missing model, key or credit."""
    if blames_a_field(text):
        return Result.REFUSED
    if status == 404:
        return Result.ERROR if _says(_NO_MODEL, text, request_body) else Result.REFUSED
    if _says(_NO_CREDIT, text, request_body):
        return Result.NO_CREDIT
    return Result.UNAUTHORIZED if _says(_BAD_KEY, text, request_body) else Result.REFUSED


def says_model_is_gone(text: bytes, request_body: bytes | bytearray) -> bool:
    """Return whether an error message begins with "model not found" or "model is not loaded".

    llama.cpp answers so with status 400. Words that only echo *request_body* do not count.
    """
    return not blames_a_field(text) and _says(_MODEL_IS_GONE, text, request_body)


def says_prompt_is_too_long(text: bytes, request_body: bytes | bytearray) -> bool:
    """Return whether an error says that the request does not fit in the model's context."""
    return any(words not in request_body for words in _TOO_LONG.findall(text))


def blames_a_field(text: bytes) -> bool:
    """Return whether an error's `param` field blames a request parameter other than `model`."""
    return _BLAMES_A_FIELD.search(text) is not None


def may_lack_path(status: int, text: bytes) -> bool:
    """Return whether an error may mean that the server has nothing at the request's path."""
    return status in (404, 405) and not blames_a_field(text)


def _says(wording: re.Pattern[bytes], text: bytes, request_body: bytes | bytearray) -> bool:
    """Return whether *text* matches the pattern, unless the match merely echoes the client's request."""
    found = wording.search(text)
    if found is None:
        return False
    words = found[0]
    if text[: found.start()].endswith(b"'"):  # only the quoted value can be the client's
        words = words.partition(b"'")[0]
    return words not in request_body


def event_result(event: bytes) -> Result:
    """Classify an error that arrived with status 200, in a stream's event or as the body."""
    code = _CODE.search(event)
    if code is not None:
        return status_result(int(code[1]), event)
    if _NO_CREDIT.search(event):
        return Result.NO_CREDIT
    if _CLIENTS_FAULT.search(event):
        return Result.REFUSED
    return Result.SHED if _LOAD.search(event) else Result.ERROR
