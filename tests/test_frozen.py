"""A `Frozen` record behaves like the frozen dataclass with the same body."""

import copy
import dataclasses
import importlib
import inspect
import pickle
from dataclasses import FrozenInstanceError, dataclass, field
from pathlib import Path
from typing import ClassVar, get_type_hints

import msgspec
import pydantic
import pytest
from hypothesis import find
from hypothesis import strategies as st

import forge
from praxis_frozen import Frozen


class Lazy(Frozen):
    LIMIT: ClassVar[int] = 9
    name: str
    size: int = 1
    tags: tuple[str, ...] = field(default_factory=tuple)
    token: str = field(default="", repr=False, compare=False)

    def __post_init__(self):
        if self.size > self.LIMIT:
            raise ValueError(self.size)


@dataclass(frozen=True)
class Eager:
    LIMIT: ClassVar[int] = 9
    name: str
    size: int = 1
    tags: tuple[str, ...] = field(default_factory=tuple)
    token: str = field(default="", repr=False, compare=False)

    __post_init__ = Lazy.__post_init__


OPERATIONS = {
    "repr": lambda kind: repr(kind("a", token="t")).removeprefix(kind.__name__),
    "equality": lambda kind: [kind("a") == other for other in (kind("a", token="t"), kind("a", 2), "a")],
    "hash": lambda kind: hash(kind("a", 2, token="t")),
    "asdict": lambda kind: dataclasses.asdict(kind("a", tags=("x",))),
    "replace": lambda kind: dataclasses.astuple(dataclasses.replace(kind("a"), size=3)),
    "copy.replace": lambda kind: dataclasses.astuple(copy.replace(kind("a"), size=3)),
    "pickle": lambda kind: dataclasses.astuple(pickle.loads(pickle.dumps(kind("a", 2)))),
    "msgspec": lambda kind: dataclasses.astuple(msgspec.json.decode('{"name": "a"}', type=kind)),
    "pydantic": lambda kind: dataclasses.astuple(pydantic.TypeAdapter(kind).validate_python({"name": "a"})),
    "get_type_hints": get_type_hints,
    "match": lambda kind: kind.__match_args__,
    "signature": lambda kind: list(inspect.signature(kind).parameters),
    "hypothesis": lambda kind: find(st.builds(kind), lambda _: True).name,
}
COMPILED = {name for name, value in vars(Frozen).items() if hasattr(value, "__set_name__")}


@pytest.mark.parametrize("operation", OPERATIONS.values(), ids=OPERATIONS)
def test_a_record_gives_the_result_of_a_dataclass_from_its_first_use(operation):
    for name in COMPILED & vars(Lazy).keys():
        delattr(Lazy, name)
    assert operation(Lazy) == operation(Eager)
    assert operation(Lazy) == operation(Eager)


def test_a_record_checks_its_values_and_cannot_be_changed():
    with pytest.raises(ValueError, match="10"):
        Lazy("a", 10)
    with pytest.raises(FrozenInstanceError):
        Lazy("a").size = 2


def test_a_record_cannot_be_extended():
    with pytest.raises(TypeError, match="Child"):
        type("Child", (Lazy,), {})


@pytest.mark.slow
def test_every_record_compiles():
    """A wrong definition, such as a required field after a default, fails only on first use."""
    root = Path(forge.__file__).parent.parent
    for package in ("forge", "grid", "edge"):
        for path in (root / package).rglob("*.py"):
            if "(Frozen):" in path.read_text("utf-8"):
                name = ".".join(path.relative_to(root).with_suffix("").parts)
                importlib.import_module(name.removesuffix(".__init__"))
    records = Frozen.__subclasses__()
    assert len(records) > 650
    for record in records:
        parameters = list(inspect.signature(record).parameters)
        assert sorted(parameters) == sorted(one.name for one in dataclasses.fields(record) if one.init)
