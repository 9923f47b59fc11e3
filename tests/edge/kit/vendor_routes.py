"""A paid API with every route that bills, and its own bill. It shares no code with the gateway.

The SDKs' types validate the usage objects. Each cost is worked out here, in millionths of a USD.
"""

import asyncio
import io
import json
import wave
from dataclasses import dataclass, field

import anthropic.types
from openai.types import CompletionUsage, create_embedding_response, images_response
from openai.types.audio.transcription import UsageDuration, UsageTokens
from openai.types.responses import ResponseUsage

from tests.edge.kit import raw_http
from tests.edge.kit.model_servers import STREAM_END, STREAM_HEAD, chunk
from tests.edge.kit.two_hops import response

WORK_S = 1


@dataclass
class Route:
    """A request, its answer and its cost. `cut_micro_usd` is that of a stream that is left halfway."""

    path: str
    model: str
    asked: dict
    usage: object
    micro_usd: float
    answer: dict = field(default_factory=dict)
    cut_micro_usd: float | None = None

    def request(self, key):
        head = (f"/v1/{self.path}".encode(), f"Authorization: Bearer {key}".encode())
        fields = {"model": "llama", **self.asked}
        if not any(isinstance(value, bytes) for value in fields.values()):
            return raw_http.post(json.dumps(fields).encode(), *head)
        form = b""
        for name, value in fields.items():
            data = value if isinstance(value, bytes) else value.encode()
            form += b'--x\r\nContent-Disposition: form-data; name="%b"\r\n\r\n%b\r\n' % (name.encode(), data)
        return raw_http.post(form + b"--x--\r\n", *head, b"Content-Type: multipart/form-data; boundary=x")


class RouteVendor:
    """Serves one route with one outcome. It stops a stream at a hang-up, and finishes any other answer."""

    def __init__(self, route, outcome):
        self.route = route
        self.outcome = outcome
        self.bill = []

    async def answer(self, request, wire):
        route = self.route
        if self.outcome == "refused":
            return await wire.send(response(400, body=b'{"error": {"message": "Invalid value."}}'))
        if self.outcome == "silent":
            return await wire.until_closed()
        body = route.answer | ({"usage": route.usage.model_dump()} if route.usage else {})
        if route.asked.get("stream"):
            return await self._stream(body, wire)
        self.bill.append(route.micro_usd / 1e6)
        await asyncio.sleep(WORK_S)
        if not body or b"\r\ntext\r\n" in request.body:
            return await wire.send(response(200, body=b"no JSON"))
        return await wire.send(
            response(200, b"content-type: application/json", body=json.dumps(body).encode())
        )

    async def _stream(self, body, wire):
        if self.route.path == "messages":
            first = {"type": "message_start", "message": {"usage": body["usage"] | {"output_tokens": 1}}}
            last = {"type": "message_delta", "usage": {"output_tokens": body["usage"]["output_tokens"]}}
        elif self.route.path == "responses":
            first, last = {"type": "response.created"}, {"type": "response.completed", "response": body}
        else:
            first, last = {"choices": [{"delta": {}}]}, {"choices": [], **body}
        await wire.send(STREAM_HEAD + chunk(first))
        await asyncio.sleep(WORK_S)
        is_cut = wire.reader.at_eof() or wire.reader.exception()
        self.bill.append((self.route.cut_micro_usd if is_cut else self.route.micro_usd) / 1e6)
        await wire.send(chunk(last) + STREAM_END)


def _recording(seconds):
    file = io.BytesIO()
    with wave.open(file, "wb") as wav:
        wav.setparams((1, 1, 8000, 0, "NONE", ""))
        wav.writeframes(bytes(8000 * seconds))
    return {"file": file.getvalue()}


def _chat(**details):
    return CompletionUsage(prompt_tokens=1000, completion_tokens=250, total_tokens=1250, **details)


def _message(**details):
    return anthropic.types.Usage(input_tokens=1000, output_tokens=250, **details)


def _image(seen):
    details = {"text_tokens": 10, "image_tokens": seen}
    return images_response.Usage(
        input_tokens=10 + seen, input_tokens_details=details, output_tokens=4160, total_tokens=4170 + seen
    )


TEXT = "word" * 1000
CHAT = {"messages": [{"role": "user", "content": TEXT}], "max_tokens": 250}
INPUT = {"input": TEXT, "max_output_tokens": 250}
STREAM = {"stream": True}
PRIORITY = {"service_tier": "priority"}
SEARCH = {"tools": [{"type": "web_search"}]}
SEARCHED = {
    "output": [{"type": "web_search_call", "action": {"type": kind}} for kind in ("search", "open_page")]
}
TOKENS = {"input_tokens": 1000, "output_tokens": 250, "total_tokens": 1250}
RESPONSE = ResponseUsage(
    **TOKENS,
    input_tokens_details={"cached_tokens": 0, "cache_write_tokens": 0},
    output_tokens_details={"reasoning_tokens": 200},
)
HEARD = UsageTokens(**TOKENS, type="tokens", input_token_details={"audio_tokens": 900, "text_tokens": 100})
SPOKEN = _chat(prompt_tokens_details={"audio_tokens": 100}, completion_tokens_details={"audio_tokens": 200})
EMBEDDED = create_embedding_response.Usage(prompt_tokens=1000, total_tokens=1000)
GPT = 1000 * 5 + 250 * 30
HALF_GPT = 1000 * 5 + 125 * 30

ROUTES = {
    "chat": Route("chat/completions", "gpt-5.5", CHAT, _chat(), GPT),
    "flex": Route("chat/completions", "gpt-5.5", CHAT, _chat(), GPT / 2, {"service_tier": "flex"}),
    "priority not granted": Route("chat/completions", "gpt-5.5", CHAT | PRIORITY, _chat(), GPT, {"service_tier": "default"}),
    "priority stream": Route("chat/completions", "gpt-5.5", CHAT | STREAM | PRIORITY, _chat(), GPT * 2.5, PRIORITY, HALF_GPT * 2.5),
    "spoken chat": Route("chat/completions", "gpt-audio", CHAT | {"modalities": ["audio"]}, SPOKEN, 900 * 2.5 + 100 * 32 + 50 * 10 + 200 * 64),
    "completion": Route("completions", "gpt-3.5-turbo-instruct", {"prompt": TEXT, "max_tokens": 250}, _chat(), 1000 * 1.5 + 250 * 2),
    "embedding": Route("embeddings", "mistral-embed", {"input": TEXT}, EMBEDDED, 1000 * 0.1),
    "response stream": Route("responses", "gpt-5.5", INPUT | STREAM | SEARCH, RESPONSE, GPT + 10_000, SEARCHED, HALF_GPT),
    "compaction": Route("responses/compact", "gpt-5.5", {"input": TEXT}, RESPONSE, GPT),
    "message": Route("messages", "claude-haiku-4-5", CHAT | SEARCH, _message(server_tool_use={"web_search_requests": 5, "web_fetch_requests": 0}), 1000 + 250 * 5 + 5 * 10_000),
    "message stream": Route("messages", "claude-haiku-4-5", CHAT | STREAM, _message(cache_read_input_tokens=500), 1050 + 250 * 5, {}, 1050 + 125 * 5),
    "rerank": Route("rerank", "mistral-embed", {"query": TEXT[:400], "documents": ["a"] * 10}, EMBEDDED, 1000 * 0.1),
    "speech": Route("audio/speech", "tts-1", {"input": TEXT}, None, 4000 * 15),
    "transcription": Route("audio/transcriptions", "gpt-4o-transcribe", _recording(1) | {"response_format": "text"}, HEARD, 900 * 6 + 100 * 2.5 + 250 * 10, {"text": "hello"}),
    "whisper": Route("audio/transcriptions", "whisper-1", _recording(1), UsageDuration(seconds=90, type="duration"), 90 * 100),
    "translation": Route("audio/translations", "whisper-1", _recording(7), None, 7 * 100, {"text": "hello"}),
    "image": Route("images/generations", "gpt-image-1.5", {"prompt": "a cat"}, _image(0), 10 * 5 + 4160 * 32),
    "image edit": Route("images/edits", "gpt-image-1.5", {"image": b"PNG"}, _image(500), 10 * 5 + 500 * 8 + 4160 * 32),
}  # fmt: skip
