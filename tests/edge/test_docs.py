"""The documented configuration loads, and every option is documented."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import get_args

from pydantic import BaseModel

from edge.config.model import FilterEntry, Gateway
from edge.filters.registry import FILTERS
from edge.simulator.faults import KINDS
from tests.edge.kit.in_process_gateway import built, write
from tests.kit.guides import read

DOCS = Path(__file__).parents[2] / "docs" / "reference"


def test_the_whole_file_loads(tmp_path: Path) -> None:
    found = re.search(r"```yaml\n(.*?)```", read("docs/guides/gateway/full-form.md"), re.DOTALL)
    assert found is not None
    assert set(built(write(tmp_path, found[1])).clusters) == {"models"}


def test_the_reference_has_every_filter_and_option() -> None:
    sections = dict(re.findall(r"(?ms)^## (\w+)\n(.*?)(?=^## |\Z)", (DOCS / "filters.md").read_text()))
    assert set(FILTERS) <= set(sections)
    for name, kind in FILTERS.items():
        section = sections["grid_route" if name == "intelligent_route" else name]
        assert [option for option in kind.config.model_fields if f"`{option}`" not in section] == [], name


def test_the_options_common_to_all_filters_are_named() -> None:
    text = read("docs/guides/gateway/full-form.md")
    assert [key for key in FilterEntry.model_fields if key != "filter" and f"`{key}`" not in text] == []


def test_every_other_key_is_named() -> None:
    text = (DOCS / "gateway-config.md").read_text()
    named = set(re.findall(r"\w+", text))
    assert sorted(set(_keys(Gateway)) - named) == []


def _keys(model: type[BaseModel]) -> Iterator[str]:
    """Collect the keys of *model* and its nested models."""
    for name, field in model.model_fields.items():
        yield name
        for inner in _models(field.annotation):
            yield from _keys(inner)


def _models(annotation: object) -> Iterator[type[BaseModel]]:
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        yield annotation
    for inner in get_args(annotation):
        yield from _models(inner)


def test_every_fault_is_named() -> None:
    text = read("docs/guides/grid/labs.md#the-simulator")
    assert all(f"| `{kind}` |" in text for kind in KINDS)
