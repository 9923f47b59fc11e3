"""Write a Secret's `stringData` as `data`, and keep Secret values out of the API server's messages.

The API server stores `stringData` as `data`, but `managedFields` lists the writer as the owner of
`stringData`. Another writer's edit of a key would then not show as drift, and an apply that omits a key would
not remove it.
"""

import re
from base64 import b64encode

from forge.plan.objects import Object
from forge.spec.redaction.values import MASK
from forge.stack.objects.handover import is_written_by

_QUOTED_VALUE = re.compile(r'(, got |patch: Invalid value: )(".*"(?=: )|.*)', re.DOTALL)
_QUOTED_PATCH = re.compile(r'(patch: Invalid value: )(".*"(?=: )|.*)', re.DOTALL)
_QUOTED_OBJECT = re.compile(r'(Invalid value: )"?[\w.*&()]*[{\[](.*["}\])](?=: )|.*)')
"""A mapping or a list, printed as JSON or in Go's syntax, up to the reason for the refusal."""


def with_data_only(manifest: Object) -> Object:
    """Return a Secret's manifest with its `stringData` moved into `data` as base64.

    Any other object is returned unchanged. So is a malformed Secret, which the server will reject.
    """
    text, data = manifest.get("stringData"), manifest.get("data") or {}
    if (manifest["apiVersion"], manifest["kind"]) != ("v1", "Secret") or not isinstance(text, dict):
        return manifest
    if not isinstance(data, dict) or not all(isinstance(value, str | None) for value in text.values()):
        return manifest
    encoded = {key: b64encode((value or "").encode(errors="replace")).decode() for key, value in text.items()}
    return {key: value for key, value in manifest.items() if key != "stringData"} | {"data": data | encoded}


def data_claim(live: Object, manager: str) -> Object | None:
    """Return a `managedFields` patch that makes *manager* own the Secret keys it wrote as `stringData`.

    The patch moves its claim from `stringData` to `data`. Returns None if it has no such claim.
    """
    entries = live["metadata"].get("managedFields") or []
    for index, entry in enumerate(entries):
        if is_written_by(entry, manager) and "f:stringData" in (fields := dict(entry.get("fieldsV1") or {})):
            fields["f:data"] = fields.get("f:data", {}) | fields.pop("f:stringData")
            claimed = [*entries[:index], {**entry, "fieldsV1": fields}, *entries[index + 1 :]]
            return {"metadata": {"managedFields": claimed}}
    return None


def without_quoted_secrets(message: str) -> str:
    """Mask the value that the server quotes when it cannot decode a Secret, or any patched object."""
    quoted = _QUOTED_VALUE if re.search(r"Secret|\.stringData", message) else _QUOTED_PATCH
    return quoted.sub(rf"\1{MASK}", message)


def without_quoted_object(message: str) -> str:
    """Return the server's refusal of a patch without the parts of the live object that it quotes.

    The lines after the first are a diff, as for a pod or a volume claim.
    """
    return _QUOTED_OBJECT.sub(rf"\1{MASK}", message.partition("\n")[0])
