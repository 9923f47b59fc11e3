"""Make the paths of included files relative to forge.yaml.

The schema shows which fields are paths: those of type `RelativePath` or `MountSource`. A volume in short form
and a step's `chart` are rewritten if they look like a path, and so is every `hostPath` in `kindConfig`.
"""

import posixpath
from collections.abc import Iterator, Mapping
from functools import cache
from types import UnionType
from typing import Annotated, Any, Literal, Union, get_args, get_origin, get_type_hints

from pydantic import BaseModel
from pydantic.alias_generators import to_camel

from forge.spec.fields import MountSource, RelativePath
from forge.spec.model import Environment
from forge.spec.parser.nodes import ListNode, MapNode, Node, Path, ScalarNode, child
from forge.spec.services import Volume
from forge.spec.stacks import BaseStep, step_types

_PATH_MARKS = (get_args(RelativePath)[-2], get_args(MountSource)[-1])
"""The validators by which a field's type is recognized as a path."""


def rebase(node: Node, types: tuple[Any, ...] = (Environment,), path: Path = ()) -> None:
    """Rewrite the paths from included files in place, so that they are relative to forge.yaml.

    *types* are the types that the model allows for the node.
    """
    if not types and "kindConfig" not in path:
        return
    options = [option for one in types for option in _options(one)]
    if isinstance(node, MapNode):
        if len(options) > 1 and isinstance(tag := child(node, "type"), ScalarNode):
            options = [one for one in options if _fits(one, tag.value)]
        if any(getattr(one, "RUNS_COMMAND", False) for one in options):
            _rebase_arguments(node)
        for key, value in node.entries.items():
            rebase(value, tuple(inner for one in options for inner in _under(one, key)), (*path, key))
    elif isinstance(node, ListNode):
        inner = tuple(get_args(one)[0] for one in options if get_origin(one) is tuple)
        for index, item in enumerate(node.items):
            rebase(item, inner, (*path, index))
    elif (
        (folder := posixpath.dirname(node.span.file))
        and isinstance(node.value, str)
        and not node.span.is_compose
    ):
        file, colon, rest = node.value.partition(":") if Volume in options else (node.value, "", "")
        if _is_path(file, options, path) and not _is_fixed(file):
            moved = posixpath.normpath(posixpath.join(folder, file))
            prefix = "./" if RelativePath not in options and not moved.startswith(".") else ""
            node.value = node.text = prefix + moved + colon + rest


def _rebase_arguments(step: MapNode) -> None:
    """Rewrite the file paths in an included step's command, so that they are relative to forge.yaml.

    Only arguments and variables that name a file in the step's `reads` or `writes` are changed.
    """
    declared = {_rebased(file, str(file.value)) for file in _scalars_in(step, ("reads", "writes"))}
    for word in _scalars_in(step, ("command", "unless", "undo", "env")):
        flag, sign, path = str(word.value).rpartition("=")
        if posixpath.dirname(word.span.file) and not _is_fixed(path) and _rebased(word, path) in declared:
            word.value = word.text = f"{flag}{sign}{_rebased(word, path)}"


def _rebased(node: ScalarNode, path: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(node.span.file), path))


def _scalars_in(step: MapNode, fields: tuple[str, ...]) -> Iterator[ScalarNode]:
    for field in fields:
        found = child(step, field)
        if isinstance(found, ListNode | MapNode):
            items = found.items if isinstance(found, ListNode) else found.entries.values()
            yield from (item for item in items if isinstance(item, ScalarNode))


def _is_path(text: str, options: list[Any], path: Path) -> bool:
    if Volume in options:
        return text.startswith(".") or "/" in text
    if path[-1] == "chart" and str in options:
        return text.startswith(".")
    if path[:2] == ("spec", "kubeconfigs") and text.startswith("~"):
        return False
    if path[-1] == "hostPath":
        return "kindConfig" in path
    options += [o for one in options if get_origin(one) is tuple for o in _options(get_args(one)[0])]
    return RelativePath in options  # perhaps as short for a list of one


def _is_fixed(path: str) -> bool:
    """Whether a path must not be rebased: it is in `.forge`, or is blank or absolute."""
    return not path.strip() or posixpath.normpath(path).split("/")[0] in ("", ".forge")


def _options(annotation: Any) -> Iterator[Any]:
    """Yield the types that a field's annotation allows, unwrapping unions and `Annotated`.

    Any path type is yielded as `RelativePath`, and `BaseStep` as every step type.
    """
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin is Annotated:
        is_path = any(mark in arguments for mark in _PATH_MARKS)
        yield from (RelativePath,) if is_path else _options(arguments[0])
    elif origin in (Union, UnionType):
        for one in arguments:
            yield from _options(one)
    elif annotation is BaseStep:
        yield from step_types()
    else:
        yield annotation


def _fits(option: Any, tag: object) -> bool:
    """Whether the model *option* accepts a mapping whose `type` field is *tag*."""
    tags = [get_args(one) for one in _under(option, "type") if get_origin(one) is Literal]
    return not tags or tag in tags[0]


def _under(option: Any, key: str) -> tuple[Any, ...]:
    if (origin := get_origin(option)) is not None:
        return get_args(option)[1:] if origin in (Mapping, dict) else ()
    return _fields(option).get(key, ()) if isinstance(option, type) and issubclass(option, BaseModel) else ()


@cache
def _fields(model: type[BaseModel]) -> dict[str, tuple[Any]]:
    types = {name: field.rebuild_annotation() for name, field in model.model_fields.items()}
    if not model.__pydantic_fields_complete__:  # it names a type that was defined after it
        types = get_type_hints(model, include_extras=True)
    return {field.alias or to_camel(name): (types[name],) for name, field in model.model_fields.items()}
