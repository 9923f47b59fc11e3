"""Over any mix of APIs, hang-ups, refusals and kills, a tenant is charged what the backend reported."""

import asyncio
import json
import random
from contextlib import ExitStack

import httpx
import pytest

from tests.edge.kit.gateway_process import gateway_process, until
from tests.edge.kit.in_process_gateway import write
from tests.edge.kit.model_apis import PATHS, Call
from tests.edge.kit.redis_servers import PATIENT, json_reply, quota_config, redis_server
from tests.kit.backends import backend
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow

LIMIT = 10**8
SSE = b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n"
FATES = ("whole", "stream", "no usage", "hang up", "refused", "counted", "retrieved")


class Scenario:
    """A client, the script of its backend, and what the two expect to be charged."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.reply: list[bytes] = []
        self.requests = self.tokens = self.estimated = 0

    async def answer(self, _, wire) -> None:
        for piece in self.reply:
            await wire.send(piece)

    def script_stream(self, data: bytes, end: bytes) -> None:
        cuts = sorted({0, len(data), *self.random.choices(range(len(data)), k=5)})
        pieces = [data[a:b] for a, b in zip(cuts, cuts[1:], strict=False)]  # noqa: RUF007
        self.reply = [SSE, *(b"%x\r\n%b\r\n" % (len(piece), piece) for piece in pieces), end]

    def play(self, client: httpx.Client, api: str, fate: str, kill=None) -> None:
        number = self.random.randint
        call = Call(api, number(100, 9000), number(0, 100), number(50, 9000), number(1, 50))
        asked, path = number(1, 99), PATHS[api]
        streams = fate in ("stream", "hang up", "killed")
        request = call.request("word" * asked, stream=streams, max_tokens=32_000)
        reported = estimated = 0
        if fate in ("hang up", "killed"):
            self.script_stream(call.events()[0] + b": end\n", b"")
            with client.stream("POST", path, json=request) as reply:
                lines = reply.iter_lines()
                assert ": end" in lines
                if fate == "killed":
                    kill()
                    return
            reported, estimated = (call.prompt, call.words) if api == "messages" else (0, asked + call.words)
        elif fate == "retrieved":
            self.reply = [json_reply(call.body())]
            assert client.request("GET", f"{path}/stored", json=request).is_success
            return
        elif fate == "counted":
            self.reply = [json_reply({"input_tokens": 9000})]
            path = "/v1/messages/count_tokens" if api == "messages" else "/v1/responses/input_tokens"
            assert client.post(path, json=request).is_success
            return
        elif fate == "refused":
            self.reply = [json_reply(call.body(), self.random.choice([400, 429, 503]))]
            assert client.post(self.random.choice([path, f"/unrouted{path}"]), json=request).is_error
            return
        else:
            self.reply = [json_reply(call.body(reports=fate == "whole"))]
            if streams:
                self.script_stream(b"".join(call.events()), b"0\r\n\r\n")
            assert client.post(path, json=request).is_success
            if fate == "no usage":
                estimated = asked + (0 if api == "embeddings" else call.words)
            else:
                reported = sum(call.tokens)
        self.requests += 1
        self.tokens += reported + estimated
        self.estimated += estimated


def run(tmp_path, scenario: Scenario, backend_port: int, server) -> None:
    port, admin, store = free_port(), free_port(), server and {"url": server.url, **PATIENT}
    options = {"default": {"requests": LIMIT, "tokens": LIMIT}, "prices": {"*": {"input": 1, "output": 1}}}
    config = json.loads(quota_config(backend_port, store, **options))
    config["listeners"][0]["address"], config["admin"]["address"] = f"127.0.0.1:{port}", f"127.0.0.1:{admin}"
    filters = config["filter_chains"][0]["filters"]
    filters[-2]["routes"][0]["path_prefix"] = "/v1"
    filters.insert(0, {"filter": "access_log"})
    file = write(tmp_path / "config", json.dumps({**config, "runtime": {"threads": 2}}))
    headers = {"Authorization": "Bearer acme", "Connection": "close"}
    steps = [(api, fate) for api in PATHS for fate in FATES]
    steps = [step for step in steps if step[0] != "embeddings" or step[1] not in ("stream", "hang up")]
    scenario.random.shuffle(steps)
    killed = []

    with (
        gateway_process(file, admin) as gateway,
        httpx.Client(base_url=f"http://127.0.0.1:{port}", headers=headers, timeout=60) as client,
    ):

        def charged() -> list[int]:
            if server:
                (key,) = server.call("KEYS", "praxis:quota:*")
                return [int(value) for value in server.call("HMGET", key, "r:acme", "t:acme")]
            found = client.get("/models").headers
            return [LIMIT - int(found[f"x-ratelimit-remaining-{unit}"]) for unit in ("requests", "tokens")]

        def ledger(*columns: str) -> int:
            return sum(row[name] for row in gateway.admin.get("/usage").json()["usage"] for name in columns)

        def check() -> None:
            expected = [scenario.requests + len(killed), scenario.tokens]
            until(lambda: charged() == expected, f"the quota has {expected}", 30)
            assert (ledger("requests"), ledger("estimated_tokens")) == (scenario.requests, scenario.estimated)
            assert ledger("input_tokens", "output_tokens") == scenario.tokens
            assert gateway.metric("praxis_quota_tokens_total") == scenario.tokens
            assert gateway.metric("praxis_tokens_total") == scenario.tokens - scenario.estimated

        def kill() -> None:
            until(lambda: charged()[1] > scenario.tokens + 32_000, "the reservation is shared")
            workers = gateway.workers()
            for worker in workers:
                worker.kill()
            until(
                lambda: len(set(gateway.admin.get("/details").json()["workers"]) - pids(workers)) == 2, "new"
            )
            killed.append(workers)

        middle = scenario.random.randint(10, 20)
        for step in steps[:middle]:
            scenario.play(client, *step)
        check()
        spend = gateway.admin.get("/status").json()["spend"]
        assert sum(report["micro_usd"].get("acme", 0) for report in spend) == scenario.tokens
        scenario.play(client, scenario.random.choice(["chat", "responses", "messages"]), "killed", kill)
        for step in steps[middle:]:
            scenario.play(client, *step)
        check()
        rows = gateway.admin.get("/usage").json()["usage"]
        assert [(row["tenant"], row["model"]) for row in rows] == [("acme", api) for api in sorted(PATHS)]
        assert "acme" not in gateway.admin.get("/metrics").text + gateway.output.read_text()


def pids(workers) -> set[int]:
    return {worker.pid for worker in workers}


@pytest.mark.parametrize(("seed", "shared_by"), [(1, "memory"), (2, "redis")])
async def test_the_charge_is_what_backends_reported(tmp_path, seed, shared_by) -> None:
    scenario = Scenario(seed)
    with ExitStack() as stack:
        server = stack.enter_context(redis_server(tmp_path)) if shared_by == "redis" else None
        async with backend(scenario.answer) as models:
            await asyncio.to_thread(run, tmp_path, scenario, models.port, server)
