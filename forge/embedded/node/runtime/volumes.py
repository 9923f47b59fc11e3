"""Compute the files of configMap, secret, downwardAPI and projected volumes. No I/O."""

import base64
from collections.abc import Callable
from dataclasses import field

from forge.embedded.api.machinery.values import Json
from forge.embedded.node.runtime import downward_api
from forge.embedded.node.runtime.environment import Lookup
from praxis_frozen import Frozen

_MODE = 0o644
type TokenSource = Callable[[str, int], str]
"""A function that issues a service account token for an audience and a lifetime in seconds.

It returns "" if the API server refuses, for example because the ServiceAccount is missing.
"""


class VolumeFile(Frozen):
    content: bytes
    mode: int


class VolumeContent(Frozen):
    """A volume's files by relative path, or the `problem` that prevents mounting it."""

    files: dict[str, VolumeFile] = field(default_factory=dict)
    problem: str = ""


def is_directory(volume: Json) -> bool:
    return "emptyDir" in volume or "hostPath" in volume


def content(volume: Json, pod: Json, lookup: Lookup, token: TokenSource, capacity: Json) -> VolumeContent:
    """Compute the files of a configMap, secret, downwardAPI or projected volume.

    The result has a `problem` instead if a source is missing, or the volume has another type.
    """
    for kind in ("configMap", "secret"):
        if kind in volume:
            source = volume[kind]
            name = source.get("secretName") or source.get("name") or ""
            return _object_files(kind, {**source, "name": name}, lookup, source.get("defaultMode") or _MODE)
    if "downwardAPI" in volume:
        source = volume["downwardAPI"]
        return _downward(source.get("items") or [], pod, source.get("defaultMode") or _MODE, capacity)
    if "projected" in volume:
        return _projected_files(volume["projected"], pod, lookup, token, capacity)
    return VolumeContent(
        problem=f"volume {volume['name']} has a type that the embedded node does not support"
    )


def _projected_files(
    volume: Json, pod: Json, lookup: Lookup, token: TokenSource, capacity: Json
) -> VolumeContent:
    files: dict[str, VolumeFile] = {}
    mode = volume.get("defaultMode") or _MODE
    for source in volume.get("sources") or []:
        found = _source(source, pod, lookup, token, mode, capacity)
        if found.problem:
            return found
        files |= found.files
    return VolumeContent(files)


def _source(
    source: Json, pod: Json, lookup: Lookup, token: TokenSource, mode: int, capacity: Json
) -> VolumeContent:
    for kind in ("configMap", "secret"):
        if kind in source:
            return _object_files(kind, source[kind], lookup, mode)
    if "downwardAPI" in source:
        return _downward(source["downwardAPI"].get("items") or [], pod, mode, capacity)
    if "serviceAccountToken" in source:
        wanted = source["serviceAccountToken"]
        text = token(wanted.get("audience") or "", int(wanted.get("expirationSeconds") or 3600))
        if not text:
            account = pod["spec"].get("serviceAccountName") or "default"
            return VolumeContent(problem=f'serviceaccount "{account}" not found')
        return VolumeContent({wanted["path"]: VolumeFile(text.encode(), mode)})
    return VolumeContent(problem="a projected source has a type that the embedded node does not support")


def _object_files(kind: str, source: Json, lookup: Lookup, mode: int) -> VolumeContent:
    name, optional = source.get("name") or "", bool(source.get("optional"))
    found = lookup(kind, name)
    if found is None:
        return VolumeContent() if optional else VolumeContent(problem=f'{kind.lower()} "{name}" not found')
    current = _bytes(kind, found)
    items = source.get("items")
    if not items:
        return VolumeContent({key: VolumeFile(value, mode) for key, value in current.items()})
    files = {}
    for item in items:
        if item["key"] not in current:
            if optional:
                continue
            return VolumeContent(problem=f"references non-existent {kind.lower()} key: {item['key']}")
        files[item["path"]] = VolumeFile(current[item["key"]], item.get("mode") or mode)
    return VolumeContent(files)


def _bytes(kind: str, found: Json) -> dict[str, bytes]:
    if kind == "secret":
        return {key: base64.b64decode(value) for key, value in (found.get("data") or {}).items()}
    current = {key: text.encode() for key, text in (found.get("data") or {}).items()}
    return current | {key: base64.b64decode(value) for key, value in (found.get("binaryData") or {}).items()}


def _downward(items: list[Json], pod: Json, mode: int, capacity: Json) -> VolumeContent:
    files = {}
    for item in items:
        if "fieldRef" in item:
            text = downward_api.field(pod, item["fieldRef"]["fieldPath"])
        else:
            reference = item.get("resourceFieldRef") or {}
            text = downward_api.resource(pod, reference.get("containerName") or "", reference, capacity)
        if text is None:
            return VolumeContent(problem=f"unsupported fieldPath: {item['fieldRef']['fieldPath']}")
        files[item["path"]] = VolumeFile(text.encode(), item.get("mode") or mode)
    return VolumeContent(files)
