"""Volume updates are atomic and remove stale files."""

from pathlib import Path
from tempfile import TemporaryDirectory

from hypothesis import given, settings
from hypothesis import strategies as st

from forge.embedded.node.runtime.atomic_writer import project
from forge.embedded.node.runtime.volumes import VolumeFile


def files(**content: str) -> dict[str, VolumeFile]:
    return {name.replace("__", "/"): VolumeFile(text.encode(), 0o644) for name, text in content.items()}


def read(volume: Path) -> dict[str, str]:
    """Read the volume's files, skipping hidden names."""
    found: dict[str, str] = {}
    for place in volume.iterdir():
        if not place.name.startswith(".."):
            inner = [p for p in place.rglob("*") if p.is_file()] if place.is_dir() else [place]
            found |= {str(p.relative_to(volume)): p.read_text() for p in inner}
    return found


def test_an_update_is_one_atomic_swap(tmp_path: Path) -> None:
    assert project(tmp_path, files(a="1", b__c="2"))
    before = (tmp_path / "..data").readlink()
    assert not project(tmp_path, files(a="1", b__c="2"))
    assert (tmp_path / "..data").readlink() == before
    assert project(tmp_path, files(a="3"))
    assert read(tmp_path) == {"a": "3"}
    assert {p.name for p in tmp_path.iterdir()} == {"..data", (tmp_path / "..data").readlink().name, "a"}


def test_modes_are_kept_and_matter(tmp_path: Path) -> None:
    project(tmp_path, {"key": VolumeFile(b"x", 0o400)})
    assert (tmp_path / "key").stat().st_mode & 0o777 == 0o400
    assert project(tmp_path, {"key": VolumeFile(b"x", 0o440)})


def test_an_open_file_keeps_its_content_over_a_change(tmp_path: Path) -> None:
    project(tmp_path, files(a="old"))
    with (tmp_path / "a").open() as held:
        project(tmp_path, files(a="new"))
        assert held.read() == "old"
    assert (tmp_path / "a").read_text() == "new"


def test_no_path_leaves_the_volume(tmp_path: Path) -> None:
    volume = tmp_path / "volume"
    project(volume, {"../../out": VolumeFile(b"x", 0o644)})
    assert read(volume) == {"out": "x"}
    assert [p.name for p in tmp_path.iterdir()] == ["volume"]


NAMES = st.sampled_from(["a", "b", "c/d", "c/e"])


@settings(deadline=None, max_examples=40)
@given(st.lists(st.dictionaries(NAMES, st.text("xyz", max_size=3)), max_size=5))
def test_the_last_write_determines_the_contents(contents: list[dict[str, str]]) -> None:
    with TemporaryDirectory() as folder:
        for content in contents:
            project(
                Path(folder),
                {name: VolumeFile(text.encode(), 0o644) for name, text in content.items()},
            )
            assert read(Path(folder)) == content
