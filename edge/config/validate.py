"""Validate plain values against a model, reporting every pydantic error at its source position.

So that one error hides no other, an invalid object is taken apart once, from the top: a misspelt key is read
as its closest match, and each nested object is checked by itself. What is valid goes on to the later checks.
"""

import re
import types
import typing
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Annotated, Any

from pydantic import BaseModel, ValidationError
from pydantic_core import ErrorDetails

from edge.config.document import YamlDocument
from edge.config.expand import LoadContext
from edge.config.problems import ConfigProblem, Path, did_you_mean, nearest
from praxis_frozen import Frozen

_MAX_ERRORS = 500  # more than this means it is the wrong file
_MISSING = object()


class ValidationResult[M: BaseModel](Frozen):
    """The valid part of a value, and the problems of the rest.

    model: the model built from the valid part, or None if too little was valid.
    document: maps the model's paths to source positions.
    dropped: paths in the file of dropped or replaced values, excluding unknown keys.
    """

    model: M | None
    problems: tuple[ConfigProblem, ...]
    document: YamlDocument
    dropped: frozenset[Path]


def validate_model[M: BaseModel](
    model: type[M],
    value: object,
    document: YamlDocument,
    load_context: LoadContext,
    at: Path = (),
    also_known: Iterable[str] = (),
    placeholders: Mapping[str, str] = types.MappingProxyType({}),
) -> ValidationResult[M]:
    """Validate *value* as the pydantic *model*, and return its valid part and the problems of the rest.

    Invalid input raises no exception. *value* is at the path *at* of *document*, which gives each problem its
    line and column.

    also_known: further valid keys, for spelling suggestions.
    placeholders: values for missing or invalid required keys, so that their object can still be checked;
        `{}` is replaced by a number.
    """
    try:
        return ValidationResult(model.model_validate(value, context=load_context), (), document, frozenset())
    except ValidationError as error:
        details = error.errors()
    document = replace(document, moved=dict(document.moved))
    walk = _Walk(document, load_context, placeholders, {at: tuple(also_known)})
    valid = None
    if len(details) > _MAX_ERRORS:
        walk.report(model, details[:_MAX_ERRORS], value, at)
        walk.problems.append(
            document.problem(at, f"{len(details) - _MAX_ERRORS} more problems are not shown")
        )
    elif (rest := walk.valid_part(model, value, at)) is not _MISSING:
        valid = model.model_validate(rest, context=replace(load_context, lenient=True))
    return ValidationResult(valid, tuple(dict.fromkeys(walk.problems)), document, frozenset(walk.dropped))


@dataclass(slots=True)
class _Walk:
    """Validates an invalid value piece by piece, collecting its problems and dropped paths.

    Methods return copies, or _MISSING for a dropped value.
    """

    document: YamlDocument
    load_context: LoadContext
    placeholders: Mapping[str, str]
    also_known: Mapping[Path, tuple[str, ...]]
    problems: list[ConfigProblem] = field(default_factory=list)
    dropped: set[Path] = field(default_factory=set)

    def valid_part(self, model: type[BaseModel], value: object, at: Path) -> object:
        """Report an invalid object's problems, and return a copy without its invalid values.

        Returns _MISSING if the rest is not a valid *model* either. An object that only breaks a cross-field
        rule is kept.
        """
        details = self._check(model, value, at, lenient=False)
        if not details:
            return value
        if isinstance(value, Mapping):
            known = self._with_known_keys(model, value, details, at)
            value = self._edit(known, self._nested(model, known, at), at)
            value = self._without_invalid(model, value, at)
            value = self._without_invalid(model, value, at)  # such as a list whose items were all dropped
        self._check(model, value, at, lenient=False)
        return self._drop(at) if self._check(model, value, at, lenient=True) else value

    def _check(self, model: type[BaseModel], value: object, at: Path, *, lenient: bool) -> list[ErrorDetails]:
        try:
            model.model_validate(value, context=replace(self.load_context, lenient=lenient))
        except ValidationError as error:
            self.report(model, details := error.errors(), value, at)
            return details
        return []

    def report(self, model: type[BaseModel], details: list[ErrorDetails], value: object, at: Path) -> None:
        for detail in details:
            path = (*at, *_data_path(detail["loc"], value))
            if not self._is_consequence(detail, self.document.origin(path)):
                why = _why(detail, model, self.also_known.get(at, ()))
                self.problems.append(self.document.problem(path, why))

    def _is_consequence(self, detail: ErrorDetails, here: Path) -> bool:
        """Return whether this error only results from a value that was dropped earlier."""
        if here in self.dropped or here in self.document.unread:
            return True
        if detail["type"] == "too_short":
            return any(path[:-1] == here for path in self.dropped)
        is_rule = detail["type"] == "value_error" and isinstance(detail["input"], Mapping)
        return is_rule and any(_is_part(path, here) for path in self.dropped)

    def _with_known_keys(
        self, model: type[BaseModel], value: Mapping[str, object], details: list[ErrorDetails], at: Path
    ) -> dict[str, object]:
        """Return a copy of *value* in which each misspelt key is renamed to the model's closest field.

        An unknown key is removed if no field is close, or if that field is already set.
        """
        known, here = dict(value), self.document.origin(at)
        for key, *below in (detail["loc"] for detail in details if detail["type"] == "extra_forbidden"):
            if not below and key in known:
                inner, right = known.pop(str(key)), nearest(str(key), model.model_fields)
                if right is not None and right not in known:
                    known[right], self.document.moved[*here, right] = inner, key
        return known

    def _nested(self, model: type[BaseModel], value: Mapping[str, object], at: Path) -> dict[Path, object]:
        """Validate each nested model in the fields of *value*, and return their valid parts by path."""
        parts: dict[Path, object] = {}
        for key, inner in value.items():
            declared = model.model_fields.get(key)
            if declared is None or not _is_model(kind := _inner(declared.annotation)):
                continue
            items = {(*at, key, n): item for n, item in enumerate(inner)} if isinstance(inner, list) else {}
            for path, item in (items or {(*at, key): inner}).items():
                if isinstance(item, Mapping) and bool(items) == _is_list(declared.annotation):
                    parts[path] = self.valid_part(kind, item, path)
        return parts

    def _without_invalid(self, model: type[BaseModel], value: object, at: Path) -> object:
        """Report each invalid value within *value*, and return a copy without them.

        A misspelt literal is replaced by the closest allowed choice instead. A missing required key gets its
        placeholder, if there is one.
        """
        edits: dict[Path, object] = {}
        for detail in self._check(model, value, at, lenient=True):
            path = (*at, *_data_path(detail["loc"], value))
            if path == at:
                continue
            if detail["type"] == "literal_error" and (word := nearest(*_literal_choices(detail))):
                edits[path] = word
                continue
            edits[path] = self._drop(path)
            if detail["type"] == "missing" and path[-1] in self.placeholders:
                edits[path] = self.placeholders[str(path[-1])].format(len(self.dropped))
        return self._edit(value, edits, at)

    def _drop(self, path: Path) -> object:
        self.dropped.add(self.document.origin(path))
        return _MISSING

    def _edit(self, value: object, edits: Mapping[Path, object], at: Path) -> object:
        """Return a copy of *value* with the values at the paths in *edits* replaced or removed.

        When a list loses items, the original index of each remaining one is recorded for error positions.
        """
        if at in edits or not edits:
            return edits.get(at, value)
        below: dict[Any, dict[Path, object]] = {}
        for path, new in edits.items():
            below.setdefault(path[len(at)], {})[path] = new
        parts: dict[Any, object] = dict(
            enumerate(value) if isinstance(value, list) else typing.cast("Any", value)
        )
        parts |= {key: self._edit(parts.get(key), inner, (*at, key)) for key, inner in below.items()}
        kept = {key: inner for key, inner in parts.items() if inner is not _MISSING}
        if not isinstance(value, list):
            return kept
        here = self.document.origin(at)
        self.document.moved |= {
            (*here, n): self.document.origin((*at, was))[-1] for n, was in enumerate(kept)
        }
        return list(kept.values())


def _why(detail: ErrorDetails, model: type[BaseModel], also_known: Iterable[str]) -> str:
    match detail["type"]:
        case "extra_forbidden":
            also = also_known if len(detail["loc"]) == 1 else ()
            known = (*_keys_at(model, detail["loc"][:-1]), *also)
            return f"unknown key{did_you_mean(str(detail['loc'][-1]), known)}"
        case "missing":
            return "is required"
        case "model_type" | "dict_type" | "model_attributes_type":
            return "should be a mapping"
        case "list_type":
            return "should be a list"
        case "float_type" | "int_type" if re.fullmatch(r"'-?\d+(\.\d+)?'", repr(detail["input"])):
            return "should be a number, without quotes"
        case "too_short" if detail.get("ctx", {}).get("min_length") == 1:
            return "needs at least one entry"
        case "literal_error":
            given, expected = _literal_choices(detail)
            wanted = detail.get("ctx", {}).get("expected", "")
            return f"{given[:64]!r} is not {wanted}{did_you_mean(given, expected)}"
        case _:
            why = detail["msg"].removeprefix("Value error, ").removeprefix("Input ")
            return why[:1].lower() + why[1:]


def _literal_choices(detail: ErrorDetails) -> tuple[str, list[str]]:
    """Return the rejected value and the allowed values from a pydantic error about a `Literal` field."""
    expected = str(detail.get("ctx", {}).get("expected", ""))
    return str(detail["input"])[:256], expected.replace("'", "").replace(" or ", ", ").split(", ")


def _is_part(path: Path, whole: Path) -> bool:
    """Return whether *path* names a direct field of the object at *whole*, or a list item in that field."""
    inner = path[len(whole) :]
    return path[: len(whole)] == whole and (
        len(inner) == 1 or (len(inner) == 2 and isinstance(inner[1], int))
    )


def _data_path(loc: tuple[str | int, ...], value: object) -> Path:
    """Convert the location of a pydantic error to a path of keys and indexes in *value*.

    Parts that do not exist in *value*, such as the names of union members, are dropped, except a final
    missing key.
    """
    path: list[str | int] = []
    for index, part in enumerate(loc):
        inner = _step(value, part)
        is_missing_key = index == len(loc) - 1 and isinstance(value, Mapping)
        if inner is not _MISSING:
            value = inner
        elif not is_missing_key:
            continue
        path.append(part)
    return tuple(path)


def _step(value: object, part: str | int) -> object:
    if isinstance(value, Mapping):
        return value.get(part, _MISSING)
    if isinstance(value, list) and isinstance(part, int) and part < len(value):
        return value[part]
    return _MISSING


def _keys_at(model: type[BaseModel], loc: Path) -> tuple[str, ...]:
    """Return the field names of the model nested in *model* at the path *loc*, or () if there is none."""
    here: Any = model
    for part in loc:
        if isinstance(part, int) or not _is_model(here):
            continue
        field = here.model_fields.get(part)
        here = _inner(field.annotation) if field else None
    return tuple(here.model_fields) if _is_model(here) else ()


def _inner(annotation: Any) -> Any:
    """Return the type inside list and Annotated annotations, or *annotation* itself if it is plain.

    For a union, including an Optional, the result is its first pydantic model, or None if it has none.
    """
    origin = typing.get_origin(annotation)
    if origin is Annotated or origin is list:
        return _inner(typing.get_args(annotation)[0])
    if origin in (types.UnionType, typing.Union):
        return next((_inner(a) for a in typing.get_args(annotation) if _is_model(_inner(a))), None)
    return annotation


def _is_model(kind: Any) -> bool:
    return isinstance(kind, type) and issubclass(kind, BaseModel)


def _is_list(annotation: Any) -> bool:
    return typing.get_origin(annotation) is list or any(map(_is_list, typing.get_args(annotation)))
