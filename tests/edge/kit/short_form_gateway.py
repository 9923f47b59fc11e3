"""A short-form gateway with model servers and a paid API, for tests of one incident in virtual time."""

# ruff: noqa: TID251 - a request ends with its gateway
import asyncio
import functools
import json
from contextlib import AsyncExitStack

import pytest

from edge.keys.key_store import create_key
from tests.edge.kit import raw_http
from tests.edge.kit.in_process_gateway import edge, write
from tests.edge.kit.model_servers import HABITS, ModelServer, now
from tests.kit.virtual_time import VirtualTimeLoop

EACH_PACE = pytest.mark.parametrize(
    "pause_s", [pytest.param(0, id="busy"), pytest.param(60, id="one a minute", marks=pytest.mark.long)]
)


def in_virtual_time(test):
    """Run an async test on a loop whose clock skips ahead."""

    @functools.wraps(test)
    def run(*arguments, **named):
        with asyncio.Runner(loop_factory=VirtualTimeLoop) as runner:
            runner.run(test(*arguments, **named))

    return run


def prompts(server):
    """The clients' prompts that reached *server*, without the gateway's probes."""
    asked = [
        each for each in server.backend.received if each.fields.get(b"user-agent") != b"praxis-edge-probe"
    ]
    return [json.loads(each.body)["messages"][0]["content"] for each in asked]


class Office(AsyncExitStack):
    """Add servers, then start. The model is `llama`, and `key` is alice's. pause_s: before each `ask`."""

    def __init__(self, folder, pause_s=0):
        super().__init__()
        self.pause_s = pause_s
        self.folder = folder
        folder.mkdir(exist_ok=True)
        self.key = create_key(folder / "keys.json", "alice")
        self.model = {"name": "llama", "servers": []}

    async def server(self, kind="vLLM", slots=64, name="own"):
        return await self.enter_async_context(ModelServer(name, HABITS[kind], slots))

    async def add(self, kind="vLLM", slots=64, **settings):
        server = await self.server(kind, slots)
        self.model["servers"].append({"url": server.url, **settings})
        return server

    async def add_fallback(self, **settings):
        server = await self.server(name="paid")
        self.model["fallback"] = {"url": server.url, **settings}
        return server

    async def start(self, *, has_keys=True, **settings):
        self.config = {"listen": "127.0.0.1:0", "models": [self.model], **settings}
        if has_keys:
            self.config["keys_file"] = "keys.json"
        self.edge = await self.enter_async_context(edge(self.folder, json.dumps(self.config), now=now))
        self.port = self.edge.port()

    async def reload(self):
        write(self.folder, json.dumps(self.config))
        assert await self.edge.reloader.reload()

    async def ask(self, prompt="hi", *headers, key=None, path=b"/v1/chat/completions", **fields):
        if self.pause_s:
            await asyncio.sleep(self.pause_s)
        body = {"model": "llama", "messages": [{"role": "user", "content": prompt}], **fields}
        return await self.send(raw_http.post(json.dumps(body).encode(), path, self._auth(key), *headers))

    async def get(self, path, key=None):
        return await self.send(raw_http.get(path, self._auth(key)))

    async def send(self, request):
        async with raw_http.client(self.port) as client:
            await client.send(request)
            return await client.patient_reply()

    def later(self, *arguments, **fields):
        return asyncio.create_task(self.ask(*arguments, **fields))

    def _auth(self, key):
        return b"Authorization: Bearer " + (key or self.key).encode()
