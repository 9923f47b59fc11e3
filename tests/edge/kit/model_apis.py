"""Requests and responses of each model API, shaped as in the vendors' references."""

import json
from dataclasses import dataclass, field

PATHS = {
    "chat": "/v1/chat/completions",
    "completions": "/v1/completions",
    "embeddings": "/v1/embeddings",
    "responses": "/v1/responses",
    "messages": "/v1/messages",
}
FAKE = {"usage": {"input_tokens": 1, "output_tokens": 1, "prompt_tokens": 1}, "text": "x" * 1500}
"""What a client might have echoed to lower its charge."""
PHOTO = "A" * 40_000


def sse(event) -> bytes:
    name = f"event: {event['type']}\n" if "type" in event else ""
    return f"{name}data: {json.dumps(event)}\n\n".encode()


@dataclass
class Call:
    """One call. Each of its `words` has four bytes. prompt: includes `cached`. echo: the client's own data."""

    api: str
    prompt: int = 50
    cached: int = 20
    output: int = 9
    words: int = 3
    echo: dict = field(default_factory=lambda: FAKE)

    @property
    def tokens(self) -> tuple[int, int]:
        return self.prompt, 0 if self.api == "embeddings" else self.output

    def request(self, text: str, **more) -> dict:
        """Build a request whose only text is *text*. It has a photo where the API allows one."""
        url, said = f"data:image/png;base64,{PHOTO}", {"type": "text", "text": text}
        source = {"type": "base64", "media_type": "image/png", "data": PHOTO}
        parts = {
            "chat": [said, {"type": "image_url", "image_url": {"url": url}}],
            "messages": [said, {"type": "image", "source": source}],
            "responses": [{**said, "type": "input_text"}, {"type": "input_image", "image_url": url}],
        }.get(self.api)
        name = {"completions": "prompt", "embeddings": "input", "responses": "input"}.get(
            self.api, "messages"
        )
        prompt = [{"role": "user", "content": parts}] if parts else text
        return {"model": self.api, name: prompt, "metadata": self.echo, **more}

    def usage(self) -> dict:
        prompt, output = self.tokens
        read, written = self.cached - self.cached // 4, self.cached // 4
        details = {"cached_tokens": read, "cache_write_tokens": written}
        if self.api == "messages":
            cache = {"cache_read_input_tokens": read, "cache_creation_input_tokens": written}
            return {"input_tokens": prompt - self.cached, **cache, "output_tokens": output}
        if self.api == "responses":
            usage = {"input_tokens": prompt, "input_tokens_details": details, "output_tokens": output}
            usage["output_tokens_details"] = {"reasoning_tokens": output // 2}
        elif self.api == "embeddings":
            usage = {"prompt_tokens": prompt}
        else:
            usage = {"prompt_tokens": prompt, "completion_tokens": output, "prompt_tokens_details": details}
        return {**usage, "total_tokens": prompt + output}

    def body(self, *, reports: bool = True) -> dict:
        text = "word" * self.words
        output = {
            "chat": {
                "choices": [{"message": {"role": "assistant", "content": text}, "finish_reason": "stop"}]
            },
            "completions": {"choices": [{"text": text}]},
            "embeddings": {"data": [{"embedding": [0.25] * 500}]},
            "responses": {
                "output": [{"type": "message", "content": [{"type": "output_text", "text": text}]}]
            },
            "messages": {"content": [{"type": "text", "text": text}]},
        }[self.api]
        return {**output, "usage": self.usage() if reports else None, "metadata": self.echo}

    def events(self) -> tuple[bytes, bytes]:
        """Return the stream up to its last word, and the rest."""
        if self.api == "messages":
            first = [{"type": "message_start", "message": {"usage": {**self.usage(), "output_tokens": 0}}}]
            word = {"type": "content_block_delta", "delta": {"type": "text_delta", "text": "word"}}
            last = sse({"type": "message_delta", "usage": {"output_tokens": self.output}})
        elif self.api == "responses":
            first = [{"type": "response.created", "response": {"usage": None, "metadata": self.echo}}]
            word = {"type": "response.output_text.delta", "delta": "word"}
            last = sse({"type": "response.output_text.done", "text": "word" * self.words})
            last += sse({"type": "response.completed", "response": self.body()})
        else:
            choice = {"delta": {"content": "word"}} if self.api == "chat" else {"text": "word"}
            first, word = [], {"choices": [choice], "usage": None}
            last = sse({"choices": [], "usage": self.usage()}) + b"data: [DONE]\n\n"
        return b"".join(map(sse, first)) + sse(word) * self.words, last
