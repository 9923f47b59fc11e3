import pytest
from redis import Redis


class Nodes(dict):
    """A client for each Redis server, by name."""

    def primaries(self):
        return [name for name, client in self.items() if client.role()[0] == "master"]

    def settled(self):
        """Return the name of the only primary, once both replicas follow it."""
        (primary,) = self.primaries()
        replicas = [client.role() for name, client in self.items() if name != primary]
        return (
            all(role[3] == "connected" for role in replicas) and len(self[primary].role()[2]) == 2 and primary
        )


@pytest.fixture
def nodes(lab):
    options = {"socket_timeout": 5, "decode_responses": True, "protocol": 2, "retry": None}
    clients = Nodes({name: Redis(*lab.address(name), **options) for name in ("n1", "n2", "n3")})
    yield clients
    for client in clients.values():
        client.close()
