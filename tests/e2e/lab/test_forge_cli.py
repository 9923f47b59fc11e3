"""Forge's output is held back until it matters, and a cancelled run stops Forge."""

import secrets
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from e2e.lab.forge_cli import ForgeCli, ForgeCommandFailed
from forge.api import open_lab
from tests.kit.eventually import eventually

pytestmark = pytest.mark.slow


LAB = """
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: attached-%s}
spec:
  runtime: {}
  images: [{name: "idle:dev", process: []}]
  services:
    - name: idle
      image: idle:dev
      args: [sh, -c, 'touch %s; exec sleep 600']
"""
NEVER_READY = "      healthCheck: {type: tcp, port: 8080, interval: 1s, timeout: 1s, retries: %d}\n      network: environment\n"


@pytest.fixture
def forge(tmp_path):
    (tmp_path / "forge.yaml").write_text(LAB % (secrets.token_hex(3), tmp_path / "started"))
    forge = ForgeCli(open_lab(tmp_path, runtime="embedded").command())
    yield forge
    forge("down")


@pytest.mark.long
def test_a_quiet_command_prints_only_when_it_fails(forge, capfd, tmp_path):
    forge.run_attached("up", quiet=True)
    assert capfd.readouterr() == ("", "")
    (tmp_path / "forge.yaml").write_text((tmp_path / "forge.yaml").read_text() + NEVER_READY % 1)
    with pytest.raises(ForgeCommandFailed):
        forge.run_attached("up", quiet=True)
    assert "service/idle" in capfd.readouterr().err


def test_cancelling_interrupts_forge(forge, tmp_path):
    (tmp_path / "forge.yaml").write_text((tmp_path / "forge.yaml").read_text() + NEVER_READY % 60)
    cancel = threading.Event()
    with ThreadPoolExecutor() as pool:
        running = pool.submit(forge.run_attached, "up", cancel=cancel)
        eventually((tmp_path / "started").exists)
        cancel.set()
    assert running.exception().code == 143
