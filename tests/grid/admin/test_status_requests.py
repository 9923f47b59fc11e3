"""On a machine, `grid-admin status` says what requests meet. The tests share one site."""

import os
from contextlib import contextmanager

import httpx
import pytest
import yaml

from edge.keys.key_store import create_key
from tests.grid.kit.broken_sites import BREAKAGES, check_breakage, model_server, quicken
from tests.grid.kit.chart_sites import admin
from tests.grid.kit.host_sites import HostSite, await_status, edit_yaml, status, wait_for
from tests.grid.kit.resources import provider
from tests.kit.guides import blocks

pytestmark = pytest.mark.slow
BLOCK = f"127.245.{os.getpid() % 250}"


@contextmanager
def running(folder, address, *parts):
    site = HostSite(folder, address)
    quicken(site)
    site.start(*parts)
    try:
        yield site
    finally:
        site.kill()


@pytest.fixture(scope="module")
def server():
    with model_server() as made:
        yield made


@pytest.fixture(scope="module")
def east(tmp_path_factory, server):
    folder = tmp_path_factory.mktemp("requests") / "sites"
    admin(folder, f"init east --host {BLOCK}.1 --model m={server.url}")
    with running(folder / "east", f"{BLOCK}.1") as site:
        await_status(["--dir", site.folder], 0, "m east ok Available none untried\n")
        yield site


def test_a_probe_finds_a_fault_and_its_end_without_any_client(east, server, tmp_path):
    flags = ["--dir", east.folder, "--probe"]
    server.status = 500
    code, output = status(*flags)
    server.reset()
    assert (code, "m east failing" in output, "status 500 (out of order)" in output) == (1, True, True)
    assert status("--dir", east.folder)[0] == 1

    server.path = "/v1/embeddings"
    code, output = status(*flags)
    server.reset()
    assert (code, output.endswith("m east ok Available none\n")) == (0, True)

    (tmp_path / "key").write_text("revoked\r\n")
    code, output = status(*flags, "--key-file", tmp_path / "key")
    assert (code, "m east ok" in output, "needs a valid API key" in output) == (1, True, True)


@pytest.mark.parametrize(
    ("path", "answer", "code", "words"),
    [
        ("/v1/audio/speech", 422, 0, "not probed: there is no probe for /v1/audio/speech"),
        ("/v1/audio/transcriptions", 400, 0, "not probed"),
        ("/v1/completions", 200, 0, "m east ok"),
        ("/other", 200, 1, "m east failing"),
    ],
)
def test_a_model_without_chat(east, server, path, answer, code, words):
    flags = ["--dir", east.folder, "--probe"]
    server.path, server.status = path, answer
    found, output = status(*flags)
    server.reset()
    await_status(flags, 0, "m east ok Available none\n")
    assert (found, words in output) == (code, True), output


def test_a_model_that_the_probes_key_may_not_use_is_not_probed(east, tmp_path):
    key = create_key(east.folder / "secrets/api-keys.json", "narrow", None, ["other"])
    (tmp_path / "key").write_text(key)
    flags = ["--dir", east.folder, "--probe", "--key-file", tmp_path / "key"]
    await_status(flags, 0, "m east ok Available none not probed: the key got status 403")


def test_a_draining_edge_tells_its_balancer_and_keeps_its_models(east):
    with httpx.Client(trust_env=False, timeout=30) as client:
        assert client.get(f"http://{east.address}:9903/readyz").status_code == 200
        client.post(f"http://{east.address}:9901/drain")
        try:
            assert client.get(f"http://{east.address}:9903/readyz").status_code == 503
            await_status(["--dir", east.folder], 1, "m east ok", "not ready: draining")
        finally:
            client.delete(f"http://{east.address}:9901/drain")


def test_a_new_readiness_address_asks_for_a_restart(east):
    config = east.folder / "edge.yaml"
    before = config.read_text()
    config.write_text(before.replace(":9903", ":9904"))
    try:
        await_status(["--dir", east.folder], 1, "restart the edge gateway")
    finally:
        config.write_text(before)


@pytest.mark.parametrize("breakage", BREAKAGES)
def test_it_fails_exactly_while_requests_do(east, server, breakage):
    check_breakage(breakage, east, server, ["--dir", east.folder])


def test_a_probe_tries_a_fallback_or_says_that_it_did_not(east, monkeypatch):
    flags = ["--dir", east.folder, "--probe"]
    file = east.folder / "resources/paid.yaml"
    with model_server() as paid:
        fields = {"backendKind": "api_provider", "endpoint": paid.url, "routingClusterRef": "paid"}
        fields["spending"] = {"unlimited": True}
        file.write_text(yaml.safe_dump(provider("paid", "m", **fields) | {"metadata": {"name": "paid"}}))
        try:
            await_status(flags, 0, "none (provider m)", "none (provider paid)")
            paid.status = 500
            with monkeypatch.context() as patch:
                patch.setattr("grid.admin.status.probe._affinity_key", lambda _: b"of another grid")
                assert status(*flags)[1].count("not probed: the edge chose") == 2
            await_status(flags, 1, "ok Available none (provider m)", "(out of order) (provider paid)")
        finally:
            file.unlink()
            await_status(flags, 0, "m east ok Available none\n")


@pytest.mark.long
def test_every_model_of_another_site_has_a_row(east, server):
    folder = east.folder.parent
    flags = ["--dir", east.folder]
    admin(folder, "request west")
    admin(folder, f"invite west --seed {east.address}:7946")
    admin(folder, f"join west --host {BLOCK}.2 --role provider --model far={server.url}")
    with running(folder / "west", f"{BLOCK}.2", "operator", "provider") as west:

        def change(**fields):
            edit_yaml(west.folder / "resources/providers.yaml", lambda one: one["spec"].update(fields))

        await_status(flags, 0, "far west ok Available none untried")
        change(accessPolicy={"siteSelector": {"matchLabels": {"tier": "gold"}}})
        await_status([*flags, "--probe"], 0, "far west excluded Available")
        change(accessPolicy={}, endpoint="no-scheme:1")
        await_status(flags, 1, "far west down Unavailable none the provider far has invalid settings")
        wait_for(lambda: east.ask("far")[:3], "503")
        change(trafficPolicy={"drain": "all"})
        await_status([*flags, "--probe"], 0, "far west drained Unavailable all")


@pytest.mark.long
def test_the_guides_server_with_a_key_is_served_and_discovered(tmp_path):
    secret, fields = blocks("docs/guides/grid/providers.md#a-server-with-a-key", "yaml")
    with model_server() as server:
        server.key = "THE-SERVERS-KEY"
        admin(tmp_path, f"init home --host {BLOCK}.3 --model m={server.url}")
        (tmp_path / "home/secrets/servers.yaml").write_text(secret)
        spec = yaml.safe_load(fields) | {"models": [], "modelDiscovery": {}}
        edit_yaml(tmp_path / "home/resources/providers.yaml", lambda one: one["spec"].update(spec))
        with running(tmp_path / "home", f"{BLOCK}.3") as home:
            await_status(["--dir", home.folder, "--probe"], 0, "m home ok Available none\n")
            for file in ("secrets/servers.yaml", "resources/providers.yaml"):  # a Secret of any other name
                path = home.folder / file
                path.write_text(path.read_text().replace("grid-probe-credentials", "servers"))
            server.models = ["m", "new"]
            await_status(["--dir", home.folder, "--probe"], 0, "new home ok", "metricsConfig is ignored")
            server.key = "changed"
            await_status(["--dir", home.folder], 1, "cannot read the model list", "status 401")
