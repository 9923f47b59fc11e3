"""The workloads and servers of `tests.edge.routing.balancing.prefill_scenes`, over HTTP and in real time."""

import asyncio
import random
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from statistics import mean

import aiohttp
import msgspec
from aiohttp import web

from tests.edge.routing.balancing.prefill_scenes import TRAFFIC, WARM_S, Ask, Scene, Server, prompt_blocks

MODEL = "m"
_START_TIMEOUT_S = 180
_TIMER_RESOLUTION_S = 0.001


@dataclass(frozen=True)
class Outcome:
    """One router's run: the mean time to first token, the share of cached tokens, and the failed requests.

    late_s: the mean delay with which the driver began a conversation. It shows a machine that is too busy.
    """

    mean_s: float
    cached: float
    failed: int
    late_s: float


class _Steps:
    """Runs a server's steps by the clock, so that a busy machine does not slow the server.

    It sleeps through the steps in which no client gets anything, which saves most of the driver's CPU.
    """

    def __init__(self, scene: Scene) -> None:
        self.at = time.monotonic()
        self.model = Server(self, scene.cache_tokens, slowness=1.0, caches_from_s=0.0)
        self._step_s = 0.0
        self._end_step = None
        self._alarm = None

    @property
    def decoding(self) -> int:
        return sum(len(numbers) for numbers in self.model.ending.values())

    def after(self, seconds, action, *arguments) -> None:
        """Note the step that the model has begun."""
        self.at += seconds
        self._step_s = seconds
        self._end_step = partial(action, *arguments)

    def serve(self, ask: Ask) -> None:
        self._catch_up()
        if not self.model.asks:
            self.at = time.monotonic()
        self.model.serve(ask)
        self._catch_up()

    def _catch_up(self) -> None:
        if self._alarm is not None:
            self._alarm.cancel()
        while self.model.asks and self.at <= time.monotonic() + _TIMER_RESOLUTION_S:
            self._end_step()
        if not self.model.asks:
            return
        wake_at = self.at
        if self.decoding == len(self.model.asks):
            wake_at += (min(self.model.ending) - self.model.steps - 1) * self._step_s
        self._alarm = asyncio.get_running_loop().call_later(wake_at - time.monotonic(), self._catch_up)


def _event(**fields) -> bytes:
    chunk = {"id": "c", "object": "chat.completion.chunk", "model": MODEL, **fields}
    return b"data: " + msgspec.json.encode(chunk) + b"\n\n"


class HttpServer:
    """A model server that reports no cached tokens, like vLLM by default. It counts them for the benchmark."""

    def __init__(self, scene: Scene) -> None:
        self.port = 0
        self.tokens = 0
        self.cached = 0
        self._steps = _Steps(scene)

    @asynccontextmanager
    async def listening(self) -> AsyncIterator[HttpServer]:
        app = web.Application(client_max_size=1 << 24)
        app.router.add_post("/v1/chat/completions", self._chat)
        app.router.add_get("/metrics", self._metrics)
        app.router.add_get("/health", self._models)
        app.router.add_get("/v1/models", self._models)
        runner = web.AppRunner(app, access_log=None, shutdown_timeout=1)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        self.port = runner.addresses[0][1]
        try:
            yield self
        finally:
            await runner.cleanup()

    async def _chat(self, request: web.Request) -> web.StreamResponse:
        body = msgspec.json.decode(await request.read())
        first_token = asyncio.Event()
        last_token = asyncio.Event()
        ask = Ask([], body["max_tokens"], time.monotonic(), lambda: None)
        ask.on_first = first_token.set
        ask.on_last = last_token.set
        ask.blocks, ask.tokens = prompt_blocks(body["messages"])
        self._steps.serve(ask)
        self.tokens += ask.tokens
        self.cached += ask.cached

        response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        with suppress(ConnectionError):
            await response.prepare(request)
            await first_token.wait()
            await response.write(_event(choices=[{"index": 0, "delta": {"content": "a"}}]))
            await last_token.wait()
            usage = {"prompt_tokens": ask.tokens, "completion_tokens": ask.output}
            await response.write(_event(choices=[], usage=usage) + b"data: [DONE]\n\n")
        return response

    async def _metrics(self, _request: web.Request) -> web.Response:
        running = self._steps.decoding
        waiting = len(self._steps.model.asks) - running
        text = f"vllm:num_requests_running {running}\nvllm:num_requests_waiting {waiting}\n"
        return web.Response(text=text)

    async def _models(self, _request: web.Request) -> web.Response:
        model = {"id": MODEL, "object": "model", "owned_by": "vllm"}
        return web.json_response({"object": "list", "data": [model]})


async def _first_token_s(http: aiohttp.ClientSession, port: int, messages: list, output: int) -> float | None:
    """Stream one completion. Return the wait for its first token, or None if it failed."""
    fields = {"model": MODEL, "messages": messages, "max_tokens": output, "stream": True}
    body = msgspec.json.encode({**fields, "stream_options": {"include_usage": True}})
    url = f"http://127.0.0.1:{port}/v1/chat/completions"
    began = time.monotonic()
    waited_s = None
    is_complete = False
    with suppress(aiohttp.ClientError, TimeoutError):
        async with http.post(url, data=body, headers={"Content-Type": "application/json"}) as response:
            async for line in response.content:
                if waited_s is None and b'"content"' in line:
                    waited_s = time.monotonic() - began
                is_complete = is_complete or b"[DONE]" in line
    return waited_s if is_complete else None


async def wait_until_serving(http: aiohttp.ClientSession, port: int, name: str) -> None:
    deadline = time.monotonic() + _START_TIMEOUT_S
    while await _first_token_s(http, port, [{"role": "user", "content": "ready"}], 1) is None:
        if time.monotonic() > deadline:
            raise RuntimeError(f"{name} does not answer on port {port}")
        await asyncio.sleep(0.5)


async def play(
    http: aiohttp.ClientSession, scene: Scene, seed: int, ports: list[int], servers: list[HttpServer]
) -> Outcome:
    """Send the scene's requests, each to a random one of a router's replicas at *ports*."""
    sessions = list(TRAFFIC[scene.traffic[0]](scene, random.Random(seed)))
    waits: list[float | None] = []
    delays: list[float] = []
    began = time.monotonic()

    async def converse(start_s: float, turns: list) -> None:
        await asyncio.sleep(began + start_s - time.monotonic())
        delays.append(time.monotonic() - began - start_s)
        chance = random.Random(start_s)
        history = []
        for messages, output, pause_s in turns:
            sent_s = time.monotonic() - began
            if sent_s > scene.seconds:
                return
            history += messages
            waited_s = await _first_token_s(http, chance.choice(ports), history, output)
            if sent_s > WARM_S:
                waits.append(waited_s)
            await asyncio.sleep(pause_s)

    async with asyncio.TaskGroup() as tasks:
        for start_s, turns in sessions:
            tasks.create_task(converse(start_s, turns))
        await asyncio.sleep(WARM_S)
        for server in servers:
            server.tokens = 0
            server.cached = 0
    served = [each for each in waits if each is not None]
    cached = sum(server.cached for server in servers) / sum(server.tokens for server in servers)
    return Outcome(mean(served), cached, len(waits) - len(served), mean(delays))
