"""A conversation that began at a released gateway continues after an upgrade, for its owner only."""

import asyncio
import json

import httpx
import pytest

from tests.compat.test_shared_store import Gateway
from tests.edge.kit.two_hops import response
from tests.kit import release
from tests.kit.backends import backend

pytestmark = pytest.mark.slow


def store(name):
    async def answer(request, wire):
        previous = json.loads(request.body or b"{}").get("previous_response_id")
        body = json.dumps({"id": "resp_own", "server": name, "continued": previous}).encode()
        await wire.send(response(200, b"content-type: application/json", body=body))

    return answer


def respond(gateway, key, **fields):
    url = f"http://127.0.0.1:{gateway.port}/v1/responses"
    headers = {"Authorization": f"Bearer {key}"}
    return httpx.post(url, headers=headers, json={"model": "m", **fields}, timeout=60, trust_env=False)


@pytest.mark.parametrize("count", [1, pytest.param(2, marks=pytest.mark.long)], ids="{} servers".format)
async def test_a_response_id_of_a_release_reaches_its_server(count, tmp_path):
    released = release.source("0.11.0")

    def upgrade(urls):
        settings = {"keys_file": "keys.json", "models": [{"name": "m", "servers": urls}]}
        with Gateway(tmp_path / "gateway", settings) as gateway:
            alice, bob = (gateway.key(released, "create", name) for name in ("alice", "bob"))
            gateway.restart(released)
            first = respond(gateway, alice).json()
            assert first["id"].startswith("resp_g1_")

            gateway.restart(release.ROOT)
            for _ in range(3):
                second = respond(gateway, alice, previous_response_id=first["id"]).json()
                assert (second["server"], second["continued"]) == (first["server"], "resp_own")
            assert respond(gateway, bob, previous_response_id=first["id"]).status_code == 404

    async with backend(store("a")) as a, backend(store("b")) as b:
        await asyncio.to_thread(upgrade, [f"http://127.0.0.1:{server.port}" for server in (a, b)][:count])
