"""Filter state survives reloads only while it is in use."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

import pytest

from edge.filters.context import FilterConfigError, FilterStateStore, SecretReader


@dataclass
class Count:
    value: int = 0


def test_state_is_the_same_for_the_same_place_and_type() -> None:
    kept = FilterStateStore()
    kept.begin()
    first = kept.get_or_create("main/a", Count, Count)
    kept.end()
    kept.begin()
    assert kept.get_or_create("main/a", Count, Count) is first
    assert kept.get_or_create("main/b", Count, Count) is not first
    assert kept.get_or_create("main/a", list, list) == []


def test_what_nobody_asked_for_is_forgotten_when_the_new_one_serves() -> None:
    kept = FilterStateStore()
    kept.begin()
    first = kept.get_or_create("main/a", Count, Count)
    kept.end()
    kept.begin()  # a configuration that is refused in the end
    kept.begin()
    assert kept.get_or_create("main/a", Count, Count) is first
    kept.begin()
    kept.end()
    kept.begin()
    assert kept.get_or_create("main/a", Count, Count) is not first


def test_files_are_remembered_also_when_they_are_missing(tmp_path: Path) -> None:
    files = SecretReader()
    (tmp_path / "a").write_bytes(b"x")
    assert files.read(str(tmp_path / "a")) == b"x"
    with pytest.raises(FilterConfigError, match="cannot be read") as unusable:
        files.read(str(tmp_path / "b"), "keys", 0)
    assert unusable.value.path == ("keys", 0)
    assert files.seen == {tmp_path / "a", tmp_path / "b"}
