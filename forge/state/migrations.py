"""State format versions, and the migration of older state files when they are read.

The next write saves the result. `forge.app.migration` does the part that needs forge.yaml.
"""

from collections.abc import Callable, Mapping
from typing import Any

from forge.errors import ForgeError, OperationFailed
from forge.plan.objects import FILE
from forge.plan.values import Key
from forge.state import registry

API_VERSION = "forge.praxis.dev/state/v1alpha1"
VERSION = 4
"""The version of the state file format that this Forge writes, stored in the file's `version` field."""

type Migration = Callable[[dict[str, Any]], dict[str, Any]]


def _unchanged(document: dict[str, Any]) -> dict[str, Any]:
    """Return the document as it is: the migration to versions 2 and 3 changes nothing.

    Version 2 only adds optional cluster fields. Version 3 has keyed fingerprints, which the store converts.
    An older Forge must refuse it, because it would find every fingerprint changed and replace the whole lab.
    """
    return document


def _to_version_4(document: dict[str, Any]) -> dict[str, Any]:
    """Fill in what earlier releases did not record.

    The lab's folders come from the registry and never from the current folder, or a copy of the lab would own
    the original's resources.
    """
    entry = registry.find(str(document["environmentId"]))
    place = entry.place()._asdict() if entry else {}
    records = {key: _record_of_version_4(key, record) for key, record in document["resources"].items()}
    return place | document | {"resources": records}


def _record_of_version_4(key: str, record: dict[str, Any]) -> dict[str, Any]:
    # 0.1.0 did not say which objects had named no namespace, and recorded a step's file only as its name.
    namespaces = [namespace for _, _, namespace, *_ in record.get("objects", ())]
    added: dict[str, Any] = {
        "defaultedObjects": [at for at, name in enumerate(namespaces) if name == "default"]
    }
    if Key.parse(key).traits.in_sequence:
        added["outputs"] = [[FILE, record["name"]]] if record["name"] else []
        # Any command stamped version 3 on a state, but only `up` converted the hashes of 0.1.0 and 0.2.0.
        added["mayHaveOldHash"] = True
    return added | record


MIGRATIONS: Mapping[int, Migration] = {1: _unchanged, 2: _unchanged, 3: _to_version_4}
"""For each version, the function that upgrades a document to the next."""


def migrate(
    document: dict[str, Any], path: str, version: int, migrations: Mapping[int, Migration]
) -> dict[str, Any]:
    """Upgrade a document to *version*. Raises FG0202 for a newer version or another program's file."""
    if document.get("apiVersion") != API_VERSION:
        raise _unsupported(
            path, f"its apiVersion is {document.get('apiVersion')!r}, this Forge reads {API_VERSION!r}"
        )
    found = document.get("version")
    if not isinstance(found, int) or isinstance(found, bool) or found < 1:
        raise _unsupported(path, "it has no version field, so another program wrote it")
    if found > version:
        raise _unsupported(path, f"it has version {found}, this Forge reads up to {version}")
    for step in range(found, version):
        document = migrations[step](document)
    return document


def _unsupported(path: str, why: str) -> ForgeError:
    return OperationFailed(
        "FG0202",
        f"cannot use the state file {path}",
        why=why,
        hint="use the Forge that wrote it, or point --state-dir elsewhere",
        changed=False,
    )
