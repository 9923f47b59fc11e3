"""Write a completion as JSON or an event stream, applying the `reset` and `malformed` faults."""

import asyncio
from dataclasses import dataclass

from aiohttp import web

from edge.simulator import openai_api
from edge.simulator.faults import Fault, FaultInjector
from edge.simulator.latency import LatencyModel
from edge.simulator.openai_api import GenerationRequest, ResponseMetadata
from edge.simulator.request_log import RequestRecord
from praxis_frozen import Frozen


class Completion(Frozen):
    """Generated tokens, the finish reason and the number of cached prompt tokens."""

    metadata: ResponseMetadata
    tokens: list[str]
    finish: str
    cached: int


class ConnectionAborted(Exception):
    """A fault broke the connection on purpose; nothing more can be written."""


@dataclass(slots=True)
class CompletionWriter:
    latency: LatencyModel
    faults: FaultInjector
    request: web.Request
    record: RequestRecord
    headers: dict[str, str]
    _stream: web.StreamResponse | None = None

    async def write_json(self, completion: Completion) -> web.StreamResponse:
        """Wait for all tokens, then respond with one JSON body.

        Under the `reset` fault, this sends half of the body and raises ConnectionAborted.
        """
        await self.latency.next_tokens(self.record, 1, len(completion.tokens) - 1)
        self.record.tokens_out = len(completion.tokens)
        body = openai_api.complete(
            completion.metadata, "".join(completion.tokens), completion.finish, self._usage(completion)
        )
        headers = {**self.headers, "Content-Type": "application/json"}
        if self._trigger("reset") is None:
            return web.Response(body=body, headers=headers)
        broken = web.StreamResponse(headers=headers)
        broken.content_length = len(body)
        await broken.prepare(self.request)
        await broken.write(body[: len(body) // 2])
        raise self._reset()

    async def open_stream(self) -> web.StreamResponse:
        """Send the headers of an event stream, once."""
        if self._stream is None:
            self._stream = web.StreamResponse(headers=self.headers)
            self._stream.headers.update({"Content-Type": "text/event-stream", "Cache-Control": "no-cache"})
            self._stream.enable_chunked_encoding()
            await self._stream.prepare(self.request)
        return self._stream

    async def stream(self, params: GenerationRequest, completion: Completion) -> web.StreamResponse:
        """Send the completion as server-sent events, one per token, then the finish reason and [DONE].

        Raises ConnectionAborted if an injected fault breaks the connection, or ConnectionError if the client
        left.
        """
        reset, malformed = self._trigger("reset"), self._trigger("malformed")
        response = await self.open_stream()
        wants_usage = params.wants_usage
        for index, token in enumerate(completion.tokens):
            if reset is not None and index == reset.after:
                raise self._reset()
            if malformed is not None and index == malformed.after:
                await self._malform(response, malformed)
            if index:
                await self.latency.next_tokens(self.record, index)
            first = index == 0
            await response.write(
                openai_api.chunk(completion.metadata, token, first=first, wants_usage=wants_usage)
            )
            self.record.tokens_out = index + 1
        # An answer may be too short to reach the chunk at which a fault was to strike.
        if reset is not None:
            raise self._reset()
        if malformed is not None and malformed.after >= len(completion.tokens):
            await self._malform(response, malformed)
        await response.write(
            openai_api.chunk(completion.metadata, None, completion.finish, wants_usage=wants_usage)
        )
        if wants_usage:
            await response.write(openai_api.usage_chunk(completion.metadata, self._usage(completion)))
        await response.write(openai_api.DONE)
        await response.write_eof()
        return response

    def _trigger(self, kind: str) -> Fault | None:
        fault = self.faults.trigger(
            "reset" if kind == "reset" else "malformed", self.record.request_id, self.latency.now()
        )
        if fault is not None:
            self.record.mark_fault(kind, kind)
        return fault

    async def _malform(self, response: web.StreamResponse, fault: Fault) -> None:
        """Write a malformed chunk. The stream continues after bad JSON but not after bad framing."""
        if fault.form == "json":
            await response.write(b'data: {"id": "broken", "choices": [{"delta": {"con\n\n')
            return
        transport = self.request.transport
        if transport is not None:
            transport.write(b"zz\r\nnot a chunk size\r\n")
            await asyncio.sleep(0)
            transport.close()
        raise ConnectionAborted

    def _reset(self) -> ConnectionAborted:
        if self.request.transport is not None:
            self.request.transport.abort()
        return ConnectionAborted()

    def _usage(self, completion: Completion) -> dict[str, object]:
        return openai_api.usage(self.record.tokens_in, len(completion.tokens), completion.cached)
