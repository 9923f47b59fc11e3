"""A paid API that keeps its own bill, and shares no code with the gateway.

The SDKs' types validate its usage objects. `cost` follows OpenRouter's page "Usage Accounting", and the errors
under status 200 have the shapes that OpenRouter, OpenAI and Anthropic use.
"""

import asyncio
import json

import anthropic.types
import openai.types
import openai.types.responses

from tests.edge.kit.model_servers import STREAM_HEAD
from tests.edge.kit.two_hops import response

PRICES = {
    "input_price": 3,
    "output_price": 15,
    "cache_read_price": 0.3,
    "cache_write_price": 3.75,
    "long_cache_write_price": 6,
}
DOCUMENT = "file-report"
_DOCUMENT_TOKENS = 80_000
_STEP_TOKENS = 50
_LIMITS = {
    "completions": {"max_tokens", "max_completion_tokens"},
    "messages": {"max_tokens"},
    "responses": {"max_output_tokens"},
}


class Vendor:
    """`bill` has each request's USD. A reseller adds a margin, and reports the sum as `cost`.

    tokens_per_s: the range of its streams' speeds. Such a stream begins with hidden reasoning, and ends when
        its client hangs up. Without a range, answers come at once.
    bills_whole: it bills the whole answer after a hang-up.
    failing_share: the share of requests that get an error under status 200, and cost nothing.
    """

    def __init__(self, chance, *, is_reseller=False, tokens_per_s=None, bills_whole=False, failing_share=0):
        self.bill = []
        self._chance = chance
        self.hang_ups = 0
        self.failures = 0
        self._is_reseller = is_reseller
        self._tokens_per_s = tokens_per_s
        self._bills_whole = bills_whole
        self._failing_share = failing_share

    async def answer(self, request, wire):
        api = request.line.split()[1].decode().rpartition("/")[2]
        asked = json.loads(request.body)
        limits = [name for name in asked if name.startswith("max_")]
        if len(limits) != 1 or limits[0] not in _LIMITS[api]:
            await wire.send(response(400, body=b'{"error": {"message": "Unsupported parameter."}}'))
            return
        prompt = len(request.body) // 3 + _DOCUMENT_TOKENS * request.body.count(DOCUMENT.encode())
        if self._failing_share and self._chance.random() < self._failing_share:
            self.failures += 1
            await wire.send(_failure(api, asked))
            return
        output = self._chance.randint(1, asked[limits[0]])
        if asked.get("stream") and self._tokens_per_s:
            await self._stream_slowly(api, asked, prompt, output, wire)
            return
        usage = self._charge(api, prompt, output)
        if asked.get("stream"):
            body = "".join(_events(api, asked, usage))
            await wire.send(response(200, b"content-type: text/event-stream", body=body.encode()))
        else:
            body = json.dumps({"id": "1", "usage": usage})
            await wire.send(response(200, b"content-type: application/json", body=body.encode()))

    async def _stream_slowly(self, api, asked, prompt, output, wire):
        usage = self._charge(api, prompt, output)
        line = len(self.bill) - 1
        events = list(_events(api, asked, usage))
        at = next(at for at, event in enumerate(events) if '"Hi"' in event)
        start, text, ending = events[:at], events[at], events[at + 1 :]
        step_s = _STEP_TOKENS / self._chance.uniform(*self._tokens_per_s)
        reasoning = self._chance.randint(0, output)
        await wire.send(STREAM_HEAD + b"".join(map(_chunk, start)))
        for done in range(0, output, _STEP_TOKENS):
            await asyncio.sleep(step_s)
            if wire.reader.at_eof() or wire.reader.exception():
                self.hang_ups += 1
                if not self._bills_whole:
                    margin = 1.055 if self._is_reseller else 1
                    self.bill[line] -= (output - done) * PRICES["output_price"] * margin / 1e6
                return
            if done >= reasoning:
                await wire.send(_chunk(text.replace("Hi", " the" * min(_STEP_TOKENS, output - done))))
        await wire.send(b"".join(map(_chunk, ending)) + b"0\r\n\r\n")

    def _charge(self, api, prompt, output):
        read = self._chance.choice((0, prompt * 9 // 10))
        short = self._chance.randint(0, prompt - read)
        long = 0 if api == "completions" else self._chance.randint(0, prompt - read - short)
        fresh = prompt - read - short - long
        counts = (fresh, output, read, short, long)
        usd = sum(count * price for count, price in zip(counts, PRICES.values(), strict=True)) / 1e6
        usage = _usage(api, *counts).model_dump()
        if self._is_reseller:
            usd *= 1.055
            usage["cost"] = usd
        self.bill.append(usd)
        return usage


def _chunk(text):
    return b"%x\r\n%b\r\n" % (len(text), text.encode())


def _failure(api, asked):
    error = {"code": 502, "message": "Provider returned error"}
    if not asked.get("stream"):
        return response(200, b"content-type: application/json", body=json.dumps({"error": error}).encode())
    event = {
        "completions": {"id": "1", "error": error, "choices": [{"delta": {}, "finish_reason": "error"}]},
        "messages": {"type": "error", "error": {"type": "api_error", "message": "Internal server error"}},
        "responses": {"type": "response.failed", "response": {"error": {"code": "server_error"}}},
    }[api]
    return STREAM_HEAD + _chunk(f": PROCESSING\n\ndata: {json.dumps(event)}\n\n") + b"0\r\n\r\n"


def _usage(api, fresh, output, read, short, long):
    if api == "messages":
        return anthropic.types.Usage(
            input_tokens=fresh,
            output_tokens=output,
            cache_read_input_tokens=read,
            cache_creation_input_tokens=short + long,
            cache_creation={"ephemeral_5m_input_tokens": short, "ephemeral_1h_input_tokens": long},
        )
    prompt = fresh + read + short + long
    cached = {"cached_tokens": read, "cache_write_tokens": short + long}
    if api == "completions":
        return openai.types.CompletionUsage(
            prompt_tokens=prompt,
            completion_tokens=output,
            total_tokens=prompt + output,
            prompt_tokens_details=cached,
        )
    cached["cache_write_tokens_details"] = {"ttl_30m_tokens": short, "ttl_12h_tokens": long}
    return openai.types.responses.ResponseUsage(
        input_tokens=prompt,
        output_tokens=output,
        total_tokens=prompt + output,
        input_tokens_details=cached,
        output_tokens_details={"reasoning_tokens": output - 1},
    )


def _events(api, asked, usage):
    def event(kind, **fields):
        return f"event: {kind}\ndata: {json.dumps({'type': kind, **fields})}\n\n"

    if api == "messages":
        last = {name: usage.pop(name) for name in ("output_tokens", "cost") if name in usage}
        yield event("message_start", message={"usage": usage | {"output_tokens": 1}})
        yield event("content_block_delta", index=0, delta={"type": "text_delta", "text": "Hi"})
        yield event("message_delta", delta={"stop_reason": "end_turn"}, usage=last)
        yield event("message_stop")
    elif api == "responses":
        yield event("response.created", response={"usage": None})
        yield event("response.output_text.delta", delta="Hi")
        yield event("response.completed", response={"usage": usage})
    else:
        yield 'data: {"choices": [{"index": 0, "delta": {"content": "Hi"}}]}\n\n'
        if asked.get("stream_options", {}).get("include_usage"):
            yield f"data: {json.dumps({'choices': [], 'usage': usage})}\n\n"
        yield "data: [DONE]\n\n"
