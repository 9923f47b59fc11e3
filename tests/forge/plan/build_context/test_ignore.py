"""Matching paths against .dockerignore patterns."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from forge.plan.build_context.ignore import DockerIgnore


@pytest.mark.parametrize(
    ("text", "path", "hidden"),
    [
        pytest.param("", "a", False, id="nothing is named"),
        pytest.param("# a\n\n", "a", False, id="comments name nothing"),
        pytest.param("a", "a", True, id="a file"),
        pytest.param("a", "b/a", False, id="a name is of the context's own folder"),
        pytest.param("a", "a/b/c", True, id="a folder with all in it"),
        pytest.param("/a", "a", True, id="a leading slash is nothing"),
        pytest.param("./a/", "a/b", True, id="nor are dots and a last one"),
        pytest.param("*.pyc", "a.pyc", True, id="a star"),
        pytest.param("*.pyc", "b/a.pyc", False, id="a star stays in its folder"),
        pytest.param("**/*.pyc", "b/c/a.pyc", True, id="two stars do not"),
        pytest.param("**/*.pyc", "a.pyc", True, id="and may be none"),
        pytest.param("a/**", "a/b/c", True, id="two stars at the end"),
        pytest.param("?.md", "a.md", True, id="a question mark"),
        pytest.param("?.md", "ab.md", False, id="is one character"),
        pytest.param("*\n!keep", "keep", False, id="what is taken back"),
        pytest.param("*\n!keep", "lose", True, id="is all that is"),
        pytest.param("!keep\n*", "keep", True, id="the last one decides"),
        pytest.param("a\n!a/b", "a/b", False, id="one in a hidden folder is taken back"),
        pytest.param("a.b", "aXb", False, id="a dot is a dot"),
        pytest.param("*.py[cod]", "a.pyc", True, id="a character class"),
        pytest.param("[^a]", "a", False, id="a negated class"),
        pytest.param("[!a]", "a", True, id="an exclamation mark does not negate a class"),
        pytest.param("**/*.md\n!src", "src/a.md", True, id="a folder that was not hidden takes nothing back"),
        pytest.param("\\*", "a", False, id="an escaped star"),
        pytest.param("**.go", "b/a.go", True, id="two stars before a suffix"),
        pytest.param("**/cache", "a/b/cache/c", True, id="a folder at any depth"),
        pytest.param("README", "readme", False, id="case matters"),
        pytest.param("\ufeffa\r\nb\r\n", "a", True, id="BOM and CRLF"),
        pytest.param("[z-a]\n[[\nb\\\na", "a", True, id="bad patterns are skipped"),
    ],
)
def test_ignored_paths(text: str, path: str, hidden: bool) -> None:
    assert DockerIgnore.parse(text).excludes(path) is hidden


@pytest.mark.parametrize(
    ("text", "hidden"),
    [
        pytest.param("a", True, id="hidden"),
        pytest.param("b", False, id="not hidden"),
        pytest.param("a\n!a/b", False, id="something may be taken back"),
        pytest.param("*\n!b\n!ab/c", True, id="outside an allow-list"),
        pytest.param("*\n!*/b", False, id="a wildcard reaches in"),
        pytest.param("*\n!**/b", False, id="two stars reach in"),
        pytest.param("!a/b\na", True, id="excluded again later"),
    ],
)
def test_fully_ignored_directories(text: str, hidden: bool) -> None:
    assert DockerIgnore.parse(text).excludes_tree("a") is hidden


@given(st.text())
def test_arbitrary_patterns_parse(text: str) -> None:
    DockerIgnore.parse(text).excludes("a/b")


def joined(*segments: str) -> st.SearchStrategy[str]:
    return st.lists(st.sampled_from(segments), min_size=1, max_size=3).map("/".join)


RULES = st.lists(st.tuples(st.sampled_from(["", "!"]), joined("a", "b", "*", "**", "a*", "**b")).map("".join))


@pytest.mark.slow
@given(RULES, joined("a", "b", "ab"), joined("a", "b", "ab"))
def test_pruning_never_drops_an_included_file(rules: list[str], folder: str, file: str) -> None:
    ignore = DockerIgnore.parse("\n".join(rules))
    assert ignore.excludes(f"{folder}/{file}") or not ignore.excludes_tree(folder)
