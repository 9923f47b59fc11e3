"""Refuse a patch of `status`, which the API server drops without an error. No I/O."""

import json
import shlex
from typing import Any, Final

PROBLEM: Final = "a patch cannot write `status`, because the API server would drop it"


def status_part(patch: Any) -> Any:
    """Return the part of a patch that writes `status`. It is empty if there is none."""
    if isinstance(patch, dict):
        return {"status": patch["status"]} if patch.get("status") else {}
    writing = []
    for operation in patch:
        is_empty = operation["path"] == "/status" and operation["op"] != "remove" and not operation["value"]
        if operation["path"].split("/")[1] == "status" and operation["op"] != "test" and not is_empty:
            writing.append(operation)
    return writing


def advice(part: Any, resource: str, selector: str | None, namespace: str | None) -> str:
    """Return the `exec` step that writes this *part* of a patch, as a hint."""
    # The two types differ only in lists, and a custom resource takes no strategic patch.
    form = "json" if isinstance(part, list) else "strategic" if _has_list(part) else "merge"
    where = ["--namespace", namespace] if namespace else []
    flags = ["--subresource=status", f"--type={form}", "--patch", json.dumps(part)]
    if "/" in resource:
        command = ["kubectl", "patch", resource, *where, *flags]
    else:
        get = ["kubectl", "get", resource, *where, *(["--selector", selector] if selector else []), "-ojson"]
        command = ["sh", "-c", f"{shlex.join(get)} | kubectl patch -f - {shlex.join(flags)}"]
    notes = ["if the kind has no status subresource, leave out that flag"]
    if form == "strategic":
        notes.append("for a custom resource, use --type=merge")
    return f"write it with this step ({'; '.join(notes)}): {{type: exec, command: {json.dumps(command)}}}"


def _has_list(value: Any) -> bool:
    return isinstance(value, list) or (isinstance(value, dict) and any(map(_has_list, value.values())))
