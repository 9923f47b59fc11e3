"""Filter state survives reloads only while it is in use."""

from dataclasses import dataclass
from pathlib import Path

import pytest

from edge.filters.context import FilterStateStore
from edge.filters.secret_reader import FilterConfigError, SecretReader


@dataclass
class Count:
    value: int = 0


def test_state_is_keyed_by_position_and_type() -> None:
    kept = FilterStateStore()
    kept.begin()
    first = kept.get_or_create("main/a", Count, Count)
    kept.end()
    kept.begin()
    assert kept.get_or_create("main/a", Count, Count) is first
    assert kept.get_or_create("main/b", Count, Count) is not first
    assert kept.get_or_create("main/a", list, list) == []


def test_unused_state_is_dropped_after_a_reload() -> None:
    kept = FilterStateStore()
    kept.begin()
    first = kept.get_or_create("main/a", Count, Count)
    kept.end()
    kept.begin()  # a reload that is later rejected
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
