"""Two machines leave the last release one program at a time, while a client keeps asking."""

import os
import subprocess
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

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


def ask_own(client):
    return client.post("/v1/chat/completions", json={"model": "own"}).status_code


@contextmanager
def traffic(site):
    """Ask the site's edge for the model that both sites have, and require an answer each time."""
    statuses, stop = Counter(), threading.Event()

    def ask():
        with site_client(site) as client:
            while not stop.wait(0.02):
                statuses[ask_own(client)] += 1

    with ThreadPoolExecutor(1) as pool:
        asking = pool.submit(ask)
        try:
            yield
        finally:
            stop.set()
        asking.result()
    assert set(statuses) == {200}


@pytest.mark.parametrize("order", [("east", "west"), ("west", "east")], ids=["the API first", "the API last"])
def test_no_request_fails_and_a_half_used_cap_holds(tmp_path, monkeypatch, order):
    with ExitStack() as stack:
        own, vendor = StandIn("own"), StandIn("vendor")
        stack.callback(own.stop)
        stack.callback(vendor.stop)
        east, west = HOSTS.values()
        released_admin(tmp_path, f"init east --host {east} --hostname {east} --model own={own.url}")
        released_admin(tmp_path, "request west")
        released_admin(tmp_path, f"invite west --seed {HOSTS['east']}:7946")
        released_admin(tmp_path, f"join west --host {west} --hostname {west} --model own={own.url}")
        sites = {name: HostSite(tmp_path / name, address) for name, address in HOSTS.items()}
        cap = {"inputPrice": 0.4, "outputPrice": 1.6, "usdPerMonth": ANSWERS_UNDER_THE_CAP * USD_PER_ANSWER}
        paid_sites.add_api(sites["east"].folder, vendor.url, cap, is_renamed_by_gateway=True)
        monkeypatch.chdir(release.source(release.NEWEST))  # `python -m` prefers the current folder
        for site in sites.values():
            stack.callback(site.kill)
            site.start()
        clients = {name: stack.enter_context(site_client(site)) for name, site in sites.items()}
        for client in clients.values():
            wait_for(lambda client=client: who_answers(client), "vendor")
            wait_for(lambda client=client: ask_own(client), 200)
        for site in sites.values():
            wait_for(site.members, set(HOSTS))
            wait_for(lambda site=site: site.status("inferenceproviders", "own").get("phase"), "Available")

        monkeypatch.chdir(tmp_path)
        for upgraded, other in (order, reversed(order)):
            with traffic(sites[other]):
                for part in ("operator", "provider", "edge"):
                    sites[upgraded].processes[part].terminate()
                    sites[upgraded].processes[part].wait()
                    sites[upgraded].start(part)
                wait_for(lambda name=upgraded: who_answers(clients[name]), "vendor")

        for client in clients.values():
            wait_for(lambda client=client: who_answers(client), "upstream_spending_cap")
            assert spent(client) == 2 * USD_PER_ANSWER
        assert vendor.answers == ANSWERS_UNDER_THE_CAP
