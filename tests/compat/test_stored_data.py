"""A usage file and a site's folder that a release wrote, by running, open whole."""

import json
import os
import subprocess
import sys
from contextlib import contextmanager, suppress

import httpx
import pytest

from tests.grid.kit.host_sites import HostSite, await_status, wait_for
from tests.kit import release
from tests.kit.ports import dead_port, free_port

pytestmark = pytest.mark.slow


@contextmanager
def serving(tree, *arguments):
    with subprocess.Popen([sys.executable, "-m", *arguments], cwd=tree, stdout=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.terminate()


def output(tree, *arguments):
    return subprocess.check_output([sys.executable, "-m", *arguments], cwd=tree, text=True)


def is_up(url, headers=None):
    with suppress(httpx.TransportError):
        return httpx.get(f"{url}/v1/models", headers=headers, trust_env=False).is_success
    return False


@pytest.fixture(scope="module")
def model_url():
    port = free_port()
    flags = f"--host 127.0.0.1 --port {port} --admin-port {free_port()} --models m"
    with serving(release.ROOT, "edge.simulator", *flags.split()):
        wait_for(lambda: is_up(f"http://127.0.0.1:{port}"), True)
        yield f"http://127.0.0.1:{port}"


@pytest.mark.parametrize("version", ["0.4.0", pytest.param("0.5.0", marks=pytest.mark.long)])
def test_a_usage_file_keeps_its_rows_and_counts_towards_the_cap(version, model_url, tmp_path):
    released = release.source(version)
    listen = f"127.0.0.1:{free_port()}"
    dollar_a_token = {"input_price": 0, "output_price": 1_000_000, "usd_per_month": 3}
    fallback = {"url": model_url, "spending": dollar_a_token}
    model = {"name": "m", "servers": [f"http://127.0.0.1:{dead_port()}"], "fallback": fallback}
    config = tmp_path / "praxis.yaml"
    config.write_text(json.dumps({"listen": listen, "models": [model]}))

    def ask_twice(tree):
        body = {"model": "m", "max_tokens": 1, "messages": [{"role": "user", "content": "Hi"}]}
        with serving(tree, "edge", "-c", config), httpx.Client(trust_env=False, timeout=60) as client:
            wait_for(lambda: is_up(f"http://{listen}"), True)
            return [
                client.post(f"http://{listen}/v1/chat/completions", json=body).status_code for _ in range(2)
            ]

    def row(tree):
        (only,) = json.loads(output(tree, "edge", "usage", "--json", "-c", config))["usage"]
        return only

    assert ask_twice(released) == [200, 200]
    assert row(released).items() <= row(release.ROOT).items()
    assert ask_twice(release.ROOT) == [200, 503]
    assert row(release.ROOT)["usd"] == 3

    dollar_a_token["output_price"] = 500_000
    config.write_text(json.dumps({"listen": listen, "models": [model]}))
    (daily,) = json.loads(output(release.ROOT, "edge", "usage", "--daily", "--json", "-c", config))["usage"]
    # These releases did not record what their charges rest on, so the total has to be given.
    output(release.ROOT, "edge", "reprice", daily["day"], "m", "-c", config, "--usd", "1.5")
    assert ask_twice(released) == [200, 200]  # it can still share the file
    assert row(release.ROOT)["usd"] == 2.5


@pytest.mark.parametrize("version", release.newest_in_ci("0.6.0"))
def test_a_usage_file_keeps_what_each_person_has_spent_of_their_budget(version, model_url, tmp_path):
    released = release.source(version)
    listen = f"127.0.0.1:{free_port()}"
    server = {"url": model_url, "spending": {"input_price": 0, "output_price": 1_000_000}}
    settings = {"listen": listen, "keys_file": "keys.json", "usd_per_month": 3}
    config = tmp_path / "praxis.yaml"
    config.write_text(json.dumps({**settings, "models": [{"name": "m", "servers": [server]}]}))
    headers = {}
    for person in ("alice", "bob"):
        key = output(released, "edge", "key", "create", person, "-c", config).strip()
        headers[person] = {"Authorization": f"Bearer {key}"}

    def ask(tree, *people):
        url = f"http://{listen}/v1/chat/completions"
        body = {"model": "m", "max_tokens": 1, "messages": [{"role": "user", "content": "Hi"}]}
        with serving(tree, "edge", "-c", config), httpx.Client(trust_env=False, timeout=60) as client:
            wait_for(lambda: is_up(f"http://{listen}", headers["bob"]), True)
            return [client.post(url, json=body, headers=headers[person]).status_code for person in people]

    assert ask(released, "alice", "alice", "bob") == [200, 200, 200]
    assert ask(release.ROOT, "alice", "alice", "bob") == [200, 429, 200]
    assert ask(released, "alice", "bob", "bob") == [429, 200, 429]


@pytest.mark.parametrize("version", release.newest_in_ci("0.4.0"))
def test_a_sites_folder_goes_on_serving_with_its_spend(version, model_url, tmp_path, monkeypatch):
    released = release.source(version)  # `python -m` imports from the working directory first
    address = f"127.246.{os.getpid() % 250}.1"
    output(
        released,
        "grid.admin.main",
        "init",
        "east",
        "--dir",
        tmp_path,
        "--host",
        address,
        f"--model=m={model_url}",
    )
    site = HostSite(tmp_path / "east", address)
    site.set_budget()
    site.edit_network(metricsRefreshInterval="1s", admissionPolicy={"pressure": {"recoveryHoldDown": "1s"}})
    try:
        for cents, tree in enumerate((released, release.ROOT), 1):
            site.kill()
            monkeypatch.chdir(tree)
            site.start()
            wait_for(lambda: site.ask("m"), "ok")
            wait_for(site.cents, cents)
        await_status(["--dir", site.folder, "--probe"], 0, "m east ok")
    finally:
        site.kill()
