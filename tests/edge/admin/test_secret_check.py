"""A missing key file fails readiness while the loaded keys keep working."""

from pathlib import Path

import httpx
import pytest

from edge import serve
from edge.admin.secret_check import find_missing_secrets
from tests.edge.kit.in_process_gateway import edge
from tests.kit.eventually import soon

# The key is "key".
KEYS = """{"keys": [{"sha256": "2c70e12b7a0646f92279f427c7b38e7334d8e5389cff167a1dc30e73f826b683", "tenant": "acme"}]}"""
TEXT = """
listeners:
  - {name: main, address: "127.0.0.1:0", filter_chains: [main]}
filter_chains:
  - name: main
    filters:
      - {filter: api_key_auth, file: keys/keys.json}
      - {filter: static_response, status: 200}
"""


def test_an_unreadable_secret_is_reported_as_lost(tmp_path: Path) -> None:
    there, empty, gone = tmp_path / "there", tmp_path / "empty", tmp_path / "folder" / "gone"
    there.write_text("x")
    empty.touch()
    assert find_missing_secrets([there, empty, gone]) == (empty, gone)


async def test_a_key_file_is_removed_and_restored(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(serve, "READINESS_INTERVAL_S", 0.02)
    keys = tmp_path / "keys" / "keys.json"
    keys.parent.mkdir()
    keys.write_text(KEYS)
    async with edge(tmp_path, TEXT, follow=True) as made, httpx.AsyncClient(timeout=20) as client:
        readiness = made.readiness
        assert readiness is not None
        assert readiness.reasons() == ()
        keys.rename(tmp_path / "aside")
        await soon(lambda: readiness.reasons() == ("auth_missing",), "withdrawn")
        answer = await client.get(made.url(), headers={"Authorization": "Bearer key"})
        assert answer.status_code == 200
        keys.write_text("wrong for every gateway")
        await soon(lambda: readiness.reasons() == (), "ready again")
