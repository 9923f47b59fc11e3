"""The gateway keeps serving, and still sees changes, when a folder cannot be watched."""

import asyncio
import os

import pytest

from edge import overlay_reload
from edge.server import config_reload
from tests.edge.kit.in_process_gateway import edge, write
from tests.kit.eventually import soon

CONFIG = """
listeners: [{name: main, address: "127.0.0.1:0", filter_chains: [main]}]
filter_chains: [{name: main, filters: [{filter: static_response, status: %d}]}]
"""
# watchfiles raises RuntimeError when a watch fails after it has started.
errors = pytest.mark.parametrize("error", [PermissionError(), RuntimeError()])


def break_watches(monkeypatch, module, error):
    async def failing(*_, **__):
        await asyncio.sleep(0)
        raise error
        yield

    monkeypatch.setattr(module, "watch_folders", failing)


async def assert_changes_apply(folder, monkeypatch):
    monkeypatch.setattr(config_reload, "_POLL_MS", 20)
    async with edge(folder, CONFIG % 200, follow=True) as gateway:
        reloads = gateway.process.metrics.reloads
        await soon(lambda: reloads.value("unchanged") >= 1, "the first check")
        write(folder, CONFIG % 201)
        await soon(lambda: reloads.value("applied") >= 1, "applied")


@errors
async def test_the_configuration_is_polled_after_one_warning(tmp_path, monkeypatch, caplog, error):
    break_watches(monkeypatch, config_reload, error)
    await assert_changes_apply(tmp_path, monkeypatch)
    assert caplog.messages.count("cannot watch, polling instead") == 1


async def test_a_folder_that_cannot_be_listed_is_polled_and_others_are_watched(tmp_path, monkeypatch):
    access = os.access  # root may list any folder
    monkeypatch.setattr(os, "access", lambda path, mode: path != tmp_path and access(path, mode))
    files = frozenset([tmp_path / "keys.json", tmp_path.parent / "token"])
    assert config_reload.watched_folders(files) == (tmp_path.parent,)
    await assert_changes_apply(tmp_path, monkeypatch)


@errors
async def test_an_overlay_is_polled(tmp_path, monkeypatch, error):
    break_watches(monkeypatch, overlay_reload, error)
    monkeypatch.setattr(overlay_reload, "_POLL_S", 0.01)
    signal = overlay_reload._ChangeSignal()
    async with asyncio.TaskGroup() as group:
        watching = group.create_task(overlay_reload._watch(tmp_path, signal, 1))
        for _ in range(2):
            await soon(signal.event.is_set, "a poll")
            signal.event.clear()
        assert watching.cancel()


@pytest.mark.parametrize("name", ["notes.txt", ".notes.swp", "usage.db"])
async def test_a_busy_file_does_not_hide_a_change_that_has_no_event(tmp_path, name):
    (tmp_path / "praxis.yaml").symlink_to(write(tmp_path / "elsewhere", CONFIG % 200))
    async with edge(tmp_path, None, follow=True) as gateway:
        reloads = gateway.process.metrics.reloads
        await soon(lambda: reloads.value("unchanged") >= 1, "the first check")
        write(tmp_path / "elsewhere", CONFIG % 201)

        def write_and_check():
            (tmp_path / name).write_text("busy")
            return reloads.value("applied") >= 1

        await soon(write_and_check, "applied")


async def test_a_busy_swap_file_does_not_stop_the_checks_of_an_overlay(tmp_path):
    signal = overlay_reload._ChangeSignal()

    def write_and_check():
        (tmp_path / ".notes.swp").write_text("busy")
        return signal.event.is_set()

    async with asyncio.TaskGroup() as group:
        watching = group.create_task(overlay_reload._watch(tmp_path, signal, 1))
        await soon(write_and_check, "a check")
        assert watching.cancel()
