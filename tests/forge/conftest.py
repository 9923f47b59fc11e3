"""Keep test labs out of the developer's own lab registry and locks."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from forge.state import lock, registry


@pytest.fixture(autouse=True)
def own_host_directory(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> None:
    """Serve tests that do not set XDG_STATE_HOME. Labs of one name in two workers would lock each other out."""
    everybodys = lock.host_directory

    def folder() -> Path:
        return everybodys() if os.environ.get("XDG_STATE_HOME") else tmp_path_factory.getbasetemp() / "host"

    for module in (lock, registry):
        monkeypatch.setattr(module, "host_directory", folder)


@pytest.fixture
def brief_uptime(monkeypatch: pytest.MonkeyPatch) -> None:
    """Do not wait for a late crash, in tests whose fake programs have none."""
    monkeypatch.setenv("FORGE_MIN_UPTIME", "0.001")
