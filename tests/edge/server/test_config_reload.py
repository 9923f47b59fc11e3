"""Configuration hot reload detects every way of replacing a file."""

import asyncio
import errno
import socket
from collections.abc import AsyncGenerator
from pathlib import Path
from typing import Any

import httpx
import pytest

from edge.folder_watch import watch_folders
from edge.server import config_reload
from edge.server.config_reload import watched_folders
from edge.server.runtime_config import RuntimeConfig
from tests.edge.kit.in_process_gateway import edge, write
from tests.kit import backends
from tests.kit.eventually import soon
from tests.kit.overlays import candidate, current

SECRET = """
listeners:
  - {{name: main, address: "127.0.0.1:0", filter_chains: [main]}}
filter_chains:
  - name: main
    filters:
      - {{filter: router, routes: [{{path_prefix: /, cluster: sim}}]}}
      - filter: credential_inject
        credentials: [{{name: sim, file: secret/token}}]
        default: default/sim/token
      - filter: load_balancer
        clusters: [{{name: sim, endpoints: ["127.0.0.1:{port}"]}}]
"""
OVERLAY = """
listeners:
  - {name: main, address: "127.0.0.1:0", filter_chains: [main]}
filter_chains:
  - name: main
    filters:
      - {filter: json_body_field, field: model, header: X-Model}
      - {filter: grid_route, overlay_file: grid/grid-config.json}
      - {filter: load_balancer, clusters: [{name: sim, endpoints: ["127.0.0.1:9"]}]}
"""
PLAIN = """
listeners:
  - {{name: main, address: "127.0.0.1:0", filter_chains: [main]}}
filter_chains:
  - name: main
    filters: [{{filter: static_response, status: 200, body: "{body}"}}]
"""


async def test_a_replaced_file(tmp_path: Path) -> None:
    async with edge(tmp_path, PLAIN.format(body="one"), follow=True) as made:
        write(tmp_path, PLAIN.format(body="two"))
        await soon(lambda: made.process.metrics.reloads.value("applied") == 1, "applied")


async def test_a_projected_volume(tmp_path: Path) -> None:
    """As a kubelet does it: the file is a link into `..data`, itself a link that is replaced."""
    for version in ("one", "two"):
        (tmp_path / f"..{version}").mkdir()
        write(tmp_path / f"..{version}", PLAIN.format(body=version))
    (tmp_path / "..data").symlink_to("..one")
    (tmp_path / "praxis.yaml").symlink_to("..data/praxis.yaml")
    async with edge(tmp_path, None, follow=True) as made:
        (tmp_path / "..data_tmp").symlink_to("..two")
        (tmp_path / "..data_tmp").replace(tmp_path / "..data")
        await soon(lambda: made.process.metrics.reloads.value("applied") == 1, "applied")


async def test_a_secret_that_was_renewed(tmp_path: Path) -> None:
    (tmp_path / "secret").mkdir()
    token = tmp_path / "secret" / "token"
    token.write_text("old")
    async with (
        backends.backend() as backend,
        edge(tmp_path, SECRET.format(port=backend.port), follow=True) as made,
    ):
        (tmp_path / "secret" / "new").write_text("new")
        (tmp_path / "secret" / "new").replace(token)
        await soon(lambda: made.process.metrics.reloads.value("applied") == 1, "applied")
        async with httpx.AsyncClient(timeout=20) as client:
            await client.get(made.url())
    assert backend.received[0].fields[b"authorization"] == b"Bearer new"


async def test_a_reload_signal_with_no_changes(tmp_path: Path) -> None:
    async with edge(tmp_path, PLAIN.format(body="one"), follow=True) as made:
        made.reloader.request_reload()
        await soon(lambda: made.process.metrics.reloads.value("unchanged") > 0, "unchanged")
        assert made.process.metrics.reloads.value("applied") == 0


async def test_polling_detects_a_change_without_an_event(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A watch stops delivering events once its folder is moved."""
    monkeypatch.setattr(config_reload, "_POLL_MS", 50)
    async with edge(tmp_path / "a", PLAIN.format(body="one"), follow=True) as made:
        (tmp_path / "a").rename(tmp_path / "gone")
        (tmp_path / "a").mkdir()
        write(tmp_path / "a", PLAIN.format(body="two"))
        await soon(lambda: made.process.metrics.reloads.value("applied") == 1, "applied")


async def test_a_file_replaced_while_it_is_built_is_built_again(tmp_path: Path) -> None:
    async with edge(tmp_path, PLAIN.format(body="one")) as made:
        build = made.reloader.build

        def overtaken(before: RuntimeConfig) -> RuntimeConfig:
            found = build(before)
            made.reloader.build = build
            write(tmp_path, PLAIN.format(body="three"))
            return found

        made.reloader.build = overtaken
        write(tmp_path, PLAIN.format(body="two"))
        assert await made.reloader.reload()
        assert made.reloader.requested.is_set()
        assert await made.reloader.reload()
        async with httpx.AsyncClient(timeout=20) as client:
            assert (await client.get(made.url())).text == "three"


async def test_an_internal_error_during_reload_does_not_stop_serving(tmp_path: Path) -> None:
    async with edge(tmp_path, PLAIN.format(body="one")) as made:

        def trip(_: RuntimeConfig) -> RuntimeConfig:
            raise KeyError("ours")

        made.reloader.build = trip
        write(tmp_path, PLAIN.format(body="two"))
        assert not await made.reloader.reload()
        assert made.reloader.last_rejection == "cannot be built: KeyError"
        async with httpx.AsyncClient(timeout=20) as client:
            assert (await client.get(made.url())).text == "one"


async def test_polling_is_used_when_watches_are_exhausted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    refused = []

    def stingy(*folders: Path, force_polling: bool, **options: Any) -> AsyncGenerator[bool]:
        if not force_polling:
            refused.append(folders)
            raise OSError(errno.ENOSPC, "no watches left")
        return watch_folders(*folders, force_polling=True, **options)

    monkeypatch.setattr(config_reload, "watch_folders", stingy)
    monkeypatch.setattr(config_reload, "_POLL_MS", 200)
    async with edge(tmp_path, PLAIN.format(body="one"), follow=True) as made:
        write(tmp_path, PLAIN.format(body="two"))
        await soon(lambda: made.process.metrics.reloads.value("applied") == 1, "applied")
    assert len(refused) == 1


async def test_a_rejected_reload_is_logged_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(config_reload, "_POLL_MS", 20)
    async with edge(tmp_path, PLAIN.format(body="one"), follow=True) as made:
        write(tmp_path, "nonsense: 1")
        await soon(lambda: made.reloader.rejections == 1, "refused")
        write(tmp_path, PLAIN.format(body="two"))
        await soon(lambda: made.process.metrics.reloads.value("applied") == 1, "applied")
    assert made.reloader.rejections == 1


async def test_a_rejection_is_logged_once_per_content_and_on_each_explicit_reload(tmp_path: Path) -> None:
    """Unrelated changes in the folder do not repeat the message."""
    async with edge(tmp_path, PLAIN.format(body="one")) as made:
        seen = []
        for content in (SECRET.format(port=9), None, None, "nonsense: 2", None, None):
            if content is not None:
                write(tmp_path, content)
            assert not await made.reloader.reload()
            seen.append(made.reloader.rejections)
        assert seen == [1, 1, 1, 2, 2, 2]
        made.reloader.request_reload()
        assert not await made.reloader.reload()
        assert made.reloader.rejections == 3


@pytest.mark.parametrize(
    ("text", "missing", "content"),
    [
        pytest.param(SECRET.format(port=9), "secret/token", b"new", id="a secret"),
        pytest.param(OVERLAY, "grid/grid-config.json", current([candidate()]), id="an overlay"),
    ],
)
async def test_a_rejected_configuration_is_retried_when_its_missing_file_appears(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str, missing: str, content: bytes
) -> None:
    """The missing file may appear in any folder; the configuration need not be touched again."""
    monkeypatch.setattr(config_reload, "_POLL_MS", 50)
    file = tmp_path / missing
    file.parent.mkdir()
    async with edge(tmp_path, PLAIN.format(body="one"), follow=True) as made:
        write(tmp_path, text)
        await soon(lambda: made.reloader.rejections == 1, "refused")
        assert str(file) in str(made.reloader.last_rejection)
        new = file.with_name(".new")
        new.write_bytes(content)
        new.replace(file)
        # A configuration that names a new file is applied twice in quick succession, so no count is awaited.
        await soon(lambda: not made.reloader.is_rejected(), "applied")
        assert made.process.metrics.reloads.value("applied") >= 1
        assert made.reloader.rejections == 1


async def test_an_address_that_was_taken_is_tried_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(config_reload, "_POLL_MS", 50)
    async with edge(tmp_path, PLAIN.format(body="one"), follow=True) as made:
        with socket.create_server(("127.0.0.1", 0)) as taken:
            port = taken.getsockname()[1]
            write(tmp_path, PLAIN.format(body="two").replace("127.0.0.1:0", f"127.0.0.1:{port}"))
            await soon(lambda: made.reloader.rejections == 1, "refused")
        await soon(lambda: made.process.metrics.reloads.value("applied") == 1, "applied")
        assert made.reloader.rejections == 1


def test_folders_are_watched_each_once(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    files = frozenset({tmp_path / "a" / "x", tmp_path / "a" / "y", tmp_path / "gone" / "z"})
    assert watched_folders(files) == (tmp_path / "a",)


async def test_a_watcher_that_is_cancelled_while_it_reads_files_is_closed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    watchers, is_reading = [], asyncio.Event()

    def kept(*folders: Path, **options: Any) -> AsyncGenerator[bool]:
        watchers.append(watch_folders(*folders, **options))  # so that no finalizer closes it
        return watchers[-1]

    async def read_forever(_: config_reload.ConfigReloader) -> None:
        is_reading.set()
        await asyncio.Event().wait()

    monkeypatch.setattr(config_reload, "watch_folders", kept)
    monkeypatch.setattr(config_reload.ConfigReloader, "_differs", read_forever)
    async with edge(tmp_path, PLAIN.format(body="one"), follow=True):
        await soon(lambda: watchers)
        write(tmp_path, PLAIN.format(body="two"))
        await is_reading.wait()
    assert [watcher.ag_frame for watcher in watchers] == [None]
