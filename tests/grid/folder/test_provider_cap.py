"""A paid API's cap holds for every site, because it is counted where the key is."""

import os
import re
import sqlite3
from contextlib import ExitStack, closing

import pytest
import yaml

from edge.money.storage.usage_file import read_totals
from tests.grid.kit import paid_sites
from tests.grid.kit.chart_sites import admin
from tests.grid.kit.host_sites import HostSite, await_status, edit_yaml, wait_for
from tests.grid.kit.paid_sites import USD_PER_ANSWER, StandIn, chat, site_client, spent, who_answers

pytestmark = [pytest.mark.slow, pytest.mark.long]

HOSTS = {name: f"127.243.{os.getpid() % 250}.{at}" for at, name in enumerate(("east", "west"), 1)}
CAP = 4 * USD_PER_ANSWER


def topology(site, name):
    return "".join(file.read_text() for file in site.folder.glob(f"state/**/{name}/topology.json"))


def booked(site):
    return sum(row.usd for row in read_totals(site.folder / "usage/provider.usage.db").values())


def test_an_api_stays_at_the_site_that_caps_it_until_its_provider_has_the_cap(tmp_path):
    with ExitStack() as stack:
        vendor = StandIn("vendor")
        stack.callback(vendor.stop)
        admin(tmp_path, f"init east --host {HOSTS['east']} --hostname {HOSTS['east']}")
        admin(tmp_path, "request west")
        admin(tmp_path, f"invite west --seed {HOSTS['east']}:7946")
        admin(tmp_path, f"join west --host {HOSTS['west']} --hostname {HOSTS['west']}")
        east, west = (HostSite(tmp_path / name, address) for name, address in HOSTS.items())
        paid_sites.add_api(east.folder, vendor.url, spending={"unlimited": True})
        paid = {"chat": paid_sites.PRICES | {"usd_per_month": CAP}}
        paid_sites.extend_usage(east.folder / "edge.yaml", {"paid": paid})
        paid_sites.extend_usage(west.folder / "edge.yaml", {"usd_per_month": 100})
        for site in (east, west):
            stack.callback(site.kill)
            site.start()
        at_east, at_west = (stack.enter_context(site_client(site)) for site in (east, west))

        said = await_status(["--dir", east.folder], 0, "offered only to east")
        wait_for(lambda: who_answers(at_east), "vendor")
        wait_for(lambda: '"allowed_sites":["east"]' in topology(east, "grid-routes-production"), True)
        wait_for(west.members, {"east", "west"})
        assert who_answers(at_west) != "vendor"

        assert spent(at_east) == USD_PER_ANSWER
        east.kill("edge", "operator")  # the restriction outlasts both
        east.start("operator")
        edit_yaml(east.folder / "resources/vendor.yaml", lambda each: each["spec"].update(capacityWeight=2))
        wait_for(lambda: east.status("inferenceproviders", "vendor")["observedGeneration"], 2)
        assert "CappedAtEdge" in str(east.status("inferenceproviders", "vendor"))
        assert '"allowed_sites":["east"]' in topology(east, "grid-routes-production")

        # The upgrade step: the edge's books become the provider gateway's, and the printed line is added.
        with (
            closing(sqlite3.connect(east.folder / "usage/edge.usage.db")) as source,
            closing(sqlite3.connect(east.folder / "usage/provider.usage.db")) as copy,
        ):
            source.backup(copy)
        line = yaml.safe_load(re.search(r"`(spending: .*?)`", said)[1])
        edit_yaml(east.folder / "resources/vendor.yaml", lambda provider: provider["spec"].update(line))
        paid_sites.extend_usage(east.folder / "edge.yaml", {"paid": {}})
        east.start("edge")

        wait_for(lambda: who_answers(at_west), "vendor")
        assert spent(at_west) == USD_PER_ANSWER
        wait_for(lambda: who_answers(at_east), "vendor")
        wait_for(lambda: booked(east), 3 * USD_PER_ANSWER)
        east.kill("provider")
        east.start("provider")
        wait_for(lambda: who_answers(at_west), "vendor")
        for client in (at_east, at_west):
            wait_for(lambda client=client: who_answers(client) in ("vendor", "upstream_spending_cap"), True)
            refused = chat(client)
            assert (refused.status_code, refused.headers["x-should-retry"]) == (503, "false")
            assert "It resets at" in refused.json()["error"]["message"]
        assert vendor.answers * USD_PER_ANSWER == CAP


def test_a_provider_gateway_without_books_does_not_serve_a_capped_api(tmp_path):
    with ExitStack() as stack:
        vendor = StandIn("vendor")
        stack.callback(vendor.stop)
        admin(tmp_path, f"init east --host {HOSTS['east']} --hostname {HOSTS['east']}")
        east = HostSite(tmp_path / "east", HOSTS["east"])
        paid_sites.add_api(east.folder, vendor.url)
        config = east.folder / "provider.yaml"
        paid_sites.edit_filters(config, lambda all_: all_.remove(next(f for f in all_ if "priced_only" in f)))
        stack.callback(east.kill)
        east.start()
        client = stack.enter_context(site_client(east))
        wait_for(lambda: who_answers(client), "upstream_spending_unsaved")
        said = await_status(["--dir", east.folder], 1, "nothing counts its cap")
        assert vendor.answers == 0
        paid_sites.add_filter_after(
            config, "provider_route", yaml.safe_load(re.search(r"`(- .*?)`", said)[1])[0]
        )
        wait_for(lambda: who_answers(client), "vendor")
