"""A real client library inside a test meets a partition from `host`, in a lab that runs without root."""

import os

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.forge.kit.forked_forge import ForkedForge, UserForge
from tests.forge.kit.runtime_labs import write_lab
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow


@pytest.mark.needs("redis-server")
@pytest.mark.parametrize("bind", ["0.0.0.0", pytest.param("127.0.0.1", marks=pytest.mark.long)])
def test_redis_py_times_out_under_a_partition_without_root(tmp_path, bind):
    port = free_port()
    command = ["redis-server", "--port", str(port), "--bind", bind, "--save", ""]
    folder = tmp_path / "lab"
    folder.mkdir()
    write_lab(folder, services=[{"name": "db", "command": command}])
    env = {"FORGE_RUNTIME": "embedded", "XDG_STATE_HOME": str(tmp_path / "xdg")}
    forge = (UserForge if os.geteuid() == 0 else ForkedForge)(folder, env, 120)
    try:
        forge("up")
        forge("service", "port", "db", str(port))  # waits until it listens
        with redis.Redis("127.0.0.1", port, socket_timeout=2, retry=Retry(NoBackoff(), 0)) as client:
            client.set("key", "before")
            forge("fault", "partition", "db", "--peer", "host")
            with pytest.raises(redis.TimeoutError):
                client.get("key")
            forge("fault", "restore", "--all")
            assert client.get("key") == b"before"
    finally:
        forge("down")
