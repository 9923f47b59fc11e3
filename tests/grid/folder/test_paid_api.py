"""The guide's paid API behaves alike in the short form, on a machine, and with the chart's filters."""

import json
import os
import subprocess
import sys
from contextlib import ExitStack

import pytest
import yaml

from edge.keys.key_store import create_key
from tests.grid.kit import paid_sites
from tests.grid.kit.chart_sites import admin, render
from tests.grid.kit.host_sites import HostSite, await_status, wait_for
from tests.grid.kit.paid_sites import USD_PER_ANSWER, StandIn, chat, site_client, spent, who_answers
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow

ADDRESS = f"127.247.{os.getpid() % 250}.1"
CLIENT_HEADERS = {
    "x-forwarded-for": "192.0.2.7",
    "x-openwebui-user-email": "alice@example.com",
    "baggage": "user=alice",
    "traceparent": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
    "openai-beta": "assistants=v2",
    "x-praxis-session-id": "one-conversation",
}
VENDOR_GETS = {
    *("host", "content-length", "content-type", "accept", "user-agent"),
    *("authorization", "x-request-id", "openai-beta", "via"),
}


def short_form(site, own, vendor):
    listen = f"127.0.0.1:{free_port()}"
    fallback = {
        "url": vendor.url,
        "model": "gpt-4.1-mini",
        "api_key_env": "KEY",
        "spending": paid_sites.PRICES | {"usd_per_month": 300},
    }
    models = [{"name": "chat", "servers": [own.url], "fallback": fallback}]
    config = site.folder / "short.yaml"
    config.write_text(json.dumps({"listen": listen, "keys_file": "secrets/api-keys.json", "models": models}))
    argv = [sys.executable, "-m", "edge", "-c", config]
    environ = os.environ | {"KEY": "THE-VENDORS-KEY"}
    site.processes["short"] = subprocess.Popen(argv, stdout=subprocess.DEVNULL, env=environ)
    return f"http://{listen}"


def machine(site, _own, _vendor):
    site.start()


def chart(site, _own, _vendor):
    """Run the chart's filters in the machine's gateways, with the machine's paths for their files."""
    sites = site.folder.parent / "cluster"
    admin(sites, "init east")
    values = {
        "edge": {"persistence": {"enabled": True}},
        "provider": {"persistence": {"enabled": True}, "replicas": 1},
    }
    objects = render(sites, "east", values)
    for gateway in ("edge", "provider"):
        rendered = yaml.safe_load(objects["ConfigMap", gateway]["data"]["praxis.yaml"])

        def use_rendered(filters, rendered=rendered):
            local = {each["filter"]: each for each in filters}
            filters[:] = rendered["filter_chains"][0]["filters"]
            for each in filters:
                for option in {"file", "overlay_file", "start_unready", "affinity"} & set(
                    local[each["filter"]]
                ):
                    each[option] = local[each["filter"]][option]

        paid_sites.edit_filters(site.folder / f"{gateway}.yaml", use_rendered)
    site.start()


@pytest.fixture
def servers():
    own, vendor = StandIn("own"), StandIn("vendor")
    yield own, vendor
    own.stop()
    vendor.stop()


@pytest.fixture
def site(tmp_path, servers):
    admin(tmp_path, f"init east --host {ADDRESS} --hostname {ADDRESS} --model chat={servers[0].url}")
    made = HostSite(tmp_path / "east", ADDRESS)
    yield made
    made.kill()


@pytest.mark.parametrize(
    "form", [short_form, machine, pytest.param(chart, marks=[pytest.mark.apiserver, pytest.mark.long])]
)
def test_who_answers_what_the_vendor_sees_and_who_pays(site, servers, form):
    own, vendor = servers
    keys = {
        name: {"authorization": f"Bearer {create_key(site.folder / 'secrets/api-keys.json', name)}"}
        for name in ("alice", "bob")
    }
    with ExitStack() as stack:
        paid_sites.add_api(site.folder, vendor.url)
        url = form(site, own, vendor)
        client = stack.enter_context(site_client(site, url))
        wait_for(lambda: who_answers(client), "own")
        assert [chat(client, keys["bob"]).json()["by"] for _ in range(5)] == ["own"] * 5
        if form is machine:
            await_status(["--dir", site.folder], 0, "vendor")

        own.stop()
        wait_for(lambda: who_answers(client), "vendor")
        seen = chat(client, keys["alice"] | CLIENT_HEADERS).json()
        assert (seen["by"], seen["model"]) == ("vendor", "gpt-4.1-mini")
        assert set(seen["headers"]) == VENDOR_GETS
        assert seen["headers"]["authorization"] == "Bearer THE-VENDORS-KEY"

        own.start()
        wait_for(lambda: who_answers(client), "own")
        assert chat(client, keys["alice"] | CLIENT_HEADERS).json()["by"] == "own"
        assert {name: spent(client, key) for name, key in keys.items()} == {"alice": USD_PER_ANSWER, "bob": 0}


@pytest.mark.long
def test_headers_that_either_gateway_sets_or_keeps_still_arrive(site, servers):
    own, vendor = servers
    own.stop()
    paid_sites.add_api(site.folder, vendor.url)
    edge, provider = site.folder / "edge.yaml", site.folder / "provider.yaml"
    for file in (edge, provider):
        entry = {"filter": "headers", "request_set": [{"name": f"x-set-at-{file.stem}", "value": "1"}]}
        paid_sites.add_filter_after(file, "access_log", entry)
    paid_sites.edit_filters(
        edge, lambda all_: next(f for f in all_ if "spread" in f).update(route_headers=True)
    )
    site.start()
    with site_client(site) as client:

        def extra_headers():
            return set(chat(client, CLIENT_HEADERS).json().get("headers", ())) - VENDOR_GETS

        wait_for(lambda: who_answers(client), "vendor")
        assert extra_headers() == {"x-set-at-edge", "x-set-at-provider"}
        named = chat(client).headers
        assert (named["x-praxis-site"], named["x-praxis-server"]) == ("east", "vendor")

        kept = ["content-type", "baggage"]
        rewrite = {"filter": "upstream_rewrite", "clusters": [{"name": "gateway-east", "keep_headers": kept}]}
        paid_sites.add_filter_after(edge, "usage", rewrite)
        wait_for(extra_headers, {"baggage", "x-set-at-provider"})

        paid_sites.edit_filters(edge, lambda filters: filters.remove(rewrite))
        kept = ["content-type", "x-openwebui-user-email"]
        rewrite["clusters"] = [{"name": "backend-vendor", "keep_headers": kept}]
        paid_sites.add_filter_after(provider, "usage", rewrite)
        wait_for(extra_headers, {"x-openwebui-user-email"})
