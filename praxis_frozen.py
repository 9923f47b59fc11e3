"""The base class of immutable records.

`@dataclass(frozen=True)` compiles six methods when its module is imported, in about a millisecond. There are
hundreds of records, and a command uses few of them. A `Frozen` class compiles its methods on first use.
Modules that mypyc compiles keep `@dataclass`, for which it generates faster code.
"""

import annotationlib
from dataclasses import Field, FrozenInstanceError, dataclass, field
from types import FunctionType
from typing import TYPE_CHECKING, Any, ClassVar, dataclass_transform

_CONSTRUCTION = ("__init__", "__replace__", "__match_args__", "__dataclass_fields__", "__dataclass_params__")
_COMPARISON = ("__eq__", "__hash__")
_DISPLAY = ("__repr__",)


class _CompiledOnUse:
    """Stands for an attribute that `dataclass` generates, until the record's own is compiled."""

    def __init__(self, group: tuple[str, ...]) -> None:
        self._group = group

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    def __get__(self, instance: object, owner: type) -> Any:
        # `inspect.signature` binds `__init__` to the class itself.
        record = instance if isinstance(instance, type) else owner
        if record is Frozen:
            attribute = getattr(object, self._name)
        else:
            compiled = _as_dataclass(record, self._group)
            for name in self._group:
                if name not in vars(record):
                    setattr(record, name, vars(compiled)[name])
            attribute = vars(record)[self._name]
        return attribute.__get__(instance, owner) if isinstance(attribute, FunctionType) else attribute


def _as_dataclass(record: type, group: tuple[str, ...]) -> type:
    """Return a dataclass with the fields of *record* and the methods of *group*.

    It is a copy, so that another thread never sees a half-built record.
    """
    annotations = annotationlib.get_annotations(record, format=annotationlib.Format.FORWARDREF)
    attributes = vars(record).copy()  # another thread may be adding a compiled method
    body = {
        name: value for name, value in attributes.items() if name in annotations or name == "__post_init__"
    }
    body |= attributes["_field_options"]
    body |= {"__annotations__": annotations, "__module__": record.__module__, "__doc__": record.__name__}
    return dataclass(
        type(record.__name__, (), body),
        init=group is _CONSTRUCTION,
        eq=group is _COMPARISON,
        repr=group is _DISPLAY,
        frozen=group is not _DISPLAY,
    )


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
class Frozen:
    """A frozen dataclass. `replace`, `fields`, `asdict` and the options of `field` work as usual."""

    if TYPE_CHECKING:  # or `get_type_hints` would list it among a record's fields
        _field_options: ClassVar[dict[str, Field[Any]]]

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        if Frozen not in cls.__bases__:
            raise TypeError(f"{cls.__name__} would inherit the compiled methods of its base")
        # Like `dataclass`, leave no `field()` on the class: msgspec would take it for the field's value.
        options = {name: value for name, value in vars(cls).items() if isinstance(value, Field)}
        for name in options:
            delattr(cls, name)
        cls._field_options = options

    if not TYPE_CHECKING:
        __init__ = _CompiledOnUse(_CONSTRUCTION)
        __replace__ = _CompiledOnUse(_CONSTRUCTION)
        __match_args__ = _CompiledOnUse(_CONSTRUCTION)
        __dataclass_fields__ = _CompiledOnUse(_CONSTRUCTION)
        __dataclass_params__ = _CompiledOnUse(_CONSTRUCTION)
        __eq__ = _CompiledOnUse(_COMPARISON)
        __hash__ = _CompiledOnUse(_COMPARISON)
        __repr__ = _CompiledOnUse(_DISPLAY)

        def __setattr__(self, name: str, value: object) -> None:
            raise FrozenInstanceError(f"cannot assign to field {name!r}")

        def __delattr__(self, name: str) -> None:
            raise FrozenInstanceError(f"cannot delete field {name!r}")
