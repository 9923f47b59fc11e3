"""A file that changes while the gateway starts is read again, and nothing else causes a reload."""

import os

import pytest

from edge.keys.key_store import create_key, revoke_keys
from edge.server import build
from tests.edge.kit.in_process_gateway import edge
from tests.kit.certs import Authority

CONFIG = """
listeners:
  - name: main
    address: "127.0.0.1:0"
    filter_chains: [main]
    tls: {certificates: [{cert_path: tls.crt, key_path: tls.key}]}
filter_chains:
  - name: main
    filters:
      - {filter: api_key_auth, file: keys.json}
      - {filter: router, routes: [{path_prefix: /, cluster: sim}]}
      - {filter: credential_inject, credentials: [{name: sim, file: token}], default: default/sim/token}
      - filter: load_balancer
        clusters: [{name: sim, endpoints: ["127.0.0.1:9"], tls: {sni: sim, ca: {ca_path: upstream.crt}}}]
"""


def issue(folder):
    leaf = Authority(folder).leaf("127.0.0.1")
    leaf.certificate.replace(folder / "tls.crt")
    leaf.key.replace(folder / "tls.key")


def list_a_revocation(folder):
    (folder / "keys.json.revoked").write_text("0" * 64)


def after_reading(monkeypatch, change):
    def last_step(*_):
        monkeypatch.undo()
        change()

    monkeypatch.setattr(build, "_status_tls", last_step)


@pytest.fixture
def folder(tmp_path):
    create_key(tmp_path / "keys.json", "alice")
    (tmp_path / "token").write_text("old")
    Authority(tmp_path, "upstream")
    issue(tmp_path)
    return tmp_path


@pytest.mark.parametrize(
    ("change", "reloads"),
    [
        pytest.param(lambda folder: revoke_keys(folder / "keys.json", "alice"), True, id="a revoked key"),
        pytest.param(list_a_revocation, True, id="the first revocation alone"),
        pytest.param(lambda folder: (folder / "token").write_text("new"), True, id="a credential"),
        pytest.param(issue, True, id="a certificate"),
        pytest.param(lambda folder: Authority(folder, "upstream"), True, id="an upstream's CA"),
        pytest.param(lambda folder: (folder / "token").write_text("old"), False, id="the same content"),
        pytest.param(lambda folder: (folder / "other").write_text("new"), False, id="another file"),
    ],
)
async def test_a_change_just_after_the_files_were_read(folder, monkeypatch, change, reloads):
    after_reading(monkeypatch, lambda: change(folder))
    async with edge(folder, CONFIG) as gateway:
        assert await gateway.reloader.reload() == reloads
        assert gateway.reloader.rejections == 0


@pytest.mark.parametrize(
    ("name", "reloads", "rejections"), [("keys.json.revoked", True, 0), ("token", False, 1)]
)
@pytest.mark.parametrize("is_starting", [True, False])
async def test_a_deleted_file_has_the_same_effect_as_later(
    folder, monkeypatch, is_starting, name, reloads, rejections
):
    list_a_revocation(folder)
    if is_starting:
        after_reading(monkeypatch, (folder / name).unlink)
    async with edge(folder, CONFIG) as gateway:
        if not is_starting:
            (folder / name).unlink()
        assert await gateway.reloader.reload() == reloads
        assert gateway.reloader.rejections == rejections


async def test_a_secret_from_a_pipe_is_not_read_again(folder):
    reading, writing = os.pipe()
    with os.fdopen(reading):
        os.write(writing, b"once")
        os.close(writing)
        async with edge(folder, CONFIG.replace("file: token", f"file: /dev/fd/{reading}")) as gateway:
            assert not await gateway.reloader.reload()
            assert gateway.reloader.rejections == 0
