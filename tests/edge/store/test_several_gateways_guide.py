"""Walk the guide to two gateways with real HAProxy and Redis, and add a gateway of 0.6.0 to a store."""

import asyncio
import shutil
import subprocess
from contextlib import ExitStack

import httpx
import pytest
import yaml

from edge.keys.key_store import create_key
from edge.main import main
from tests.edge.kit.gateway_process import gateway_process, until
from tests.edge.kit.in_process_gateway import write
from tests.edge.kit.redis_servers import PATIENT, USES_100, chat, front, redis_server
from tests.kit import guides, release
from tests.kit.backends import backend
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow
PAGE = "docs/guides/gateway/several-gateways.md"


@pytest.fixture
async def single():
    """One gateway's configuration, with a budget of four answers."""
    async with backend(lambda _, wire: wire.send(USES_100)) as api:
        price = {"input_price": 10_000, "output_price": 10_000}
        server = {"url": f"http://127.0.0.1:{api.port}", "spending": price}
        models = [{"name": "shared-model", "servers": [server]}]
        yield yaml.safe_dump({"keys_file": "keys.json", "usd_per_month": 4, "models": models})


def call(port, key, path="chat/completions", scheme="http"):
    method, body = ("POST", chat()) if path == "chat/completions" else ("GET", None)
    headers = {"Authorization": f"Bearer {key}"}
    url = f"{scheme}://127.0.0.1:{port}/v1/{path}"
    return httpx.request(method, url, headers=headers, json=body, timeout=60, verify=False)


@pytest.mark.needs("haproxy", "openssl")
async def test_the_guide_keeps_keys_budget_and_spend(tmp_path, single):
    (tmp_path / "edge-1").mkdir()
    key = create_key(tmp_path / "edge-1/keys.json", "alice")
    async with front(tmp_path / "edge-1", f"{single}listen: 127.0.0.1:0") as alone:
        assert await alone.statuses(1, key) == [200]
    await asyncio.to_thread(walk_guide, tmp_path, single, key)


def walk_guide(root, single, key):
    added, _for_the_chart = guides.blocks(PAGE, "yaml")
    (balancer,) = guides.blocks(PAGE, "haproxy")
    assert len(added.splitlines()) + added.count("10.0.0.1") <= 10
    guides.shell(*guides.blocks(PAGE, "sh"), cwd=root / "edge-1")
    (root / "edge-1/redis.password").write_text("password\n")
    (root / "edge-2").mkdir()
    for file in ("keys.secret", "redis.password"):
        shutil.copy(root / "edge-1" / file, root / "edge-2")
    with ExitStack() as stack:
        store = stack.enter_context(redis_server(root, "--requirepass", "password"))
        added = added.replace("redis://redis:6379/0", store.url) + "  down_after_ms: 30000\n"
        gateways = {}
        for number in (1, 2):
            port, admin, ready = free_port(), free_port(), free_port()
            own = added.replace("10.0.0.1:4000", f"127.0.0.1:{port}").replace(":9901", f":{admin}")
            own = own.replace("10.0.0.1:9903", f"127.0.0.1:{ready}")
            server = f"127.0.0.1:{port} check port {ready}"
            balancer = balancer.replace(f"10.0.0.{number}:4000 check port 9903", server)
            file = write(root / f"edge-{number}", f"{single}{own}runtime: {{threads: {number}}}")
            gateways[port] = stack.enter_context(gateway_process(file, admin))
        public = free_port()
        assert "10.0.0." not in balancer
        subject = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=gateway"
        guides.shell(f"openssl req -x509 {subject} -keyout key -out crt && cat crt key > site.pem", cwd=root)
        (root / "haproxy.cfg").write_text(balancer.replace("bind :8443", f"bind 127.0.0.1:{public}"))
        haproxy = stack.enter_context(
            subprocess.Popen(["haproxy", "-db", "-f", root / "haproxy.cfg"], cwd=root)
        )
        stack.callback(haproxy.kill)

        def all_answer(status):
            replies = [call(port, key, "spend") for port in gateways] + [call(public, key, "spend", "https")]
            return all(reply.status_code == status for reply in replies)

        until(lambda: all_answer(200), "the key works everywhere")
        assert [call(public, key, scheme="https").status_code for _ in range(5)] == [200, 200, 200, 429, 429]
        until(
            lambda: all(each.admin.get("/usage").json()["usage"] for each in gateways.values()), "both served"
        )
        assert main(["key", "revoke", "alice", "-c", str(file)]) == 0
        until(lambda: all_answer(401), "the key works nowhere")


async def test_a_gateway_of_0_6_shares_the_store_and_brings_its_spend_along(tmp_path, single):
    (tmp_path / "new").mkdir()
    key = create_key(tmp_path / "new/keys.json", "alice")
    shutil.copytree(tmp_path / "new", tmp_path / "old")
    (tmp_path / "new/secret").write_text("s" * 32)
    port, admin = free_port(), free_port()
    with redis_server(tmp_path) as store:
        shared = single + "tokens_per_day: 10000\n" + yaml.safe_dump({"store": {"url": store.url, **PATIENT}})
        old = f"{shared}listen: 127.0.0.1:{port}\nadmin: {{address: '127.0.0.1:{admin}'}}"

        def serve_with_release():
            with gateway_process(write(tmp_path / "old", old), admin, release.source("0.6.0")) as gateway:
                assert call(port, key).status_code == 200
                assert call(port, key, "spend").json()["month"]["usd"] == 2  # only its own file's
                assert gateway.metric("praxis_store_up") == 1

        async with front(tmp_path / "new", f"{shared}  keys_secret_file: secret\nlisten: 127.0.0.1:0") as new:
            assert await new.statuses(1, key) == [200]
            async with front(tmp_path / "old", old) as before_rollback:
                assert await before_rollback.statuses(1, key) == [200]
            await asyncio.to_thread(serve_with_release)
            async with front(tmp_path / "old", old) as upgraded:
                assert await upgraded.statuses(2, key) == [200, 429]
            assert await new.statuses(1, key) == [429]
