"""Keep test labs out of the developer's own lab registry."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from forge.state import registry


@pytest.fixture(autouse=True)
def own_registry(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> None:
    """Use a temporary lab registry, so tests that do not set XDG_STATE_HOME leave the user's untouched."""
    everybodys = registry._folder

    def folder() -> Path:
        return everybodys() if os.environ.get("XDG_STATE_HOME") else tmp_path_factory.getbasetemp() / "noted"

    monkeypatch.setattr(registry, "_folder", folder)
