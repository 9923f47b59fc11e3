"""A cluster's state directory and stored metadata."""

import stat
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from forge.host.clusters.state_files import ClusterDirectory, ClusterMetadata, cluster_names
from forge.plan.resources import Driver

ABOUT = ClusterMetadata(Driver.KIND, "forge-east", "lab", "0" * 32, "f" * 32, port=6443)


def test_state_files_round_trip_and_are_private(tmp_path: Path) -> None:
    folder = ClusterDirectory(tmp_path, "east")
    assert folder.read_metadata() is None
    for about in (ABOUT, replace(ABOUT, made=True, id="uid")):
        folder.write(about)
        assert folder.read_metadata() == about
    assert stat.S_IMODE(folder.path.stat().st_mode) == 0o700
    assert {p.name: stat.S_IMODE(p.stat().st_mode) for p in folder.path.iterdir()} == {"about.json": 0o600}
    assert list(cluster_names(tmp_path)) == ["east"]


@pytest.mark.parametrize(
    "text",
    ["", "{", "[]", "{}", '{"driver": "kind"}', '{"driver": "else", "full_name": "x"}', '{"more": 1}'],
)
def test_unreadable_metadata_counts_as_missing(tmp_path: Path, text: str) -> None:
    folder = ClusterDirectory(tmp_path, "east")
    folder.write_file("about.json", text.encode())
    assert folder.read_metadata() is None


def test_removing_the_last_cluster_removes_the_parent_directory(tmp_path: Path) -> None:
    east, west = ClusterDirectory(tmp_path, "east"), ClusterDirectory(tmp_path, "west")
    east.write(ABOUT)
    west.write(ABOUT)
    east.remove()
    east.remove()
    assert list(cluster_names(tmp_path)) == ["west"]
    west.remove()
    assert list(tmp_path.iterdir()) == []


def test_creation_is_safe_during_concurrent_removals(tmp_path: Path) -> None:
    def turn(name: str) -> None:
        for _ in range(100):
            ClusterDirectory(tmp_path, name).write(ABOUT)
            ClusterDirectory(tmp_path, name).remove()

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(turn, "abcd"))
    assert list(cluster_names(tmp_path)) == []
