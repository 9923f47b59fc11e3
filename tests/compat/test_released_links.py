"""The pages that a release's charts, templates, messages and `explain` name are still there."""

import re

import pytest

from tests.kit import release

SHIPPED = ("forge", "grid", "edge", "e2e", "helm", "environments")
PAGE = re.compile(r"(?<![\w/])docs/[\w/-]+\.md")
DOCSTRING = re.compile(r'(?ms)^ *""".*?"""')


def pages_named_in(folder):
    """Docstrings and READMEs are left out, because they are read in a checkout that has its own manual."""
    for file in folder.rglob("*"):
        if file.is_file() and file.name != "README.md" and file.suffix != ".pyc":
            text = file.read_text("utf-8", errors="replace")
            yield from PAGE.findall(DOCSTRING.sub("", text))


@pytest.mark.slow
@pytest.mark.parametrize("version", release.COMMITS)
def test_a_page_that_a_release_names_exists(version):
    tree = release.source(version)
    for package in SHIPPED:
        missing = [page for page in pages_named_in(tree / package) if not (release.ROOT / page).exists()]
        assert missing == []
