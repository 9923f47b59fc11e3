"""CPU per priced stream of a gateway that shares its keys and spend, beside one without a store.

Both gateways are real processes with a key and a budget. They get the same load at the same time, and the
result is the median of the rounds' ratios. It includes their background work, but not the store's own CPU.
"""

import asyncio
import json
import os
import tempfile
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from statistics import median

import aiohttp
import psutil

from edge.keys.key_store import create_key
from edge.version import BUILD
from tests.edge.kit.gateway_process import gateway_process
from tests.edge.kit.in_process_gateway import write
from tests.edge.kit.redis_servers import chat, redis_server
from tests.kit.backends import backend
from tests.kit.ports import free_port

ROUNDS = 5
CLIENTS = 8  # few, because a saturated gateway batches its transactions, which hides their cost
STREAMS_PER_CLIENT = 3
TOKENS = int(os.environ.get("EDGE_BENCH_TOKENS", "300"))  # as many as in the gateway's main benchmark
TOKEN_GAP_S = 0.01
TOKEN = b'{"choices":[{"delta":{"content":"hi"}}]}'
USAGE = b'{"choices":[],"usage":{"prompt_tokens":4,"completion_tokens":%d}}' % TOKENS


@dataclass
class Gateway:
    process: psutil.Process
    url: str
    headers: dict[str, str]


async def stream(_, wire) -> None:
    await wire.send(
        b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n"
    )
    for data in [TOKEN] * TOKENS + [USAGE, b"[DONE]"]:
        event = b"data: %b\n\n" % data
        await wire.send(b"%x\r\n%b\r\n" % (len(event), event))
        await asyncio.sleep(TOKEN_GAP_S)
    await wire.send(b"0\r\n\r\n")


def start(stack: ExitStack, folder: Path, api_port: int, store_url: str | None) -> Gateway:
    folder.mkdir()
    key = create_key(folder / "keys.json", "acme")
    port = free_port()
    admin_port = free_port()
    server = {"url": f"http://127.0.0.1:{api_port}", "spending": {"input_price": 1, "output_price": 1}}
    config = {
        "listen": f"127.0.0.1:{port}",
        "admin": {"address": f"127.0.0.1:{admin_port}"},
        "keys_file": "keys.json",
        "usd_per_day": 1000,
        "models": [{"name": "shared-model", "servers": [server]}],
    }
    if store_url:
        (folder / "secret").write_text("s" * 32)
        config["store"] = {"url": store_url, "keys_secret_file": "secret"}
        config["on_store_failure"] = "reject"  # so that no stream is measured without the store
    running = stack.enter_context(gateway_process(write(folder, json.dumps(config)), admin_port))
    url = f"http://127.0.0.1:{port}/v1/chat/completions"
    return Gateway(psutil.Process(running.process.pid), url, {"Authorization": f"Bearer {key}"})


async def cpu_ms_per_stream(client: aiohttp.ClientSession, gateway: Gateway, streams: int) -> float:
    async def ask(place: int) -> None:
        await asyncio.sleep(TOKENS * TOKEN_GAP_S * place / CLIENTS)  # a burst would share its transactions
        for _ in range(streams):
            reply = await client.post(gateway.url, json=chat(stream=True), headers=gateway.headers)
            body = await reply.read()
            assert body.count(TOKEN) == TOKENS, body

    before_s = sum(gateway.process.cpu_times()[:2])
    await asyncio.gather(*map(ask, range(CLIENTS)))
    used_s = sum(gateway.process.cpu_times()[:2]) - before_s
    return 1000 * used_s / (CLIENTS * streams)


async def compare(root: Path, stack: ExitStack) -> None:
    store = stack.enter_context(redis_server(root))
    async with backend(stream) as api, aiohttp.ClientSession() as client:
        alone = start(stack, root / "alone", api.port, None)
        sharing = start(stack, root / "sharing", api.port, store.url)
        for gateway in (alone, sharing):
            await cpu_ms_per_stream(client, gateway, 1)
        print(f"{BUILD} build, {CLIENTS} clients, {TOKENS} tokens a stream, {TOKEN_GAP_S * 1000:g} ms apart")
        ratios = []
        for _ in range(ROUNDS):
            alone_ms, sharing_ms = await asyncio.gather(
                cpu_ms_per_stream(client, alone, STREAMS_PER_CLIENT),
                cpu_ms_per_stream(client, sharing, STREAMS_PER_CLIENT),
            )
            ratios.append(sharing_ms / alone_ms)
            print(f"alone {alone_ms:5.2f} ms   sharing {sharing_ms:5.2f} ms", flush=True)
        print(f"sharing adds {median(ratios) - 1:+.0%} to the gateway's CPU (goal: at most +10%)")


def main() -> None:
    with tempfile.TemporaryDirectory() as root, ExitStack() as stack:
        asyncio.run(compare(Path(root), stack))
