"""The workers of one gateway judge a silent server together."""

import asyncio
import json
import os
from contextlib import AsyncExitStack

import pytest

from edge.clusters.freeze_monitor import FreezeMonitor, activity_tables
from edge.shared_memory import SharedMemory
from edge.wire.engine import Engine
from edge.wire.upstream import UpstreamRequest
from tests.edge.kit.in_process_gateway import built, write
from tests.edge.kit.model_servers import ModelServer
from tests.edge.kit.short_form_gateway import in_virtual_time


def as_inherited(memory, worker):
    inherited = SharedMemory(memory.workers)
    os.close(inherited.fd)
    inherited.fd, inherited.salt, inherited.regions = memory.fd, memory.salt, memory.regions
    inherited.worker = worker
    return inherited


@pytest.mark.parametrize(
    ("has_output", "states"),
    [(False, [True, True]), (True, [False, False])],
    ids=["silent", "one has output"],
)
@in_virtual_time
async def test_a_request_or_output_at_one_worker_counts_for_all(tmp_path, has_output, states):
    memory = SharedMemory(2)
    activity_tables(memory)
    is_down = [False, False]
    async with AsyncExitStack() as stack, ModelServer("own") as own, asyncio.TaskGroup() as group:
        stack.callback(os.close, memory.fd)
        await own.fall_ill("frozen")
        model = {"name": "m", "servers": [{"url": own.url, "freeze_check": True}]}
        clusters = built(write(tmp_path, json.dumps({"models": [model]}))).clusters
        ((name, live),) = clusters.items()
        activities, tasks = [], []
        for number in range(2):
            worker = as_inherited(memory, number)
            connector = (await stack.enter_async_context(Engine())).connector
            monitor = FreezeMonitor(
                connector, lambda _, down, at=number: is_down.__setitem__(at, down), worker
            )
            monitor.follow(clusters)
            activities.append(connector.activity(name, live.cluster.endpoints[0]))
            tasks.append(group.create_task(monitor.run()))
        activities[0].requests[UpstreamRequest()] = None
        for _ in range(4):
            activities[1].reads += has_output
            await asyncio.sleep(10)
        for task in tasks:
            task.cancel()
    assert is_down == states
