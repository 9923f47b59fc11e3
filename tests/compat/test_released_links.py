"""The pages that a release's charts, templates, messages and `explain` name exist, or the site redirects them."""

import re

import pytest
import yaml

from tests.kit import release

pytestmark = pytest.mark.slow

SHIPPED = ("forge", "grid", "edge", "e2e", "helm", "environments")
PAGE = re.compile(r"(?<![\w/])docs/[\w/-]+\.md")
DOCSTRING = re.compile(r'(?ms)^ *""".*?"""')


def pages_named_in(folder):
    """Docstrings and READMEs are left out, because they are read in a checkout that has its own manual."""
    for file in folder.rglob("*"):
        if file.is_file() and file.name != "README.md" and file.suffix != ".pyc":
            text = file.read_text("utf-8", errors="replace")
            yield from PAGE.findall(DOCSTRING.sub("", text))


def redirects():
    """Map each former page to its present one, as paths in the repository."""
    _search, plugin = yaml.load((release.ROOT / "mkdocs.yml").read_text(), yaml.BaseLoader)["plugins"]
    moves = plugin["redirects"]["redirect_maps"]
    return {f"docs/{old}": f"docs/{new.partition('#')[0]}" for old, new in moves.items()}


@pytest.mark.parametrize("version", release.VERSIONS)
def test_a_page_that_a_release_names_can_be_reached(version):
    moved = redirects()
    for package in SHIPPED:
        pages = {moved.get(page, page) for page in pages_named_in(release.source(version) / package)}
        assert [page for page in pages if not (release.ROOT / page).exists()] == []
