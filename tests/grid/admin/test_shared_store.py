"""Two machines become one service by the lines of the guide. They run as processes, which the tests share."""

import os
import ssl
import textwrap
from contextlib import ExitStack

import httpx
import pytest
import yaml

from edge.main import main as edge_main
from tests.edge.kit.redis_servers import redis_server
from tests.grid.kit.broken_sites import model_server, quicken
from tests.grid.kit.chart_sites import admin
from tests.grid.kit.host_sites import HostSite, await_status, status, wait_for
from tests.grid.kit.resources import provider
from tests.kit.guides import blocks

pytestmark = [pytest.mark.slow, pytest.mark.long]
BLOCK = f"127.238.{os.getpid() % 250}"
PATIENT = "\n  timeout_ms: 30000\n  down_after_ms: 30000\n"  # a loaded machine is no slow store


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    with redis_server(tmp_path_factory.mktemp("store"), "--requirepass", "password") as made:
        yield made


@pytest.fixture(scope="module")
def servers():
    with model_server() as east, model_server() as west:
        usage = '"usage": {"prompt_tokens": 0, "completion_tokens": 10000000}'  # $4
        east.answer = f'{{"id": "resp_1", "from": "east", {usage}}}'
        west.answer = f'{{"id": "resp_1", "from": "west", {usage}}}'
        yield east, west


@pytest.fixture(scope="module")
def sites(tmp_path_factory, store, servers):
    folder = tmp_path_factory.mktemp("sites")
    admin(folder, f"init east --host {BLOCK}.1 --region east --model m={servers[0].url}")
    admin(folder, "request west")
    admin(folder, f"invite west --seed {BLOCK}.1:7946 --region west")
    admin(folder, f"join west --host {BLOCK}.2 --model m={servers[1].url}")
    both = [HostSite(folder / "east", f"{BLOCK}.1"), HostSite(folder / "west", f"{BLOCK}.2")]
    sharing, budget = blocks("docs/guides/grid/without-kubernetes.md#make-the-edges-one-service", "yaml")
    budget = textwrap.dedent(budget.split("\n", 2)[2])  # the lines that the filter lacks
    paid = provider("paid", "paid-model", backendKind="api_provider", endpoint=servers[0].url)
    paid["spec"]["models"][0]["contextWindow"] = 8192
    paid["spec"]["spending"] = {"inputPrice": 0.10, "outputPrice": 0.40, "unlimited": True}
    (folder / "east/resources/paid.yaml").write_text(yaml.safe_dump(paid | {"metadata": {"name": "paid"}}))
    servers[0].models.append("paid-model")
    with ExitStack() as stack:
        for site in both:
            quicken(site)
            stack.callback(site.kill)
            site.start()
        for site in both:
            await_status(["--dir", site.folder], 0, "m east ok", "m west ok", "keep their own", "self-signed")
            (site.folder / "secrets/redis.password").write_text("password\n")
            (site.folder / "secrets/keys.secret").write_text("s" * 64)
            config = site.folder / "edge.yaml"
            spend_path = "spend_path: /v1/spend\n"
            text = config.read_text()
            if site is both[0]:  # the other inherits the budget
                text = text.replace(spend_path, spend_path + textwrap.indent(budget + "\n", " " * 8))
            config.write_text(text + sharing.replace("redis://redis:6379/0", store.url) + PATIENT)
            site.kill("edge")
            site.start("edge")
        for site in both:
            wait_for(lambda site=site: stores_reachable(site), "True")
            assert "keep their own" not in await_status(["--dir", site.folder], 0)
        yield both


def stores_reachable(site):
    conditions = site.status("gridnetworks", "production")["conditions"]
    return {each["type"]: each["status"] for each in conditions}.get("StoresReachable")


def call(site, key, path="/v1/chat/completions", **body):
    context = ssl.create_default_context(cafile=site.folder / "public.crt")
    headers = {"Authorization": f"Bearer {key}", "X-Praxis-Session-ID": "one"}
    with httpx.Client(verify=context, headers=headers, trust_env=False, timeout=60) as client:
        url = f"https://{site.address}:9443{path}"
        name = {"sni_hostname": "api.example.com"}
        return client.request("POST" if body else "GET", url, json=body or None, extensions=name)


def new_key(sites, tenant, capfd):
    capfd.readouterr()
    assert edge_main(["key", "create", tenant, "-c", str(sites[0].folder / "edge.yaml")]) == 0
    key = capfd.readouterr().out.strip()
    wait_for(lambda: [call(site, key, "/v1/models").status_code for site in sites], [200, 200])
    return key


def test_one_key_one_session_and_one_budget(sites, capfd):
    east, west = sites
    key = new_key(sites, "alice", capfd)
    assert [call(site, key, model="m").json()["from"] for site in (east, east, west)] == ["east"] * 3
    for count, site in enumerate((east, west, east, west, east), 1):
        assert call(site, key, model="paid-model").is_success
        wait_for(lambda: {call(each, key, "/v1/spend").json()["month"]["usd"] for each in sites}, {4 * count})
    assert [call(site, key, model="paid-model").status_code for site in sites] == [429, 429]
    assert [call(site, key, "/v1/models/paid-model").json()["context_length"] for site in sites] == [8192] * 2
    assert edge_main(["key", "revoke", "alice", "-c", str(west.folder / "edge.yaml")]) == 0
    wait_for(lambda: call(east, key, "/v1/models").status_code, 401)


def test_running_edges_follow_a_rotation(sites, servers, capfd, monkeypatch):
    east, west = sites
    key = new_key(sites, "bob", capfd)
    for server in servers:
        monkeypatch.setattr(server, "path", "/v1/responses")
        monkeypatch.setattr(
            server, "answer", '{"id": "resp_1", "usage": {"input_tokens": 1, "output_tokens": 1}}'
        )

    def issue():
        return call(east, key, "/v1/responses", model="m").json()["id"]

    def opened(issued):
        return [call(site, key, f"/v1/responses/{issued}").status_code for site in sites]

    old = issue()
    folder = west.folder.parent
    (folder / "_ca/secrets/affinity.key").write_bytes(os.urandom(32))
    for name in ("east", "west"):
        admin(folder, f"invite {name}")
        admin(folder, f"rotate-gossip {name} --step add")
    admin(folder, "rotate-gossip east --step switch")
    wait_for(lambda: issue() != old, True)
    wait_for(lambda: opened(issue()), [200, 200])
    assert opened(old) == [200, 200]


def test_a_probe_reaches_the_farther_site(sites, servers):
    flags = ["--dir", sites[0].folder, "--probe"]
    servers[1].status = 500
    code, output = status(*flags)
    servers[1].status = 200
    assert (code, "m east ok" in output, "m west failing" in output) == (1, True, True), output
    await_status(flags, 0, "m west ok Available none\n")


def test_a_dead_store_fails_its_condition_until_it_returns(sites, store):
    store.kill()
    wait_for(lambda: stores_reachable(sites[0]), "False")
    await_status(["--dir", sites[0].folder], 1, "cannot use its store")
    store.start()
    wait_for(lambda: stores_reachable(sites[0]), "True")
