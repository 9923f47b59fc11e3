"""`grid-admin status` tells the faults of a machine apart. Two sites run as processes, and the tests share them."""

import os
import subprocess
import sys
from contextlib import ExitStack, contextmanager, suppress

import pytest

from grid.reconcile.observe.model_lists import parse_list, served_names
from tests.grid.kit.chart_sites import admin
from tests.grid.kit.host_sites import HostSite, await_status, status, wait_for
from tests.kit.ports import free_port

BLOCK = f"127.249.{os.getpid() % 250}"


@pytest.fixture(scope="module")
def model_url():
    port = free_port()
    flags = f"--host 127.0.0.1 --port {port} --admin-port {free_port()} --models east-model,west-model"
    with subprocess.Popen(
        [sys.executable, "-m", "edge.simulator", *flags.split()], stdout=subprocess.DEVNULL
    ) as server:
        yield f"http://127.0.0.1:{port}"
        server.kill()


@contextmanager
def running(folder, address):
    site = HostSite(folder, address)
    with (folder / "operator.env").open("a") as settings:
        settings.write("GRID_PROBE_EVERY_S=0.3\n")
    site.edit_network(metricsRefreshInterval="1s")
    site.start()
    try:
        yield site
    finally:
        site.kill()


@pytest.fixture(scope="module")
def east(tmp_path_factory, model_url):
    folder = tmp_path_factory.mktemp("status") / "sites"
    admin(folder, f"init east --host {BLOCK}.1 --model east-model={model_url}")
    with running(folder / "east", f"{BLOCK}.1") as site:
        shows(site, 0, "east-model east ok")
        yield site


def shows(site, code, *phrases):
    return await_status(["--dir", site.folder], code, *phrases)


@contextmanager
def edited(path, old, new):
    text = path.read_text()
    assert old in text
    path.write_text(text.replace(old, new))
    try:
        yield
    finally:
        path.write_text(text)


@pytest.mark.slow
@pytest.mark.parametrize("place", [".", "sites", "sites/east", "sites/east/resources"])
def test_it_needs_no_flags(east, monkeypatch, place):
    home = east.folder.parents[1]
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.chdir(home / place)
    await_status([], 0, "Seen from east", "east-model east ok")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("file", "old", "new", "phrases"),
    [
        ("resources/providers.yaml", "endpoint:", "endpont:", ["not applied", "providers.yaml:", "endpont"]),
        ("resources/providers.yaml", "production", "prodution", ["needs the GridNetwork prodution"]),
        (
            "resources/providers.yaml",
            "- name: east-model",
            "- name: est",
            ["has no model est; it lists east-model"],
        ),
        ("edge.yaml", "filter: request_id", "filter: requestid", ["the edge gateway refused an edit"]),
        pytest.param(
            *(
                "resources/providers.yaml",
                "/health",
                "/helth",
                ["east-model east down", "/helth returned 404"],
            ),
            marks=pytest.mark.long,
        ),
    ],
)
def test_a_faulty_edit_is_named_until_it_is_undone(east, file, old, new, phrases):
    with edited(east.folder / file, old, new):
        shows(east, 1, *phrases)
    shows(east, 0)


@pytest.mark.slow
@pytest.mark.long
def test_another_sites_faults_are_told_apart(east, model_url):
    folder = east.folder.parent
    admin(folder, "request west")
    admin(folder, f"invite west --seed {east.address}:7946")
    admin(folder, f"join west --host {BLOCK}.2 --model west-model={model_url}")
    with running(folder / "west", f"{BLOCK}.2") as west:
        shows(east, 0, "west-model west ok")
        with edited(west.folder / "resources/providers.yaml", "/health", "/helth"):
            shows(east, 1, "a server of west-model fails its health checks there")
        west.kill("provider")
        shows(
            east,
            1,
            f"its operator is still listed as alive, but its gateway at {west.address}:8443 does not answer",
        )
        shows(west, 1, "the provider gateway is not running")
    shows(east, 1, "the site is stopped")
    assert " ok" not in shows(west, 1, "the operator is not running")
    with edited(folder / "grid.yaml", "revokedSites: []", "revokedSites: [west]"):
        admin(folder, "new-ca")
        with (folder / "grid.yaml").open("a") as values:
            values.writelines(f"    {line}\n" for line in (folder / "_ca/ca-2.crt").read_text().splitlines())
        admin(folder, "update-trust east")
    shows(east, 0, " revoked ", "(old) ok")


@pytest.mark.slow
@pytest.mark.long
def test_a_site_serves_its_own_model_without_hairpin_nat(tmp_path, model_url):
    admin(tmp_path, f"init home --host {BLOCK}.30 --listen {BLOCK}.3 --model east-model={model_url}")
    with running(tmp_path / "home", f"{BLOCK}.3") as home:
        wait_for(lambda: home.ask("east-model"), "ok")
        shows(home, 0)
        with edited(home.folder / "operator.env", "GRID_GATEWAY_LOCAL", "# "):  # as 0.4.0 wrote it
            home.kill("operator")
            home.start("operator")
            shows(
                home, 1, f"cannot reach its own provider gateway at {BLOCK}.30:8443", "east-model home down"
            )


@pytest.mark.slow
@pytest.mark.long
def test_a_site_restarts_on_a_full_disk_and_catches_up(tmp_path, model_url):
    disk = tmp_path / "full/state"
    disk.mkdir(parents=True)
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2m", "tmpfs", disk], check=False).returncode:
        pytest.skip("this machine lets this user mount nothing")
    with ExitStack() as stack:
        stack.callback(subprocess.run, ["umount", disk], check=True)
        admin(tmp_path, f"init full --host {BLOCK}.4 --model east-model={model_url}")
        admin(tmp_path, "request peer")
        admin(tmp_path, f"invite peer --seed {BLOCK}.4:7946")
        admin(tmp_path, f"join peer --host {BLOCK}.5")
        site = stack.enter_context(running(tmp_path / "full", f"{BLOCK}.4"))
        peer = stack.enter_context(running(tmp_path / "peer", f"{BLOCK}.5"))
        wait_for(lambda: (site.ask("east-model"), peer.ask("east-model")), ("ok", "ok"))
        site.kill()
        shows(peer, 1, "the site is stopped")
        with suppress(OSError):
            (disk / "filler").write_bytes(bytes(4 << 20))
        providers = site.folder / "resources/providers.yaml"
        providers.with_name("new.yaml").write_text(providers.read_text().replace("east-model", "west-model"))
        site.start()
        shows(site, 1, "is full", "No space left on device")
        shows(peer, 0, "east-model full ok")
        wait_for(lambda: (site.ask("east-model"), peer.ask("east-model")), ("ok", "ok"))
        (disk / "filler").unlink()
        shows(site, 0, "west-model full ok")
        wait_for(lambda: site.ask("west-model"), "ok")


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ([], "neither a machine's site nor a kubeconfig"),
        (["south"], "sites/south is no site of this machine"),
        (["--dir", "absent"], "absent is not a folder"),
        (["--kubeconfig", "absent"], "cannot read the cluster"),
    ],
)
def test_nothing_to_report_on_is_an_error(tmp_path, monkeypatch, flags, message):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("KUBECONFIG", raising=False)
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    code, output = status(*flags)
    assert code == 1
    assert message in output


@pytest.mark.parametrize(
    ("body", "names"),
    [
        (b'{"data": [{"id": "a", "owned_by": "vllm"}]}', {"a"}),
        (b'{"data": [{"id": "a:latest"}, {"id": "b:8b"}]}', {"a", "a:latest", "b:8b"}),
        (b'{"data": null}', set()),
        (b'{"data": [{"id": "a.gguf", "owned_by": "llamacpp"}]}', None),
    ],
)
def test_a_model_list_gives_the_names_that_a_server_takes(body, names):
    assert served_names(parse_list(body)) == names
