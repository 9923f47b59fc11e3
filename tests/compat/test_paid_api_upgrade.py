"""A cap on a site's cluster keeps following its paid API, while two sites leave the last release one at a time."""

import os
import subprocess
import sys
from contextlib import ExitStack

import pytest

from tests.grid.kit import paid_sites
from tests.grid.kit.host_sites import HostSite, wait_for
from tests.grid.kit.paid_sites import USD_PER_ANSWER, StandIn, site_client, spent, who_answers
from tests.kit import release

pytestmark = [pytest.mark.slow, pytest.mark.long]

HOSTS = {"east": f"127.246.{os.getpid() % 250}.1", "west": f"127.246.{os.getpid() % 250}.2"}
ANSWERS_UNDER_THE_CAP = 4


def released_admin(folder, command):
    argv = [sys.executable, "-c", "import sys; from grid.admin.main import main; sys.exit(main())"]
    argv += [*command.split(), "--dir", str(folder)]
    subprocess.run(argv, cwd=release.source(release.NEWEST), check=True, capture_output=True)


@pytest.mark.parametrize(
    "order", [("east", "west"), ("west", "east")], ids=["the API first", "the edge first"]
)
def test_a_half_used_cap_follows_the_api(tmp_path, monkeypatch, order):
    with ExitStack() as stack:
        own, vendor = StandIn("own"), StandIn("vendor")
        stack.callback(own.stop)
        stack.callback(vendor.stop)
        own.stop()
        released_admin(tmp_path, f"init east --host {HOSTS['east']} --model chat={own.url}")
        released_admin(tmp_path, "request west")
        released_admin(tmp_path, f"invite west --seed {HOSTS['east']}:7946")
        released_admin(tmp_path, f"join west --host {HOSTS['west']} --hostname {HOSTS['west']}")
        sites = {name: HostSite(tmp_path / name, address) for name, address in HOSTS.items()}
        parts = {"east": ("operator", "provider"), "west": ("operator", "provider", "edge")}
        paid_sites.add_api(sites["east"].folder, vendor.url, spending=None)
        spending = paid_sites.PRICES | {"usd_per_month": ANSWERS_UNDER_THE_CAP * USD_PER_ANSWER}
        entry = {"cluster": "gateway-east", "model": "chat", "spending": spending}
        paid_sites.extend_usage(sites["west"].folder / "edge.yaml", {"upstreams": [entry]})
        monkeypatch.chdir(release.source(release.NEWEST))  # `python -m` prefers the current folder
        for name, site in sites.items():
            stack.callback(site.kill)
            site.start(*parts[name])
        client = stack.enter_context(site_client(sites["west"]))
        for _ in range(2):
            wait_for(lambda: who_answers(client), "vendor")
        assert spent(client) == 2 * USD_PER_ANSWER

        monkeypatch.chdir(tmp_path)
        for answers, name in enumerate(order, 3):
            sites[name].kill()
            sites[name].start(*parts[name])
            wait_for(lambda: who_answers(client), "vendor")
            assert spent(client) == answers * USD_PER_ANSWER

        wait_for(lambda: who_answers(client), "upstream_spending_cap")
        own.start()
        wait_for(lambda: who_answers(client), "own")
        assert spent(client) == ANSWERS_UNDER_THE_CAP * USD_PER_ANSWER
