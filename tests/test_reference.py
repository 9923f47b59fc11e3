"""The generated reference describes everything that the source declares."""

import inspect
import re
import tomllib
from functools import cache
from pathlib import Path

import pytest

from edge.filters.registry import FILTERS
from grid.crd.schema import definitions
from tests.reference import PAGES, ROOT, VARIABLES, fields

VARIABLE = re.compile(
    r"""(?:env|environ)(?:\.get\(|\.setdefault\(|,\ )\s*"([A-Z][A-Z0-9_]+)"
    | (?:env|environ)\["([A-Z][A-Z0-9_]+)"\](?!\ =\ )
    | (?:getenv\(|envvar=)"(\w+)"
    | "(\w+)"\ in\ os\.environ
    | "((?:FORGE|GRID|PRAXIS)_[A-Z0-9_]+)"
    """,
    re.VERBOSE,
)
METRIC = re.compile(
    r'(?:counter|gauge|histogram|_count)\(\s*(?:metrics,\s*)?f?"(?:\{\w+\})?([\w:]+)",\s*f?"', re.IGNORECASE
)


@cache
def source():
    files = (file for package in ("forge", "grid", "edge", "e2e") for file in (ROOT / package).rglob("*.py"))
    return "\n".join(file.read_text("utf-8") for file in files)


def page(name):
    """The committed page; test_doc_examples.py checks that it is current."""
    return (ROOT / f"docs/reference/{name}.md").read_text("utf-8")


def listed(name):
    return set(re.findall(r"(?m)^\| `([^`]+)`", page(name)))


@pytest.mark.parametrize("name", PAGES)
def test_every_row_has_a_description(name):
    assert listed(name)
    assert [row for row in page(name).splitlines() if row.endswith("|  |")] == []


def test_every_program_is_on_the_command_and_variable_pages():
    programs = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["scripts"]
    for name in ("commands", "environment"):
        assert set(re.findall(r"(?m)^## (\S+)$", page(name))) == set(programs)


def test_every_variable_in_the_source_is_listed():
    used = {match[match.lastindex] for match in VARIABLE.finditer(source())}
    assert used - listed("environment") == set()
    assert {name for names in VARIABLES.values() for name in names} - used == set()


def test_every_metric_in_the_source_is_listed():
    """Names are compared by their end, since the source may format a prefix into them."""
    declared, shown = tuple(METRIC.findall(source())), listed("metrics")
    assert [end for end in declared if not any(name.endswith(end) for name in shown)] == []
    assert [
        name for name in shown if name.startswith(("praxis_", "grid_")) and not name.endswith(declared)
    ] == []


@pytest.mark.parametrize("name", {kind: name for name, kind in reversed([*FILTERS.items()])}.values())
def test_a_filter_lists_the_statuses_of_its_refusals(name):
    folder = Path(inspect.getfile(FILTERS[name])).parent
    code = "".join(file.read_text("utf-8") for file in folder.glob("*.py"))
    introduction = re.search(rf"## {name}\n\n(.+)", page("filters"))[1]
    assert set(re.findall(r"refuse\(\s*exchange,\s*(\d+)", code)) <= set(re.findall(r"\d+", introduction))


@pytest.mark.parametrize("crd", definitions(), ids=lambda crd: crd["spec"]["names"]["kind"])
def test_kubectl_explain_describes_every_field(crd):
    def undescribed(node, path):
        for name, field in node.get("items", node).get("properties", {}).items():
            if not field.get("description"):
                yield f"{path}.{name}"
            yield from undescribed(field, f"{path}.{name}")

    parts = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]
    assert [path for part in ("spec", "status") for path in undescribed(parts[part], part)] == []


def test_a_field_gets_only_its_own_note():
    model = {
        "description": "Summary.\n\na, b: shared.\nc: first line,\nnote: second line.",
        "properties": {name: {"type": "string"} for name in "abcd"},
    }
    assert [row[-1] for row in fields(model, {})] == [
        "Shared.",
        "Shared.",
        "First line,\nnote: second line.",
        "",
    ]
