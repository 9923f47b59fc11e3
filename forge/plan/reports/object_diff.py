"""Field-level differences between Kubernetes objects, with possible secrets masked."""

import json
import re
from base64 import b64decode, b64encode
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from typing import cast
from urllib.parse import quote

from forge.frozen import Frozen
from forge.plan.objects import Object, ObjectRef
from forge.plan.values import Key, Verb
from forge.spec.redaction.free_text import masked_line
from forge.spec.redaction.names import CERTAIN_ENDING
from forge.spec.redaction.plain import doubtful_arguments, is_plain_setting
from forge.spec.redaction.values import MASK, without_secrets

_BOOKKEEPING = (
    "dev.praxis.forge/managed",
    "dev.praxis.forge/environment",
    "dev.praxis.forge/resource",
    "dev.praxis.forge/crd-of",
    "meta.helm.sh/",
    "app.kubernetes.io/managed-by",
    "kubectl.kubernetes.io/last-applied-configuration",
)
_CREDENTIAL = re.compile(rf"PRIVATE KEY|{CERTAIN_ENDING}s?[\"']?\s*[:=]", re.IGNORECASE)
_VARIABLE = re.compile(r"[cC]ontainers\[[^]]+\]\.env\[([A-Za-z_][^]]*)\]\.value$")
_ARGUMENT = re.compile(r"(.*\.(?:args|command))\[([0-9]+)\]")
_REFERENCE = re.compile(
    r"(?:[cC]ontainers\[[^]]+\]\.env\[[^]]+\]\.(?:name|valueFrom\..+)"
    r"|\.volumes\[[^]]+\]\.secret\..+|\.imagePullSecrets\[[^]]+\]\.name)$"
)
"""Matches the pod fields that a diff may show, because they hold names, such as a `secretKeyRef`."""
_SPACE = re.compile(r"\s+|\\[nrt]")
_SHORTEST_SUBSTRING = 4


class FieldChange(Frozen):
    """One changed field of an object. `before` or `after` is None if the field is absent on that side."""

    path: str
    before: object
    after: object


class ObjectDiff(Frozen):
    """A preview of the change that the step `key` would make to one Kubernetes object.

    If `ref` is None, `note` says what cannot be previewed.
    """

    key: Key
    verb: Verb
    ref: ObjectRef | None
    fields: tuple[FieldChange, ...] = ()
    note: str = ""


def field_changes(before: Object, after: Object, secrets: Collection[str]) -> tuple[FieldChange, ...]:
    """Return the fields that differ between two versions of a Kubernetes object.

    `status`, most metadata and the bookkeeping labels of Forge and Helm are ignored. If either value of a
    field may be a secret, both are masked.
    """
    sides = [_content(before), _content(after)]
    old, new = (dict(_leaves(side, side)) for side in sides)
    redacted = [dict(_leaves(side, without_secrets(side, ("object",)))) for side in sides]
    opaque = (
        ("data", "stringData") if "Secret" in (before.get("kind"), after.get("kind")) else ("binaryData",)
    )
    is_config_map = "ConfigMap" in (before.get("kind"), after.get("kind"))
    changes = []
    for path in sorted(old.keys() | new.keys()):
        values = [old.get(path), new.get(path)]
        if values[0] == values[1]:
            continue
        is_secret = path.startswith(opaque) or values != [side.get(path) for side in redacted]
        if variable := _VARIABLE.search(path):
            is_secret = not all(is_plain_setting(variable[1], str(v)) for v in values if v is not None)
        elif _REFERENCE.search(path):
            is_secret = False
        is_secret = is_secret or _is_doubtful_argument(path, old) or _is_doubtful_argument(path, new)
        if is_secret or any(contains_secret(str(v), secrets) for v in values if v is not None):
            values = [None if value is None else MASK for value in values]
        elif (is_config_map and path.startswith("data")) or any("\n" in str(value) for value in values):
            values = _masked_texts(*values)
        changes.append(FieldChange(path, *values))
    return tuple(changes)


def _masked_texts(before: object, after: object) -> list[object]:
    """Mask two versions of a configuration file line by line, so that the other lines can be compared."""
    old, new = (side.split("\n") if isinstance(side, str) else [] for side in (before, after))
    shown_old, shown_new = list(map(masked_line, old)), list(map(masked_line, new))
    if shown_old == shown_new and old:
        return [MASK, MASK]
    unchanged, alike = set(old), set(shown_old)
    for index, line in enumerate(new):
        if line not in unchanged and shown_new[index] in alike:  # the mask would hide that the line changes
            shown_new[index] += " (changed)"
    return ["\n".join(shown_old) if old else before, "\n".join(shown_new) if new else after]


def masked_manifest(live: Object) -> Object:
    """Return a whole object without its bookkeeping, and with the values masked that a plan would mask."""
    metadata = {key: value for key, value in live["metadata"].items() if key != "managedFields"}
    whole = {
        **live,
        "metadata": metadata
        | {key: one for key, one in _content(live)["metadata"].items() if key in metadata},
    }
    masked = without_secrets(whole, ("object",))
    # The status is why the object is wanted. Its messages may well say "secret:", and quote none.
    return {
        key: one if key == "status" else _without_credentials(one)
        for key, one in cast("Object", masked).items()
    }


def _without_credentials(value: object) -> object:
    if isinstance(value, dict):
        return {key: _without_credentials(one) for key, one in value.items()}
    if isinstance(value, list):
        return list(map(_without_credentials, value))
    if not isinstance(value, str):
        return value
    if contains_secret(value, ()):
        return MASK
    return "\n".join(map(masked_line, value.split("\n"))) if "\n" in value else value


def _is_doubtful_argument(path: str, leaves: Mapping[str, object]) -> bool:
    """Whether the field is an argument of a container's command that may be a secret, as `-pPASSWORD` is."""
    argument = _ARGUMENT.fullmatch(path)
    if argument is None or path not in leaves:
        return False
    index = int(argument[2])
    words = [str(leaves.get(f"{argument[1]}[{earlier}]", "")) for earlier in range(index + 1)]
    return index in doubtful_arguments(words)


def contains_secret(text: str, secrets: Collection[str]) -> bool:
    """Whether a text has a credential, or one of the *secrets* in a form that a chart may give it."""
    return bool(_CREDENTIAL.search(text)) or any(_occurs(secret, text) for secret in secrets if secret)


def _occurs(secret: str, text: str) -> bool:
    # A very short secret, such as `1`, occurs by chance in many values. It counts only as a whole value, or
    # most of the diff would be masked.
    if len(secret.strip()) < _SHORTEST_SUBSTRING:
        return secret == text
    if "\n" in secret and _without_space(secret) in _without_space(text):  # it may be indented anew
        return True
    return any(form in text for form in _forms(secret))


@lru_cache(maxsize=256)
def _without_space(text: str) -> str:
    return _SPACE.sub("", text)


@lru_cache(maxsize=4096)
def _forms(secret: str) -> set[str]:
    """Return a secret as it is, and as the template functions `quote`, `urlquery` and `b64enc` write it."""
    raw = secret.encode(errors="replace")
    # The last characters of base64 depend on what follows the secret, such as a file's final newline.
    base64 = b64encode(raw).decode()[: len(raw) * 8 // 6]
    return {secret, json.dumps(secret)[1:-1], quote(raw, safe=""), base64}


def secret_values(objects: Iterable[Object]) -> Iterator[str]:
    """Yield the values of the Secrets among the objects, in plain text and base64."""
    for secret in (one for one in objects if one.get("kind") == "Secret"):
        for _, value in _leaves(data := [secret.get("data"), secret.get("stringData")], data):
            if value:
                yield from (str(value), b64encode(str(value).encode(errors="replace")).decode())
                with suppress(ValueError):
                    yield b64decode(str(value), validate=True).decode().strip()


def _content(whole: Object) -> Object:
    meta = whole.get("metadata") or {}
    kept = {name: meta.get(name) for name in ("labels", "annotations", "finalizers", "ownerReferences")}
    for name, entries in kept.items():
        if isinstance(entries, dict):
            kept[name] = {k: v for k, v in entries.items() if not k.startswith(_BOOKKEEPING)} or None
    return {k: v for k, v in whole.items() if k not in ("apiVersion", "kind", "status")} | {"metadata": kept}


def _leaves(shape: object, value: object, path: str = "") -> Iterator[tuple[str, object]]:
    """Yield the path and value of each leaf of *value*, which is *shape* or a masked copy of it.

    List items are addressed by their `name` if all have a distinct one, and otherwise by their index.
    """
    if isinstance(shape, dict) and isinstance(value, dict) and shape:
        for key, inner in shape.items():
            step = f".{key}" if re.fullmatch(r"[\w-]+", key) else f"[{json.dumps(key)}]"
            yield from _leaves(inner, value[key], f"{path}{step}".removeprefix("."))
    elif isinstance(shape, list) and isinstance(value, list) and shape:
        names = [str(item["name"]) for item in shape if isinstance(item, dict) and "name" in item]
        labels = names if len(set(names)) == len(shape) else range(len(shape))
        for label, inner, item in zip(labels, shape, value, strict=True):
            yield from _leaves(inner, item, f"{path}[{label}]")
    else:
        yield path, value
