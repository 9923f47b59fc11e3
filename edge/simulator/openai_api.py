"""Decode OpenAI API requests and encode their responses."""

import base64
import struct
from typing import Any, Literal

import msgspec

from praxis_frozen import Frozen

type Api = Literal["chat", "completion"]
_IDS = {"chat": "chatcmpl", "completion": "cmpl"}
_OBJECTS = {"chat": "chat.completion", "completion": "text_completion"}


class ApiError(Exception):
    """A rejected request, with its HTTP status and OpenAI error fields."""

    def __init__(
        self,
        status: int,
        message: str,
        code: str,
        param: str | None = None,
        *,
        retry_after: int | None = None,
    ) -> None:
        super().__init__(message)
        self.status, self.message, self.code, self.param = status, message, code, param
        self.retry_after = retry_after


class _StreamOptions(msgspec.Struct):
    include_usage: bool | None = None


class Message(msgspec.Struct):
    role: str
    content: str | list[dict[str, Any]] | None = None

    def text(self) -> str:
        if isinstance(self.content, list):
            return "".join(str(part.get("text", "")) for part in self.content)
        return self.content or ""


class GenerationRequest(msgspec.Struct):
    """A chat request (`messages`) or completion request (`prompt`). A null field counts as absent."""

    model: str
    messages: list[Message] | None = None
    prompt: str | list[str | int | list[int]] | None = None
    stream: bool | None = None
    stream_options: _StreamOptions | None = None
    max_tokens: int | None = None
    max_completion_tokens: int | None = None
    n: int | None = None

    @property
    def limit(self) -> int | None:
        return self.max_completion_tokens if self.max_completion_tokens is not None else self.max_tokens

    @property
    def wants_usage(self) -> bool:
        return self.stream_options is not None and bool(self.stream_options.include_usage)

    def question(self, api: Api) -> str:
        """Return the text to echo: the last user message, or the prompt."""
        if api == "chat":
            return next((m.text() for m in reversed(self.messages or ()) if m.role == "user"), "")
        return _join(self.prompt)

    def full_prompt(self, api: Api) -> str:
        """Return all the input text that a model would read."""
        if api == "chat":
            return "".join(f"{m.role}: {m.text()}\n" for m in self.messages or ())
        return _join(self.prompt)


class EmbeddingRequest(msgspec.Struct):
    model: str
    input: str | list[str | int | list[int]]
    encoding_format: Literal["float", "base64"] | None = None
    dimensions: int | None = None

    @property
    def length(self) -> int:
        """The number of dimensions of each embedding vector: `dimensions`, or 16 by default."""
        return 16 if self.dimensions is None else self.dimensions

    def texts(self) -> list[str]:
        """Return each input as text, with token IDs written as numbers."""
        if isinstance(self.input, str):
            return [self.input]
        if self.input and isinstance(self.input[0], int):
            return [_join(self.input)]
        return [_join(item) for item in self.input]


_GENERATE = msgspec.json.Decoder(GenerationRequest)
_EMBED = msgspec.json.Decoder(EmbeddingRequest)


def read_generate(body: bytes, api: Api) -> GenerationRequest:
    """Parse a chat or completion request. Raises ApiError (400)."""
    params = _read(_GENERATE, body)
    if api == "chat" and not params.messages:
        raise ApiError(400, "'messages' must not be empty", "invalid_request_error", "messages")
    if api == "completion" and params.prompt is None:
        raise ApiError(400, "'prompt' is required", "invalid_request_error", "prompt")
    if params.n not in (None, 1):
        raise ApiError(400, "only n=1 is simulated", "unsupported_value", "n")
    if params.limit is not None and params.limit < 1:
        raise ApiError(400, "max_tokens must be at least 1", "invalid_request_error", "max_tokens")
    return params


def read_embed(body: bytes) -> EmbeddingRequest:
    """Parse an embedding request. Raises ApiError (400)."""
    params = _read(_EMBED, body)
    if not 1 <= params.length <= 4096 or not params.input:
        raise ApiError(400, "dimensions must be 1..4096 and input must not be empty", "invalid_request_error")
    return params


def _read[T](decoder: msgspec.json.Decoder[T], body: bytes) -> T:
    try:
        return decoder.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise ApiError(400, str(error), "invalid_request_error") from None


class ResponseMetadata(Frozen):
    """The fields that all chunks of one simulated completion share, such as the parts of its ID.

    `number` is the request's serial number at this simulator, and `created` is in Unix seconds.
    """

    api: Api
    model: str
    instance: str
    number: int
    created: int

    def head(self, *, streamed: bool) -> dict[str, object]:
        suffix = ".chunk" if streamed and self.api == "chat" else ""
        return {
            "id": f"{_IDS[self.api]}-{self.instance}-{self.number}",
            "object": _OBJECTS[self.api] + suffix,
            "created": self.created,
            "model": self.model,
            "system_fingerprint": f"praxis-sim-{self.instance}",
        }


def usage(prompt: int, answer: int, cached: int) -> dict[str, object]:
    return {
        "prompt_tokens": prompt,
        "completion_tokens": answer,
        "total_tokens": prompt + answer,
        "prompt_tokens_details": {"cached_tokens": cached},
    }


def complete(metadata: ResponseMetadata, text: str, finish: str, used: dict[str, object]) -> bytes:
    """Encode a non-streaming response."""
    choice: dict[str, object] = {"index": 0, "finish_reason": finish, "logprobs": None}
    if metadata.api == "chat":
        choice["message"] = {"role": "assistant", "content": text, "refusal": None}
    else:
        choice["text"] = text
    return msgspec.json.encode({**metadata.head(streamed=False), "choices": [choice], "usage": used})


def chunk(
    metadata: ResponseMetadata,
    text: str | None,
    finish: str | None = None,
    *,
    first: bool = False,
    wants_usage: bool,
) -> bytes:
    """Encode one stream event with text or a finish reason. The *first* chat event carries the role."""
    choice: dict[str, object] = {"index": 0, "finish_reason": finish, "logprobs": None}
    if metadata.api == "chat":
        choice["delta"] = ({"role": "assistant"} if first else {}) | (
            {} if text is None else {"content": text}
        )
    else:
        choice["text"] = text or ""
    body: dict[str, object] = {**metadata.head(streamed=True), "choices": [choice]}
    return event(body | {"usage": None} if wants_usage else body)


def usage_chunk(metadata: ResponseMetadata, used: dict[str, object]) -> bytes:
    """Encode the usage event that precedes [DONE]."""
    return event({**metadata.head(streamed=True), "choices": [], "usage": used})


def event(body: dict[str, object]) -> bytes:
    return b"data: " + msgspec.json.encode(body) + b"\n\n"


DONE = b"data: [DONE]\n\n"


def embeddings(params: EmbeddingRequest, vectors: list[list[float]], prompt_tokens: int) -> bytes:
    def encode(vector: list[float]) -> list[float] | str:
        if params.encoding_format != "base64":
            return vector
        return base64.b64encode(struct.pack(f"<{len(vector)}f", *vector)).decode()

    return msgspec.json.encode(
        {
            "object": "list",
            "model": params.model,
            "data": [
                {"object": "embedding", "index": index, "embedding": encode(vector)}
                for index, vector in enumerate(vectors)
            ],
            "usage": {"prompt_tokens": prompt_tokens, "total_tokens": prompt_tokens},
        }
    )


def models(names: tuple[str, ...], created: int, provider: str) -> bytes:
    listed = [{"id": name, "object": "model", "created": created, "owned_by": provider} for name in names]
    return msgspec.json.encode({"object": "list", "data": listed})


def error(status: int, message: str, code: str, param: str | None = None) -> bytes:
    kind = (
        "server_error" if status >= 500 else "rate_limit_error" if status == 429 else "invalid_request_error"
    )
    return msgspec.json.encode({"error": {"message": message, "type": kind, "param": param, "code": code}})


def _join(value: object) -> str:
    if isinstance(value, list):
        return " ".join(map(_join, value))
    return "" if value is None else str(value)
