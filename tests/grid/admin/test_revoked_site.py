"""After the guide's steps, a revoked site's folder buys nothing, and other keys still work."""

import asyncio
import json
import shlex
from pathlib import Path

import pytest
from redis import Redis

from edge.keys.key_store import create_key
from edge.main import main as edge_main
from tests.edge.kit.redis_servers import PATIENT, USES_100, front, redis_server
from tests.grid.kit.chart_sites import admin
from tests.kit.backends import backend
from tests.kit.guides import ROOT

pytestmark = pytest.mark.slow
EAST, WEST = Path("sites/east"), Path("sites/west")


def set_secrets(site, generation):
    (site / "secrets/redis.password").write_text(generation)
    (site / "secrets/keys.secret").write_text(generation * 16)


async def run(line):
    return await asyncio.to_thread(edge_main, shlex.split(line)[1:])


async def test_the_steps_of_the_guide(tmp_path, monkeypatch, capfd):
    monkeypatch.chdir(tmp_path)
    for command in (
        "init east --host 127.0.0.1",
        "request west",
        "invite west --seed 127.0.0.1:7946",
        "join west --host 127.0.0.2",
    ):
        admin(tmp_path / "sites", command)
    keys = [(site / "secrets/api-key.header").read_text().split()[-1] for site in (EAST, WEST)]
    keys.append(create_key(EAST / "secrets/api-keys.json", "alice"))
    guide = (ROOT / "docs/guides/grid/operations.md").read_text().partition("## Revoke a site")[2]
    revoke, listing = guide.split("```")[1].strip().splitlines()[1:]

    async def create_at_west():
        capfd.readouterr()
        assert await run(f"praxis-edge key create bob -c {WEST}/edge.yaml") == 0
        keys.append(capfd.readouterr().out.strip())

    async def statuses_at_east():
        async with backend(USES_100) as server:
            models = [{"name": "shared-model", "servers": [f"http://127.0.0.1:{server.port}"]}]
            text = f"listen: 127.0.0.1:0\nkeys_file: secrets/api-keys.json\nmodels: {json.dumps(models)}\n{store}"
            async with front(tmp_path / EAST, text) as east:
                await east.edge.reloader.reload()
                return [(await east.statuses(1, key))[0] for key in keys]

    with redis_server(tmp_path, "--requirepass", "old") as redis:
        files = {"password_file": "secrets/redis.password", "keys_secret_file": "secrets/keys.secret"}
        store = f"store: {json.dumps({'url': redis.url, **files, **PATIENT})}\n"
        for site in (EAST, WEST):
            set_secrets(site, "old")
            (site / "edge.yaml").write_text((site / "edge.yaml").read_text() + store)
        await create_at_west()
        assert await statuses_at_east() == [200, 200, 200, 200]

        with Redis.from_url(redis.url, password="old") as client:
            client.config_set("requirepass", "new")
            set_secrets(EAST, "new")
            assert client.delete("praxis:keys")
        assert [await run(revoke), await run(listing)] == [0, 0]
        assert "east" in capfd.readouterr().out
        await create_at_west()
        assert await statuses_at_east() == [200, 401, 200, 200, 401]
