"""A machine serves a real Ollama, which has neither /health nor /metrics."""

import os
import subprocess

import pytest

from tests.grid.kit.chart_sites import admin
from tests.grid.kit.host_sites import HostSite, await_status, edit_yaml, wait_for
from tests.kind import fetch
from tests.kit.ports import free_port

pytestmark = [pytest.mark.llama, pytest.mark.long]


@pytest.fixture
def ollama(tmp_path):
    """The URL of an Ollama with the model `smol`."""
    if reason := fetch.unsupported():
        pytest.skip(reason)
    try:
        binary = fetch.ollama()
        (tmp_path / "Modelfile").write_text(f"FROM {fetch.model()}\nPARAMETER num_thread 1\n")
    except fetch.CannotFetch as error:
        pytest.skip(f"{error}; `make test-real` installs it")
    address = f"127.0.0.1:{free_port()}"
    env = {"HOME": str(tmp_path), "OLLAMA_HOST": address, "OLLAMA_NO_CLOUD": "1"}
    with subprocess.Popen([binary, "serve"], env=env) as server:
        try:
            wait_for(lambda: subprocess.call([binary, "list"], env=env), 0)
            subprocess.run([binary, "create", "smol"], env=env, cwd=tmp_path, check=True)
            yield f"http://{address}"
        finally:
            server.terminate()


def test_a_machine_serves_it_and_names_a_model_that_was_not_pulled(tmp_path, ollama):
    address = f"127.247.{os.getpid() % 250}.1"
    models = f"--model smol={ollama}/v1 --model smol:latest={ollama} --model absent={ollama}"
    admin(tmp_path / "sites", f"init east --host {address} {models}")
    site = HostSite(tmp_path / "sites/east", address)
    site.start()
    try:
        wait_for(lambda: (site.ask("smol"), site.ask("smol:latest")), ("ok", "ok"))
        await_status(["--dir", site.folder], 1, "smol east ok", "smol:latest east ok", "has no model absent")
    finally:
        site.kill()


def test_a_new_model_is_served_without_an_edit(tmp_path, ollama):
    address = f"127.247.{os.getpid() % 250}.2"
    admin(tmp_path / "sites", f"init east --host {address} --model smol={ollama}")
    site = HostSite(tmp_path / "sites/east", address)
    discovery = {"models": [], "modelDiscovery": {"openAiModels": {}}}
    edit_yaml(site.folder / "resources/providers.yaml", lambda provider: provider["spec"].update(discovery))
    env = {"HOME": str(tmp_path), "OLLAMA_HOST": ollama}
    site.start()
    try:
        wait_for(lambda: site.ask("smol"), "ok")
        subprocess.run([fetch.ollama(), "cp", "smol", "second:8b"], env=env, check=True)
        wait_for(lambda: site.ask("second:8b"), "ok")
        await_status(["--dir", site.folder, "--probe"], 0, "second:8b east ok")
        subprocess.run([fetch.ollama(), "rm", "second:8b"], env=env, check=True)
        wait_for(lambda: "model_not_found" in site.ask("second:8b"), True)
        assert "second" not in await_status(["--dir", site.folder], 0)
    finally:
        site.kill()
