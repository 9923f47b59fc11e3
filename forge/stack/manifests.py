"""Parse manifest files into Kubernetes objects with their source locations.

Lists are expanded, and all problems are reported together. Schema validation is left to the API server.
"""

import json
import posixpath
import re
from collections import deque
from collections.abc import Iterable, Iterator
from typing import Any

import yaml

from forge import kubeyaml
from forge.errors import OperationFailed, Place
from forge.plan.objects import Object
from forge.spec.parser.pasted import paste_problem
from forge.spec.parser.text import lines_of
from forge.text import text_of
from praxis_frozen import Frozen

KUSTOMIZATION_FILES = frozenset({"kustomization.yaml", "kustomization.yml", "Kustomization"})


class ManifestDocument(Frozen):
    """An object and where it comes from: `base/crds.yaml, document 3 (line 41)`."""

    object: Object
    place: str


class _Problem(Frozen):
    place: Place
    text: str


def is_manifest(name: str) -> bool:
    """Whether a directory entry is a YAML or JSON file that is neither hidden nor a kustomization."""
    base = posixpath.basename(name)
    return (
        base.endswith((".yaml", ".yml", ".json"))
        and base not in KUSTOMIZATION_FILES
        and not base.startswith(".")
    )


def read(files: Iterable[tuple[str, bytes]]) -> tuple[ManifestDocument, ...]:
    """Parse (name, content) pairs into objects, in order.

    Raises OperationFailed FG0734 listing every invalid document, or FG0748 for a duplicate object.
    """
    found: list[ManifestDocument] = []
    problems: list[_Problem] = []
    for name, data in files:
        for one in _read(name, data):
            (found if isinstance(one, ManifestDocument) else problems).append(one)  # type: ignore[arg-type]  # the list matches the type
    if problems:
        raise _invalid_manifest(problems)
    _reject_duplicates(found)
    return tuple(found)


def check_syntax(name: str, data: bytes) -> None:
    """Raise OperationFailed FG0734 if a file that only a tool reads, such as a values file, is not YAML."""
    try:
        deque(yaml.parse(data, yaml.CSafeLoader), 0)
    except yaml.YAMLError as error:
        problem = _yaml_problem(error, data.decode("utf-8", "replace"), name, 1)
        raise OperationFailed(
            "FG0734",
            f"{name} cannot be read",
            why=problem.text,
            hint="fix the file, and run the command again",
            place=problem.place,
            changed=False,
        ) from None


def _invalid_manifest(problems: list[_Problem]) -> OperationFailed:
    first, count = problems[0], len(problems)
    return OperationFailed(
        "FG0734",
        "a manifest cannot be read" if count == 1 else f"{count} documents of the manifests cannot be read",
        why=first.text,
        hint="fix the manifest, and run the command again",
        place=first.place,
        changed=False,
        detail=tuple(f"{p.place}: {p.text}" for p in problems[1:21]),
    )


def _reject_duplicates(documents: list[ManifestDocument]) -> None:
    places: dict[tuple[str, str, str, str], list[str]] = {}
    for document in documents:
        places.setdefault(identity(document.object), []).append(document.place)
    duplicates = {key: found for key, found in places.items() if len(found) > 1}
    if duplicates:
        (_, kind, namespace, name), found = next(iter(duplicates.items()))
        shown = f"{kind} {namespace}/{name}" if namespace else f"{kind} {name}"
        raise OperationFailed(
            "FG0748",
            f"{shown} is defined twice in one step",
            why=" and ".join(found[:4]),
            hint="remove one of them, or apply them in two steps",
            changed=False,
            detail=tuple(f"{k[1]} {k[3]}: {' and '.join(p)}" for k, p in list(duplicates.items())[1:21]),
        )


def identity(obj: Object) -> tuple[str, str, str, str]:
    """Return the object's group, kind, namespace (empty if unset) and name."""
    group = str(obj["apiVersion"]).rpartition("/")[0]
    meta = obj["metadata"]
    return group, str(obj["kind"]), str(meta.get("namespace") or ""), str(meta["name"])


def _read(file: str, data: bytes) -> Iterator[ManifestDocument | _Problem]:
    try:
        text = text_of(data)
    except UnicodeDecodeError as error:
        line = data[: error.start].count(b"\n") + 1
        yield _Problem(Place(file, line, 1), "this is not UTF-8 text")
        return
    found = list(_documents(text, file))
    # A block scalar may rightly hold a non-breaking space, so one is named beside the errors, not instead.
    if any(isinstance(one, _Problem) for one in found) and (pasted := paste_problem(text, file)):
        yield _Problem(pasted.place, f"{pasted.message}: {pasted.help}")
    yield from found


def _documents(text: str, file: str) -> Iterator[ManifestDocument | _Problem]:
    for number, (line, value) in enumerate(_values(text, file), 1):
        if isinstance(value, _Problem):
            yield value
        elif value is not None:
            place = f"{file}, document {number} (line {line})"
            for obj, where in _expand_lists(value, place):
                wrong = _object_error(obj)
                yield (
                    _Problem(Place(file, line, 1), f"{_number(where)}: {wrong}")
                    if wrong
                    else ManifestDocument(obj, where)
                )


def _number(place: str) -> str:
    """Shorten a source location to `document 3`; the problem already names the file and line."""
    return re.sub(r" \(line \d+\)", "", place.rpartition(", document ")[2]).join(("document ", ""))


def _values(text: str, file: str) -> Iterator[tuple[int, Any]]:
    """Yield (line, value or problem) for each document, stopping at the first syntax error."""
    # Text that starts with `{` may be several concatenated JSON documents, which is not valid YAML. It may
    # also be YAML in flow style, so a JSON error falls through to the YAML parser.
    if text.lstrip()[:1] == "{":
        try:
            documents = list(_json_stream(text))
        except ValueError, RecursionError:
            pass
        else:
            yield from documents
            return
    try:
        for node in kubeyaml.documents(text):
            line = node.start_mark.line + 1
            try:
                yield line, kubeyaml.value(node)
            except kubeyaml.ERRORS as error:
                yield line, _yaml_problem(error, text, file, line)
    except kubeyaml.ERRORS as error:
        yield 1, _yaml_problem(error, text, file, 1)


def _json_stream(text: str) -> Iterator[tuple[int, object]]:
    """Yield (line, value) for each of several concatenated JSON documents."""
    rest = text
    while rest := rest.lstrip():
        value, end = json.JSONDecoder().raw_decode(rest)
        yield text.count("\n", 0, len(text) - len(rest)) + 1, kubeyaml.to_json(value)
        rest = rest[end:]


def _yaml_problem(error: Exception, text: str, file: str, line: int) -> _Problem:
    mark = getattr(error, "problem_mark", None) or getattr(error, "context_mark", None)
    place = Place(file, mark.line + 1, mark.column + 1) if mark is not None else Place(file, line, 1)
    if isinstance(error, RecursionError):
        return _Problem(place, "it is nested too deeply")
    if isinstance(error, yaml.reader.ReaderError):
        return _Problem(place, f"a character that YAML does not allow: {error.reason}")
    if mark is not None and "".join(lines_of(text)[mark.line : mark.line + 1])[mark.column :].startswith(
        "\t"
    ):
        return _Problem(place, "tabs are not allowed here: indent with spaces")
    reason = getattr(error, "problem", None) or str(error).splitlines()[0]
    if "undefined alias" in reason or "for the tag" in reason:  # PyYAML quotes it, and it may be a password
        reason = "an unknown alias or tag: quote a value that begins with * or !"
    return _Problem(place, reason)


def _expand_lists(value: object, place: str) -> Iterator[tuple[Any, str]]:
    """Yield (object, source location) for each item of a Kubernetes List, recursively.

    A value that is not a List, or a typed one such as a PodList, is yielded as it is.
    """
    kind = value.get("kind") if isinstance(value, dict) else None
    items = value.get("items") if isinstance(value, dict) else None
    if kind == "List" and items is None:
        return
    if not (isinstance(value, dict) and isinstance(kind, str) and kind.endswith("List")) or items is None:
        yield value, place
        return
    if not isinstance(items, list):
        yield None, place
        return
    # In a typed list such as a PodList, the items may omit their own apiVersion and kind.
    own = {} if kind == "List" else {"apiVersion": value.get("apiVersion"), "kind": kind[: -len("List")]}
    for number, item in enumerate(items, 1):
        whole = {**own, **item} if isinstance(item, dict) else item
        yield from _expand_lists(whole, f"{place}, item {number}")


def _object_error(obj: object) -> str:
    """Return why the value is not a valid Kubernetes object, or an empty string."""
    if not isinstance(obj, dict):
        return f"expected an object, got {_type_name(obj)}"
    for key in ("apiVersion", "kind"):
        if not isinstance(obj.get(key), str) or not obj[key].strip():
            return f"it has no {key}"
    meta = obj.get("metadata")
    if not isinstance(meta, dict):
        return f"{obj['kind']} has no metadata"
    name, namespace, labels = meta.get("name"), meta.get("namespace") or None, meta.get("labels")
    if "generateName" in meta and name is None:
        return f"{obj['kind']} has generateName, but server-side apply needs a name"
    for key, value in (("name", name), ("namespace", namespace)):
        if key == "name" and value is None:
            return f"{obj['kind']} has no metadata.name"
        if value is not None and (not isinstance(value, str) or not _is_segment(value)):
            return f"{obj['kind']} has an invalid metadata.{key}"
    return "" if labels is None or isinstance(labels, dict) else "metadata.labels is not a mapping"


def _is_segment(text: str) -> bool:
    """Whether an object's name or namespace is safe as one segment of an API URL.

    The API server checks the other naming rules.
    """
    return text not in ("", ".", "..") and not set(text) & set("/%? #\n\r")


def _type_name(value: object) -> str:
    for kind, name in (
        (bool, "a boolean"),
        (str, "a string"),
        (list, "a list"),
        ((int, float), "a number"),
    ):
        if isinstance(value, kind):
            return name
    return "nothing"
