"""What a gateway has counted outlasts it, or the gateway says that it does not."""

import json

import httpx
import pytest

from edge.keys.key_store import create_key
from edge.main import main
from tests.edge.kit.gateway_process import gateway_process
from tests.grid.kit.paid_sites import PRICES, StandIn
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow


@pytest.fixture
def vendor():
    made = StandIn("vendor")  # each answer has two million tokens
    yield made
    made.stop()


def configure(folder, vendor, **settings):
    """Write a short form. Return its file, its admin port, and a function that sends a request."""
    folder.mkdir()
    port, admin = free_port(), free_port()
    config = {
        "listen": f"127.0.0.1:{port}",
        "admin": {"address": f"127.0.0.1:{admin}"},
        "keys_file": "keys.json",
        "models": [{"name": "chat", "servers": [{"url": vendor.url, "spending": PRICES}]}],
    }
    (folder / "praxis.yaml").write_text(json.dumps(config | settings))
    headers = {"x-api-key": create_key(folder / "keys.json", "alice")}

    def ask():
        url = f"http://127.0.0.1:{port}/v1/chat/completions"
        return httpx.post(
            url, json={"model": "chat"}, headers=headers, trust_env=False, timeout=60
        ).status_code

    return folder / "praxis.yaml", admin, ask


@pytest.mark.parametrize("workers", [1, 3])
def test_a_daily_quota_survives_a_restart(tmp_path, vendor, workers):
    file, admin, ask = configure(
        tmp_path / "a", vendor, tokens_per_day=5_000_000, runtime={"threads": workers}
    )
    for statuses in ([200, 200], [200, 429]):
        with gateway_process(file, admin) as gateway:
            assert [ask(), ask()] == statuses
            gateway.process.terminate()
            assert gateway.process.wait() == 0


def test_only_the_start_needs_a_writable_usage_file(tmp_path, vendor, capfd):
    file, _, _ = configure(tmp_path / "a", vendor, usage_file="missing/usage.db")
    assert main(["-t", "-c", str(file)]) == 0
    assert main(["-c", str(file)]) == 1
    assert "`usage_file: " in capfd.readouterr().err


@pytest.mark.parametrize("workers", [1, 2])
def test_a_failed_last_save_logs_the_totals_and_fails(tmp_path, vendor, workers):
    books = tmp_path / "books"
    books.mkdir()
    settings = {"usage_file": str(books / "usage.db"), "runtime": {"threads": workers}}
    file, admin, ask = configure(tmp_path / "a", vendor, **settings)
    with gateway_process(file, admin) as gateway:
        books.rename(tmp_path / "gone")
        assert ask() == 200
        gateway.process.terminate()
        assert gateway.process.wait() == 1
        (line,) = gateway.lines("usage was lost")
    assert (line["model"], "lacks 2.000000 USD" in line["note"]) == ("chat", True)
