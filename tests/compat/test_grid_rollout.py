"""Two machines leave the last release one program at a time, while a client keeps asking."""

import json
import os
import subprocess
import sys
import threading
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from hashlib import sha256
from itertools import groupby, product

import httpx
import pytest

from tests.edge.kit.redis_servers import LONG_WINDOW_S, PATIENT, redis_server
from tests.grid.kit import paid_sites
from tests.grid.kit.host_sites import HostSite, await_status, edit_yaml, wait_for
from tests.grid.kit.paid_sites import (
    USD_PER_ANSWER,
    StandIn,
    add_filter_after,
    edit_filters,
    extend_usage,
    site_client,
    spent,
    who_answers,
)
from tests.kit import release

pytestmark = [pytest.mark.slow, pytest.mark.long]

HOSTS = {"east": f"127.246.{os.getpid() % 250}.1", "west": f"127.246.{os.getpid() % 250}.2"}
ANSWERS_UNDER_THE_CAP = 4
PRICES = {"inputPrice": 0.4, "outputPrice": 1.6}
PLENTY = 1_000_000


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


def released_sites(stack, folder, own):
    """Write the folders of two sites that both serve the model `own`."""
    east, west = HOSTS.values()
    released_admin(folder, f"init east --host {east} --hostname {east} --region us --model own={own.url}")
    released_admin(folder, "request west")
    released_admin(folder, f"invite west --seed {east}:7946 --region us")
    released_admin(folder, f"join west --host {west} --hostname {west} --model own={own.url}")
    sites = {name: HostSite(folder / name, address) for name, address in HOSTS.items()}
    for site in sites.values():
        stack.callback(site.kill)
    return sites


def start_released(stack, sites, monkeypatch):
    """Start the released programs, and return a client for each edge once the API has answered it."""
    with monkeypatch.context() as patch:
        patch.chdir(release.source(release.NEWEST))  # `python -m` prefers the current folder
        for site in sites.values():
            site.start()
    clients = {name: stack.enter_context(site_client(site)) for name, site in sites.items()}
    for client in clients.values():
        wait_for(lambda client=client: who_answers(client), "vendor")
        wait_for(lambda client=client: ask_own(client), 200)
    for site in sites.values():
        wait_for(site.members, set(HOSTS))
        wait_for(lambda site=site: site.status("inferenceproviders", "own").get("phase"), "Available")
    return clients


def upgrade(site, part):
    site.processes[part].terminate()
    site.processes[part].wait()
    site.start(part)


def stand_ins(stack):
    servers = StandIn("own"), StandIn("vendor")
    for server in servers:
        stack.callback(server.stop)
    return servers


@pytest.mark.parametrize("order", [("east", "west"), ("west", "east")], ids=["the API first", "the API last"])
def test_no_request_fails_and_a_half_used_cap_holds(tmp_path, monkeypatch, order):
    with ExitStack() as stack:
        own, vendor = stand_ins(stack)
        sites = released_sites(stack, tmp_path, own)
        cap = PRICES | {"usdPerMonth": ANSWERS_UNDER_THE_CAP * USD_PER_ANSWER}
        paid_sites.add_api(sites["east"].folder, vendor.url, cap, is_renamed_by_gateway=True)
        clients = start_released(stack, sites, monkeypatch)

        for upgraded, other in (order, reversed(order)):
            with traffic(sites[other]):
                for part in ("operator", "provider", "edge"):
                    upgrade(sites[upgraded], part)
                wait_for(lambda name=upgraded: who_answers(clients[name]), "vendor")

        for client in clients.values():
            wait_for(lambda client=client: who_answers(client), "upstream_spending_cap")
            assert spent(client) == 2 * USD_PER_ANSWER
        assert vendor.answers == ANSWERS_UNDER_THE_CAP


# Each tenant asks for one model. With it are the edges that refuse it before the upgrade, and afterwards.
TENANTS = {
    "paying": ("chat", set(), set()),
    "plain": ("own", set(), set()),
    "in-us": ("own", set(), set()),
    "in-eu": ("own", {"east"}, set(HOSTS)),
    "broke": ("chat", {"east"}, set(HOSTS)),
    "hasty": ("own", {"east"}, set(HOSTS)),
    "barred": ("chat", {"west"}, set(HOSTS)),
    "narrow": ("own", {"west"}, set(HOSTS)),
    "disputed": ("chat", {"east"}, {"east"}),  # each file's own entry wins
}


def state_limits(east, west):
    """Give each kind of limit to only one of the two edge.yaml files."""

    def extend_route(file, **options):
        edit_filters(file, lambda all_: next(f for f in all_ if f["filter"] == "grid_route").update(options))

    extend_usage(east, {"usd_per_month": {"default": PLENTY, "broke": 0, "disputed": 0}})
    extend_usage(west, {"usd_per_month": {"default": None, "disputed": PLENTY}})
    extend_route(east, default_regions=["eu", "us"], tenant_regions={"in-eu": ["eu"], "in-us": ["us"]})
    extend_route(west, tenant_external_egress={"barred": "deny"})
    quota = {"filter": "quota", "window_secs": LONG_WINDOW_S, "overshoot_percent": 0}
    quota |= {"default": {"requests": PLENTY}, "tenants": {"hasty": {"requests": 1}}}
    add_filter_after(east, "json_body_field", quota)
    grants = {"filter": "model_authorization", "default": ["*"], "tenants": {"narrow": ["chat"]}}
    add_filter_after(west, "json_body_field", grants)


def share_keys(sites, store):
    """Connect the edges to the store, and give east a key for each tenant. A key is its tenant's name."""
    for site in sites.values():
        (site.folder / "store.secret").write_text("s" * 32)
        settings = {"url": store.url, "keys_secret_file": "store.secret", **PATIENT}
        edit_yaml(site.folder / "edge.yaml", lambda config, settings=settings: config.update(store=settings))
    file = sites["east"].folder / "secrets/api-keys.json"
    keys = [{"tenant": name, "sha256": sha256(name.encode()).hexdigest()} for name in TENANTS]
    file.write_text(json.dumps({"keys": json.loads(file.read_text())["keys"] + keys}))


def status_for(client, tenant):
    """Return the status of the tenant's request, or None if the edge is not listening."""
    body = {"model": TENANTS[tenant][0], "max_tokens": 1}
    with suppress(httpx.TransportError):
        return client.post(
            "/v1/chat/completions", json=body, headers={"Authorization": f"Bearer {tenant}"}
        ).status_code
    return None


def refused_at(client):
    statuses = {tenant: status_for(client, tenant) for tenant in TENANTS}
    is_up = not {None, 401}.intersection(statuses.values())
    return {tenant for tenant, status in statuses.items() if status != 200} if is_up else None


def open_candidates(site):
    (overlay,) = site.folder.glob("state/configmaps/*/grid-overlay-*/grid-config.json")
    candidates = json.loads(overlay.read_text())["candidates"]
    return sum(each["admission_state"] == "new_and_existing" for each in candidates)


@contextmanager
def every_tenant_asking(sites):
    """Keep asking at both edges. Yield the statuses by edge and tenant, in their order."""
    statuses, stop = defaultdict(list), threading.Event()

    def ask(name):
        with site_client(sites[name]) as client:
            while not stop.wait(0.05):
                for tenant in TENANTS:
                    if (status := status_for(client, tenant)) is not None:
                        statuses[name, tenant].append(status)

    with ThreadPoolExecutor(len(sites)) as pool:
        asking = [pool.submit(ask, name) for name in sites]
        try:
            yield statuses
        finally:
            stop.set()
        for each in asking:
            each.result()


@pytest.mark.parametrize("order", [("east", "west"), ("west", "east")], ids=["east first", "west first"])
def test_no_tenant_loses_a_limit_or_a_request_that_every_edge_allowed(tmp_path, monkeypatch, order):
    with ExitStack() as stack:
        own, vendor = stand_ins(stack)
        store = stack.enter_context(redis_server(tmp_path))
        sites = released_sites(stack, tmp_path, own)
        for site in sites.values():  # so that the API outlasts the restart of a provider gateway
            paid_sites.add_api(site.folder, vendor.url, PRICES | {"usdPerMonth": PLENTY})
            edit_yaml(site.folder / "resources/vendor.yaml", lambda api: api["spec"].update(region="us"))
        share_keys(sites, store)
        state_limits(*(site.folder / "edge.yaml" for site in sites.values()))
        clients = start_released(stack, sites, monkeypatch)
        for name, client in clients.items():
            expected = {tenant for tenant, (_, before, _) in TENANTS.items() if name in before}
            wait_for(partial(refused_at, client), expected)

        with every_tenant_asking(sites) as statuses:
            for name, other in (order, reversed(order)):
                # A site that has just returned takes no new requests at first, so it could not stand in.
                wait_for(partial(open_candidates, sites[name]), 4)
                wait_for(partial(open_candidates, sites[other]), 4)
                for part in ("operator", "provider", "edge"):
                    upgrade(sites[name], part)
                wait_for(lambda name=name: who_answers(clients[name]), "vendor")
                await_status(["--dir", sites[name].folder], 0)
            for name, client in clients.items():
                expected = {tenant for tenant, (_, _, after) in TENANTS.items() if name in after}
                wait_for(partial(refused_at, client), expected)

    for name, tenant in product(HOSTS, TENANTS):
        _, before, after = TENANTS[tenant]
        seen = statuses[name, tenant]
        is_served = [served for served, _ in groupby(status == 200 for status in seen)]
        if name in after and name not in before:  # once refused, it stays so
            assert is_served in ([True], [True, False]), f"{tenant} at {name} got {Counter(seen)}"
        else:
            assert is_served == [name not in before], f"{tenant} at {name} got {Counter(seen)}"
