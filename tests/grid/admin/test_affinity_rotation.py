"""At each moment of an affinity key's rotation, every gateway opens every stored response."""

import base64
import json
import os
import shutil
import subprocess
import sys
from contextlib import AsyncExitStack

import pytest

from grid.admin.documents import secret_data
from grid.admin.main import main
from grid.contract.accepted_keys import parse_accepted
from tests.edge.kit.redis_servers import front, gateway_config
from tests.grid.kit.broken_sites import model_server
from tests.grid.kit.chart_sites import admin
from tests.kit import release
from tests.kit.overlays import candidate, current, put

pytestmark = pytest.mark.slow
PATH = "/v1/responses"


def replace_key(folder, *sites):
    """Return the new key as edges read it."""
    key = os.urandom(32)
    (folder / "_ca/secrets/affinity.key").write_bytes(key)
    for site in sites:
        admin(folder, f"invite {site}")
    return key.hex().encode()


def join_elsewhere(home, name):
    """Join in a folder that gets only the public files, and return that folder."""
    away = home.with_name(name)
    admin(away, f"request {name}")
    send(away, home)
    admin(home, f"invite {name} --seed 127.0.0.1:7946")
    send(home, away)
    admin(away, f"join {name} --host 127.0.0.1 --role edge")
    return away


def send(source, target):
    shutil.copytree(source, target, ignore=shutil.ignore_patterns("secrets", "state"), dirs_exist_ok=True)


class Edges(AsyncExitStack):
    """A gateway on the keys of each site, and the IDs that they have issued."""

    def __init__(self, port):
        super().__init__()
        self.port = port
        self.fronts = []
        self.issued = set()

    async def add(self, site):
        put(site / "overlay.json", current([candidate(cluster="models")]))
        affinity = {"secret_file": "secrets/affinity-key"}
        route = {"filter": "grid_route", "overlay_file": "overlay.json", "affinity": affinity}
        config = gateway_config([route], {"models": self.port}, None)
        self.fronts.append(await self.enter_async_context(front(site, config)))

    async def lost(self):
        """Have each gateway issue an ID, and return those of all so far that any gateway refuses."""
        for each in self.fronts:
            await each.edge.reloader.reload()
            self.issued.add((await each.ask(path=PATH)).json()["id"])
        refused = set()
        for each in self.fronts:
            for issued in self.issued:
                if not (await each.ask(path=PATH, previous_response_id=issued)).is_success:
                    refused.add(issued)
        return refused


@pytest.fixture
async def edges():
    with model_server() as server:
        server.path = PATH
        server.answer = '{"id": "resp_1"}'
        async with Edges(server.server_port) as made:
            yield made


@pytest.mark.parametrize("rotations", [1, pytest.param(2, marks=pytest.mark.long)])
async def test_no_response_is_lost_whenever_a_site_joins(tmp_path, edges, rotations):
    home = tmp_path / "east"
    admin(home, "init east --host 127.0.0.1 --role edge")
    await edges.add(home / "east")
    sites = ["east"]

    async def join(name):
        await edges.add(join_elsewhere(home, name) / name)
        sites.append(name)
        assert not await edges.lost()

    for number in range(rotations):
        newest = replace_key(home, *sites)
        for site in sites[1:]:
            send(home, tmp_path / site)
        await join(f"during-{number}")
        for step in ("add", "switch", "finish"):
            for site in sites:
                admin(tmp_path / site, f"rotate-gossip {site} --step {step}")
                assert not await edges.lost()
        await join(f"after-{number}")
        assert {(tmp_path / site / site / "secrets/affinity-key").read_bytes() for site in sites} == {newest}
    assert len(edges.issued) == rotations + 1

    admin(home, "rotate-gossip east --step retire")
    assert len(await edges.lost()) == rotations
    assert not (join_elsewhere(home, "last") / "last/secrets/affinity-key.accepted").exists()


def test_a_cluster_gets_a_patch_that_leaves_its_api_keys_alone(tmp_path, capsys):
    admin(tmp_path, "init east")
    old = secret_data((tmp_path / "east/secrets/edge-keys.yaml").read_bytes())["affinity-key"]
    new = replace_key(tmp_path, "east")
    for early, step, in_use in (("switch", "add", old), ("retire", "switch", new)):
        assert main(["rotate-gossip", "east", "--step", early, "--dir", str(tmp_path)]) == 1
        assert f"run --step {step} at every site first" in capsys.readouterr().err
        admin(tmp_path, f"rotate-gossip east --step {step}")
        assert "kubectl patch secret edge-keys" in capsys.readouterr().out
        patch = json.loads((tmp_path / "east/secrets/edge-keys.patch").read_text())["data"]
        assert set(parse_accepted(base64.b64decode(patch.pop("affinity-key.accepted")))) == {old, new}
        assert patch == {"affinity-key": base64.b64encode(in_use).decode()}


@pytest.mark.long
@pytest.mark.parametrize("version", ["0.3.0", "0.6.0"])
def test_a_released_folder_rotates_and_its_release_reads_the_invitation(tmp_path, version):
    def released(*words):
        argv = [sys.executable, "-m", "grid.admin.main", *words, "--dir", tmp_path]
        subprocess.run(argv, cwd=release.source(version), check=True)

    def keys_of(site):
        return secret_data((tmp_path / site / "secrets/edge-keys.yaml").read_bytes())

    released("init", "east")
    old = keys_of("east")["affinity-key"]
    new = replace_key(tmp_path, "east")
    for command in ("rotate-gossip east --step add", "rotate-gossip east --step switch", "request west"):
        admin(tmp_path, command)
    admin(tmp_path, "invite west")
    released("join", "west")
    assert keys_of("east")["affinity-key"] == keys_of("west")["affinity-key"] == new
    assert old in parse_accepted(keys_of("east")["affinity-key.accepted"])
