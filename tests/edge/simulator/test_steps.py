"""Shared, chunked prefill."""

import asyncio

import httpx
import pytest

from edge.simulator.batching import BatchModel
from edge.simulator.steps import StepRunner
from tests.edge.kit.short_form_gateway import in_virtual_time
from tests.kit import simulators
from tests.kit.eventually import soon


async def request(runner, number, prompt_tokens, output_tokens=1):
    """Return the times of the first and the last token."""
    loop = asyncio.get_running_loop()
    began = loop.time()
    await runner.prefill(number, prompt_tokens)
    first = loop.time() - began
    await runner.decode(output_tokens - 1)
    runner.leave(number)
    return first, loop.time() - began


@pytest.mark.parametrize(
    ("requests", "expected"),
    [
        pytest.param([(10, 3)], [(11, 15)], id="alone, a step for each token"),
        pytest.param([(250, 1)], [(253, 253)], id="a long prompt takes several steps"),
        pytest.param([(250, 1), (10, 1)], [(263, 263), (263, 263)], id="a short prompt waits behind it"),
        pytest.param([(10, 2), (99, 1)], [(11, 112), (112, 112)], id="a prefill delays a running request"),
        pytest.param([(0, 1)], [(2, 2)], id="a cached prompt still takes a step"),
    ],
)
@in_virtual_time
async def test_the_times_of_tokens(requests, expected):
    runner = StepRunner(BatchModel(100), lambda tokens: 1 + tokens)
    times = await asyncio.gather(*(request(runner, number, *each) for number, each in enumerate(requests)))
    assert times == [pytest.approx(each) for each in expected]


async def test_a_client_that_leaves_frees_the_batch_for_the_next():
    settings = {"batch_tokens": 2, "itl_ms": 1, "stream_headers": "early", "models": ("m",)}
    async with (
        simulators.running(**settings) as sim,
        httpx.AsyncClient(base_url=f"http://127.0.0.1:{sim.port}", timeout=20) as client,
    ):
        endless = {"model": "m", "prompt": "word " * 100_000, "stream": True}
        async with client.stream("POST", "/v1/completions", json=endless):
            await soon(lambda: sim.simulator.load.queries, "the long prompt is in the batch")
        answer = await client.post("/v1/completions", json={"model": "m", "prompt": "one two three"})
    assert answer.json()["choices"][0]["text"] == "one two three"
