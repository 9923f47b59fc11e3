"""Two released gateways that share keys and spend are upgraded one after the other. One states no budget."""

import asyncio
import subprocess
import sys
from contextlib import ExitStack

import httpx
import pytest
import yaml

from tests.edge.kit.gateway_process import gateway_process, until
from tests.edge.kit.in_process_gateway import write
from tests.edge.kit.redis_servers import PATIENT, USES_100, chat, redis_server
from tests.kit import release
from tests.kit.backends import backend
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow


class Gateway(ExitStack):
    def __init__(self, folder, settings):
        super().__init__()
        folder.mkdir()
        (folder / "secret").write_text("s" * 32)
        self.port, self.admin = free_port(), free_port()
        own = {"listen": f"127.0.0.1:{self.port}", "admin": {"address": f"127.0.0.1:{self.admin}"}}
        self.file = write(folder, yaml.safe_dump(settings | own))

    def restart(self, tree):
        self.close()
        self.enter_context(gateway_process(self.file, self.admin, tree))

    def key(self, tree, *arguments):
        argv = [sys.executable, "-m", "edge", "key", *arguments, "-c", self.file]
        return subprocess.check_output(argv, cwd=tree, text=True).strip()

    def spent(self, key):
        return self.spend(key).get("usd")

    def spend(self, key):
        url = f"http://127.0.0.1:{self.port}/v1/spend"
        reply = httpx.get(url, headers={"Authorization": f"Bearer {key}"}, timeout=60, verify=False)
        return reply.json()["month"] if reply.is_success else {}

    def ask(self, key):
        url = f"http://127.0.0.1:{self.port}/v1/chat/completions"
        headers = {"Authorization": f"Bearer {key}"}
        return httpx.post(url, headers=headers, json=chat(), timeout=60, verify=False).status_code


async def test_a_rolling_upgrade_keeps_keys_revocations_and_budgets(tmp_path):
    async with backend(lambda _, wire: wire.send(USES_100)) as api:
        dollar_an_answer = {"input_price": 10_000, "output_price": 10_000}
        server = {
            "url": f"http://127.0.0.1:{api.port}",
            "spending": dollar_an_answer | {"usd_per_month": 100},
        }
        with redis_server(tmp_path) as store:
            settings = {
                "keys_file": "keys.json",
                "usd_per_month": 5,
                "models": [{"name": "shared-model", "servers": [server]}],
                "store": {"url": store.url, "keys_secret_file": "secret", **PATIENT},
            }
            await asyncio.to_thread(upgrade, tmp_path, settings)


def upgrade(folder, settings):
    released = release.source(release.NEWEST)
    unlimited = {name: value for name, value in settings.items() if name != "usd_per_month"}
    with Gateway(folder / "one", settings) as one, Gateway(folder / "two", unlimited) as two:
        alice, bob = (one.key(released, "create", name) for name in ("alice", "bob"))
        one.restart(released)
        two.restart(released)
        until(lambda: two.spent(alice) == 0, "it has loaded the keys")
        assert [one.ask(alice), two.ask(alice), two.ask(bob)] == [200, 200, 200]
        until(lambda: one.spent(alice) == two.spent(alice) == 2, "the spend is saved before the kill")

        one.restart(release.ROOT)
        webui = one.key(release.ROOT, "create", "webui", "--users-from", "X-User")
        one.key(release.ROOT, "revoke", "bob")
        until(lambda: two.ask(bob) == 401, "the released gateway follows the revocation")
        assert [one.ask(alice), two.ask(alice), two.ask(webui)] == [200, 200, 200]
        until(lambda: one.spent(alice) == two.spent(alice) == 4, "both releases count all spend")

        two.restart(release.ROOT)
        assert two.ask(alice) == 200
        until(lambda: one.spent(alice) == two.spent(alice) == 5, "the budget is used up")
        until(lambda: two.spend(alice)["budget_usd"] == 5, "the upgraded gateway inherits the budget")
        assert [two.ask(alice), one.ask(alice), two.ask(bob)] == [429, 429, 401]

        one.restart(released)  # on the files that this release has written
        assert [one.ask(webui), one.ask(alice), two.ask(alice)] == [200, 429, 429]
