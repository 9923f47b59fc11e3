"""The official TypeScript SDK lists and calls tools of its own server and of the Python SDK's, through the edge."""

import asyncio
import json
import shutil
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from edge.filters.grid_route import mcp_catalog
from tests.edge.kit.mcp_servers import calculator
from tests.edge.kit.two_hops import TwoHops
from tests.kind import fetch
from tests.kit.overlays import candidate

pytestmark = pytest.mark.apiserver  # the suite that `make real-tools` prepares


@pytest.fixture
def node(tmp_path):
    if reason := fetch.unsupported():
        pytest.skip(reason)
    try:
        prefix = fetch.mcp_sdk()
    except fetch.CannotFetch as error:
        pytest.skip(f"{error}; `make test-real` installs it")
    (tmp_path / "node_modules").symlink_to(prefix / "node_modules")
    script = shutil.copy(Path(__file__).with_name("mcp_peer.mjs"), tmp_path)

    @asynccontextmanager
    async def first_line(*arguments):
        process = await asyncio.create_subprocess_exec(
            prefix / "bin/node", script, *arguments, stdout=asyncio.subprocess.PIPE
        )
        try:
            yield json.loads(await asyncio.wait_for(process.stdout.readline(), 60))
        finally:
            if process.returncode is None:
                process.kill()
            await process.communicate()

    return first_line


@pytest.mark.parametrize("major", ["1", "2"])
async def test_tools_keep_their_definitions_and_can_be_called(tmp_path, node, major, monkeypatch):
    monkeypatch.setattr(mcp_catalog, "_TIMEOUT_S", 60)
    async with calculator() as python, node(major, "serve") as typescript, TwoHops(tmp_path) as hops:
        ports = {"add": python, "greet": typescript}
        hops.clusters += [{"name": name, "endpoints": [f"127.0.0.1:{port}"]} for name, port in ports.items()]
        tools = [candidate(name, cluster=name, kind="mcp_tool", name=name) for name in ports]
        await hops.start_edge(first=[{"filter": "mcp"}], candidates=tools)
        async with node(major, f"{hops.edge.url()}/mcp") as seen:
            assert [(each["description"], each["inputSchema"]["required"]) for each in seen["tools"]] == [
                ("Add two numbers.", ["a", "b"]),
                ("Greet someone.", ["name"]),
            ]
            assert seen["results"] == ["5", "Hello, Ada"]
