"""Validate plain values against a model, reporting every pydantic error at its source position.

So that one error hides no other, invalid values are dropped or repaired and the rest is validated again. A
misspelt key is read as its closest match. Errors caused by an earlier error are suppressed.
"""

from __future__ import annotations

import types
import typing
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Annotated, Any, Generic, TypeVar

from pydantic import BaseModel, ValidationError
from pydantic_core import ErrorDetails

from edge.config.document import YamlDocument
from edge.config.expand import LoadContext
from edge.config.problems import ConfigProblem, Path, did_you_mean, nearest

M = TypeVar("M", bound=BaseModel)

_MAX_ERRORS = 500  # per round; more than this means it is the wrong file
_MAX_ROUNDS = 30  # covers the nesting depth of a file plus the rules on one object


@dataclass(frozen=True, slots=True)
class ValidationResult(Generic[M]):
    """The outcome of validation with repairs.

    model: None if too little was valid.
    document: maps the model's paths to source positions.
    dropped: paths in the file of dropped or replaced values, excluding unknown keys.
    """

    model: M | None
    problems: tuple[ConfigProblem, ...]
    document: YamlDocument
    dropped: frozenset[Path]


def validate_model(
    model: type[M],
    value: object,
    document: YamlDocument,
    load_context: LoadContext,
    at: Path = (),
    also_known: Iterable[str] = (),
    placeholders: Mapping[str, str] = types.MappingProxyType({}),
) -> ValidationResult[M]:
    """Validate *value*, found at path *at* of *document*, as *model*.

    also_known: further valid keys, for spelling suggestions.
    placeholders: values for missing required keys, so that their object can still be checked; `{}` is
        replaced by a number.
    """
    found = _ErrorCollector(model, at, tuple(also_known), placeholders)
    strictly = _validate_and_repair(model, value, document, load_context, found)
    if not strictly.problems:
        return strictly
    found = _ErrorCollector(model, at, tuple(also_known), placeholders)
    rest = _validate_and_repair(model, value, document, replace(load_context, lenient=True), found)
    return replace(rest, problems=tuple(dict.fromkeys((*strictly.problems, *rest.problems))))


def _validate_and_repair(
    model: type[M], value: object, document: YamlDocument, load_context: LoadContext, found: _ErrorCollector
) -> ValidationResult[M]:
    """Repair *value* repeatedly until it validates."""
    for _ in range(_MAX_ROUNDS):
        try:
            result = model.model_validate(value, context=load_context)
        except ValidationError as error:
            details = error.errors()
            repairs = found.collect(details[:_MAX_ERRORS], value, document)
            if len(details) > _MAX_ERRORS:
                found.too_many(len(details) - _MAX_ERRORS, document)
                break
            if () in repairs:
                break
            value, document = _apply_repairs(value, document, found.at, repairs)
        else:
            return ValidationResult(result, tuple(found.problems), document, frozenset(found.dropped))
    return ValidationResult(None, tuple(found.problems), document, frozenset(found.dropped))


@dataclass(frozen=True, slots=True)
class _RenameKey:
    key: str


@dataclass(frozen=True, slots=True)
class _SetValue:
    value: str
    is_typo_fix: bool = False


Repairs = dict[Path, _RenameKey | _SetValue | None]
"""The repair for each path; None drops the value."""


class _ErrorCollector:
    """Problems and dropped paths accumulated over the validation rounds."""

    def __init__(
        self, model: type[BaseModel], at: Path, also: tuple[str, ...], placeholders: Mapping[str, str]
    ) -> None:
        self._model, self.at, self._also, self._placeholders = model, at, also, placeholders
        self.problems: list[ConfigProblem] = []
        self.dropped: set[Path] = set()

    def collect(self, details: Iterable[ErrorDetails], value: object, document: YamlDocument) -> Repairs:
        """Record the errors and return the repairs to apply before the next round."""
        repairs: Repairs = {}
        missing: list[Path] = []
        unknown = set[Path]()
        for detail in details:
            path = _data_path(detail["loc"], value)
            here = document.origin((*self.at, *path))
            inner = _at(value, path)
            if here not in document.unread and not self._is_consequence(detail["type"], here, inner):
                self.problems.append(self._problem(detail, path, document))
            if detail["type"] == "extra_forbidden":
                unknown.add(path)
                repairs[path] = self._correct_key(detail["loc"], path, value, repairs)
            elif detail["type"] == "missing" and inner is _MISSING:
                missing.append(path)
            elif path and detail["type"] == "literal_error" and (word := nearest(*_literal_choices(detail))):
                repairs[path] = _SetValue(word, is_typo_fix=True)
            else:
                repairs[path] = None
        repairs |= self._fill_missing(missing, repairs)
        changed = {p for p, repair in repairs.items() if p not in unknown and not _is_typo_fix(repair)}
        self.dropped |= {document.origin((*self.at, *p)) for p in changed}
        return repairs

    def too_many(self, left: int, document: YamlDocument) -> None:
        self.problems.append(document.problem(self.at, f"{left} more problems are not shown"))

    def _is_consequence(self, kind: str, here: Path, inner: object) -> bool:
        """Return whether this error only results from a value that was dropped earlier."""
        if kind == "missing":
            return here in self.dropped
        if kind == "too_short":
            return any(path[:-1] == here for path in self.dropped)
        return (
            kind == "value_error"
            and isinstance(inner, Mapping)
            and any(_is_part(p, here) for p in self.dropped)
        )

    def _correct_key(
        self, loc: tuple[str | int, ...], path: Path, value: object, repairs: Repairs
    ) -> _RenameKey | None:
        """Rename an unknown key to its closest match, unless that key is already present."""
        key = nearest(str(path[-1]), _keys_at(self._model, loc[:-1]))
        siblings = _at(value, path[:-1])
        taken = {
            repair.key
            for p, repair in repairs.items()
            if p[:-1] == path[:-1] and isinstance(repair, _RenameKey)
        }
        if key is None or key in taken or not isinstance(siblings, Mapping) or key in siblings:
            return None
        return _RenameKey(key)

    def _fill_missing(self, missing: Iterable[Path], repairs: Repairs) -> Repairs:
        """Give each missing key a placeholder or drop its object, unless a corrected typo supplies it."""
        renamed = {
            (*path[:-1], repair.key) for path, repair in repairs.items() if isinstance(repair, _RenameKey)
        }
        completed: Repairs = {}
        for path in missing:
            if path in renamed:
                continue
            given = self._placeholders.get(str(path[-1]))
            if given is None:
                completed[path[:-1]] = None
            else:
                completed[path] = _SetValue(given.format(len(self.dropped) + len(completed)))
        return completed

    def _problem(self, detail: ErrorDetails, inner: Path, document: YamlDocument) -> ConfigProblem:
        path = (*self.at, *inner)
        match detail["type"]:
            case "extra_forbidden":
                also = self._also if len(detail["loc"]) == 1 else ()
                known = (*_keys_at(self._model, detail["loc"][:-1]), *also)
                return document.problem(path, f"unknown key{did_you_mean(str(detail['loc'][-1]), known)}")
            case "missing":
                return document.problem(path, "is required")
            case "model_type" | "dict_type" | "model_attributes_type":
                return document.problem(path, "should be a mapping")
            case "list_type":
                return document.problem(path, "should be a list")
            case "too_short" if detail.get("ctx", {}).get("min_length") == 1:
                return document.problem(path, "needs at least one entry")
            case "literal_error":
                given, expected = _literal_choices(detail)
                wanted = detail.get("ctx", {}).get("expected", "")
                return document.problem(
                    path, f"{given[:64]!r} is not {wanted}{did_you_mean(given, expected)}"
                )
            case _:
                why = detail["msg"].removeprefix("Value error, ").removeprefix("Input ")
                return document.problem(path, why[:1].lower() + why[1:])


def _literal_choices(detail: ErrorDetails) -> tuple[str, list[str]]:
    """Return the given value and the allowed values of a literal error."""
    expected = str(detail.get("ctx", {}).get("expected", ""))
    return str(detail["input"])[:256], expected.replace("'", "").replace(" or ", ", ").split(", ")


def _is_typo_fix(repair: _RenameKey | _SetValue | None) -> bool:
    return isinstance(repair, _RenameKey) or (isinstance(repair, _SetValue) and repair.is_typo_fix)


def _is_part(path: Path, whole: Path) -> bool:
    """Whether *path* is a field of *whole*, or an item of such a field."""
    inner = path[len(whole) :]
    return path[: len(whole)] == whole and (
        len(inner) == 1 or (len(inner) == 2 and isinstance(inner[1], int))
    )


def _apply_repairs(
    value: object, document: YamlDocument, at: Path, repairs: Repairs
) -> tuple[object, YamlDocument]:
    """Return a repaired copy of *value*, and a document that maps its paths back to the file."""
    origins: dict[Path, Path] = {}

    def keeps(path: Path) -> bool:
        return repairs.get(path, _MISSING) is not None

    def copy(inner: object, old: Path, new: Path) -> object:
        origins[(*at, *new)] = document.origin((*at, *old))
        repair = repairs.get(old)
        if isinstance(repair, _SetValue):
            return repair.value
        if isinstance(inner, list):
            left = [(index, item) for index, item in enumerate(inner) if keeps((*old, index))]
            return [copy(item, (*old, index), (*new, to)) for to, (index, item) in enumerate(left)]
        if not isinstance(inner, Mapping):
            return inner
        result: dict[str, object] = {}
        for key, item in inner.items():
            repair = repairs.get((*old, key))
            if keeps((*old, key)):
                name = repair.key if isinstance(repair, _RenameKey) else key
                result[name] = copy(item, (*old, key), (*new, name))
        for path, repair in repairs.items():
            if path[:-1] == old and isinstance(repair, _SetValue):  # also adds missing keys
                result[str(path[-1])] = repair.value
        return result

    repaired = copy(value, (), ())
    return repaired, replace(document, origins={**document.origins, **origins})


_MISSING = object()


def _data_path(loc: tuple[str | int, ...], value: object) -> Path:
    """Drop the parts of a pydantic location that do not exist in *value*, except a final missing key."""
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


def _at(value: object, path: Path) -> object:
    for part in path:
        value = _step(value, part)
    return value


def _keys_at(model: type[BaseModel], loc: Path) -> tuple[str, ...]:
    """Return the field names of the model at *loc*."""
    here: Any = model
    for part in loc:
        if isinstance(part, int) or not _is_model(here):
            continue
        field = here.model_fields.get(part)
        here = _inner(field.annotation) if field else None
    return tuple(here.model_fields) if _is_model(here) else ()


def _inner(annotation: Any) -> Any:
    """Unwrap Optional, list and Annotated."""
    origin = typing.get_origin(annotation)
    if origin is Annotated or origin is list:
        return _inner(typing.get_args(annotation)[0])
    if origin in (types.UnionType, typing.Union):
        return next((_inner(a) for a in typing.get_args(annotation) if _is_model(_inner(a))), None)
    return annotation


def _is_model(kind: Any) -> bool:
    return isinstance(kind, type) and issubclass(kind, BaseModel)
