"""Field-level differences between Kubernetes objects, with possible secrets masked."""

import json
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from functools import lru_cache

from forge.plan.objects import Object, ObjectRef
from forge.plan.values import Key, Verb
from forge.spec.redaction.logs import LogRedactor
from forge.spec.redaction.names import CERTAIN_ENDING
from forge.spec.redaction.plain import doubtful_arguments, is_plain_setting
from forge.spec.redaction.shape import masked_line
from forge.spec.redaction.values import MASK, without_secrets
from praxis_frozen import Frozen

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
    # A very short secret, such as `1`, occurs by chance in many values, so it counts only as a whole value.
    if _CREDENTIAL.search(text) or (text and text in secrets):
        return True
    return bool(secrets) and _redactor(frozenset(secrets)).holds_secret(text)


@lru_cache(maxsize=1)
def _redactor(secrets: frozenset[str]) -> LogRedactor:
    return LogRedactor(secret.encode(errors="replace") for secret in secrets)


def without_old_values(diff: ObjectDiff) -> ObjectDiff:
    """Mask what an object has now, also where that only moves to another field."""
    old = {field.before for field in diff.fields if isinstance(field.before, str)}
    fields = []
    for field in diff.fields:
        after = MASK if isinstance(field.after, str) and field.after in old else field.after
        fields.append(FieldChange(field.path, None if field.before is None else MASK, after))
    return replace(diff, fields=tuple(fields))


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
