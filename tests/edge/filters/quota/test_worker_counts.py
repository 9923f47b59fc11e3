"""Without a store, a quota holds across the workers of one gateway."""

import asyncio
import json

import httpx
import pytest

from edge.filters.quota.state import Usage
from edge.filters.quota.worker_counts import WorkerCounts
from edge.shared_memory import SharedMemory
from tests.edge.kit.gateway_process import gateway_process
from tests.edge.kit.in_process_gateway import write
from tests.edge.kit.redis_servers import USES_100, chat, quota_config
from tests.kit.backends import backend
from tests.kit.ports import free_port


@pytest.mark.slow
async def test_workers_share_a_quota_that_outlives_each_of_them(tmp_path) -> None:
    async with backend(USES_100) as models:
        await asyncio.to_thread(share_a_quota, tmp_path, models.port)


def share_a_quota(tmp_path, backend_port: int) -> None:
    port, admin = free_port(), free_port()
    config = json.loads(quota_config(backend_port, default={"requests": 5}))
    config["listeners"][0]["address"], config["admin"]["address"] = f"127.0.0.1:{port}", f"127.0.0.1:{admin}"
    file = write(tmp_path / "config", json.dumps({**config, "runtime": {"threads": 2}}))

    def ask() -> tuple[bool, str]:
        url, headers = f"http://127.0.0.1:{port}/v1/chat/completions", {"Authorization": "Bearer acme"}
        reply = httpx.post(url, headers=headers, json=chat(), timeout=60, verify=False)
        return reply.status_code != 429, reply.headers["x-ratelimit-remaining-requests"]

    with gateway_process(file, admin) as gateway:
        assert gateway.in_each_worker(ask) == [(True, "4"), (True, "3")]
        gateway.replace(gateway.workers()[0])
        assert gateway.in_each_worker(ask) == [(True, "2"), (True, "1")]
        assert gateway.in_each_worker(ask) == [(True, "0"), (False, "0")]


def test_tokens_are_shared_within_a_window_only() -> None:
    memory = SharedMemory(2)
    first, second = WorkerCounts(memory, "quota"), WorkerCounts(memory, "quota")

    def seen(window: int) -> tuple[int, int]:
        memory.worker, usage = 1, Usage("acme", window)
        assert second.read(usage)
        return usage.other_requests, usage.other_tokens

    memory.worker = 0
    first.add(Usage("acme", 7), 1, 300, 300)
    first.add(Usage("acme", 7), 0, -200, -300)
    assert (seen(7), seen(8)) == ((1, 100), (0, 0))
    memory.worker = 0
    first.add(Usage("acme", 8), 1, 5, 0)
    assert (seen(8), seen(7)) == ((1, 5), (0, 0))


def test_a_tenant_beyond_a_full_table_is_charged_to_no_other(monkeypatch) -> None:
    monkeypatch.setattr("edge.filters.quota.worker_counts.MAX_TENANTS", 0)  # the spare rows hold 32
    counts = WorkerCounts(SharedMemory(2), "quota")
    tenants = [Usage(str(number), 7) for number in range(33)]
    for usage in tenants:
        counts.add(usage, 1, 5, 0)
    assert [counts.read(usage) for usage in tenants] == [True] * 32 + [False]
    assert {(usage.other_requests, usage.other_tokens) for usage in tenants[:32]} == {(1, 5)}
