"""Keep test labs out of the developer's own lab registry and locks."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from forge.state import lock, registry


@pytest.fixture(autouse=True, scope="module")
def own_host_directory(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Serve tests that do not set XDG_STATE_HOME. Labs of one name in two workers would lock each other out."""
    everybodys = lock.host_directory

    def folder() -> Path:
        return everybodys() if os.environ.get("XDG_STATE_HOME") else tmp_path_factory.getbasetemp() / "host"

    with pytest.MonkeyPatch.context() as patch:
        for module in (lock, registry):
            patch.setattr(module, "host_directory", folder)
        yield


@pytest.fixture
def brief_uptime(monkeypatch: pytest.MonkeyPatch) -> None:
    """Do not wait for a late crash, in tests whose fake programs have none."""
    monkeypatch.setenv("FORGE_MIN_UPTIME", "0.001")


@pytest.fixture
def no_fsync(monkeypatch: pytest.MonkeyPatch) -> None:
    """Do not wait for the disk, in tests that run many commands on a fake machine, which never loses power."""
    monkeypatch.setattr(os, "fsync", lambda _: None)
