from base64 import b64decode, b64encode

import httpx
import pytest

from forge.api import Read


class Member:
    """An async client of one member's JSON API."""

    def __init__(self, address):
        self.http = httpx.AsyncClient(base_url=f"http://{address}/v3", trust_env=False, timeout=2)

    async def post(self, path, **body):
        response = await self.http.post(path, json=body)
        return response.raise_for_status().json()

    async def is_leader(self):
        status = await self.post("/maintenance/status")
        return status.get("leader") == status["header"]["member_id"]

    async def call(self, operation, *, serializable=False):
        key = b64encode(operation.key.encode()).decode()
        if isinstance(operation, Read):
            found = await self.post("/kv/range", key=key, serializable=serializable)
            return b64decode(found["kvs"][0]["value"]) if "kvs" in found else None
        await self.post("/kv/put", key=key, value=b64encode(operation.value.encode()).decode())
        return True


class Members(dict):
    """A client for each member, by name."""

    async def leader(self, besides=None):
        """Return the name of the only member that takes itself for the leader."""
        (leader,) = [name for name, member in self.items() if name != besides and await member.is_leader()]
        return leader


@pytest.fixture
def members(lab):
    clients = Members({name: Member(lab.address(name)) for name in ("n1", "n2", "n3")})
    lab.wait_until(clients.leader, within="60s")
    yield clients
    for member in clients.values():
        lab.run_async(member.http.aclose())
