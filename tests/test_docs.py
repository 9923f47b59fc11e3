"""Links and source paths in the documentation point at files and headings that exist."""

import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kit import guides

ROOT = Path(__file__).parents[1]
PATTERNS = ("README.md", "CONTRIBUTING.md", "SECURITY.md", "docs/**/*.md", "environments/*/README.md")
PAGES = sorted(page for pattern in PATTERNS for page in ROOT.glob(pattern))
each_page = pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))


def anchors(page: Path) -> set[str]:
    headings = re.findall(r"(?m)^#+ (.+)", page.read_text("utf-8"))
    explicit = set(re.findall(r'<a (?:id|name)="([\w-]+)"', page.read_text("utf-8")))
    return explicit | {guides.anchor(heading) for heading in headings}


@each_page
def test_relative_links_resolve(page: Path) -> None:
    for path, anchor in re.findall(r"\]\(([\w./-]*)(?:#([\w-]+))?\)", page.read_text("utf-8")):
        target = page.parent / path if path else page
        assert target.exists()
        assert not anchor or anchor in anchors(target)


@each_page
def test_source_paths_exist(page: Path) -> None:
    paths = re.findall(r"`((?:forge|grid|edge|e2e|tests)/[\w./-]*)`", page.read_text("utf-8"))
    assert [path for path in paths if not (ROOT / path).exists()] == []


def sources() -> Iterator[Path]:
    """The project's files outside the manual. A source archive has no git to list them."""
    for folder, children, names in os.walk(ROOT):
        if "pyvenv.cfg" in names or Path(folder) == ROOT / "docs":
            children.clear()
            continue
        children[:] = [name for name in children if name in (".ci", ".github") or name[0] not in "._"]
        yield from filter(Path.is_file, (Path(folder, name) for name in names))


def test_pages_named_outside_the_manual_exist() -> None:
    contents = map(Path.read_bytes, sources())
    lines = b"\n".join(data for data in contents if b"docs/" in data and b"\0" not in data).decode()
    named = set(re.findall(r"(?<![\w/])(?:\.\./)*(docs/[\w/-]+\.\w+)(?:#([\w-]+))?", lines))
    assert named
    assert [path for path, _ in named if not (ROOT / path).exists()] == []
    assert [(path, anchor) for path, anchor in named if anchor and anchor not in anchors(ROOT / path)] == []


def test_the_readmes_lab_is_an_excerpt_of_its_template() -> None:
    template = iter(guides.read("environments/two-clusters/forge.yaml").splitlines())
    excerpt = guides.blocks("README.md#bring-up-clusters", "yaml")[0].splitlines()
    assert [line for line in excerpt if f"  {line}" not in template] == []
