"""The documented configuration loads, and every option is documented."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import get_args

from pydantic import BaseModel

from edge.config.model import FilterEntry, Gateway
from edge.filters.registry import FILTERS
from edge.simulator.faults import KINDS
from tests.kit.edges import built, write

DOCS = Path(__file__).parents[2] / "docs" / "reference"


def test_the_whole_file_loads(tmp_path: Path) -> None:
    found = re.search(r"```yaml\n(.*?)```", (DOCS / "gateway.md").read_text(), re.DOTALL)
    assert found is not None
    assert set(built(write(tmp_path, found[1])).clusters) == {"models"}


def test_every_filter_and_every_option_is_named() -> None:
    text = (DOCS / "gateway.md").read_text()
    rows = dict(re.findall(r"^\| `(\w+)`[^|]*\|(.*)\|", text, re.MULTILINE))
    assert set(FILTERS) <= set(rows)
    for name, kind in FILTERS.items():
        for option in kind.config.model_fields:
            row = rows["grid_route" if name == "intelligent_route" else name]
            stem = option.partition("_")[0] if name == "headers" else option
            assert stem in row, f"{name}: {option}"
    for common in set(FilterEntry.model_fields) - {"filter"}:
        assert f"`{common}`" in text


def test_every_other_key_is_named() -> None:
    text = (DOCS / "gateway.md").read_text()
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
    text = (DOCS / "simulator.md").read_text()
    assert all(f"| `{kind}` |" in text for kind in KINDS)
