"""Parse query parameters into write, list and watch options.

As in kube-apiserver, a value that cannot be parsed is a 400 and an invalid value or combination is a 422.
"""

import re
from collections.abc import Mapping

from forge.embedded.api import status
from forge.embedded.api.schema.model import Cause
from praxis_frozen import Frozen

type Query = Mapping[str, str]

_DURATION = re.compile(
    r"[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:ns|us|µs|ms|s|m|h)(?:(?:\d+(?:\.\d*)?|\.\d+)(?:ns|us|µs|ms|s|m|h))*|0"
)
_MAX_MANAGER = 128


class WriteOptions(Frozen):
    """Options for create, update and patch. `validation` is Strict, Warn or Ignore."""

    dry_run: bool = False
    manager: str = ""
    validation: str = "Warn"
    force: bool = False
    manager_given: bool = False


class ListOptions(Frozen):
    """Options for list and watch. `version` is -1 and `limit` is 0 when unset."""

    labels: str = ""
    fields: str = ""
    watch: bool = False
    limit: int = 0
    continue_token: str = ""
    version: int = -1
    match: str = ""
    timeout_s: int = 0
    bookmarks: bool = False
    send_initial: bool | None = None


def parse_bool(query: Query, name: str) -> bool:
    """Parse a boolean query parameter like Kubernetes: false if absent, `false` or `0`, otherwise true."""
    value = query.get(name)
    return value is not None and value.lower() not in ("false", "0")


def parse_int(query: Query, name: str) -> int:
    """Parse an integer parameter, 0 by default. Raises 400."""
    value = query.get(name) or "0"
    if not re.fullmatch(r"[+-]?\d+", value):
        raise status.bad_request(f"strconv.ParseInt: parsing {status.quote(value)}: invalid syntax")
    return int(value)


def parse_version(value: str | None) -> int:
    """Parse a resourceVersion, -1 if absent. Like kube-apiserver, raises 500 if it is not a number."""
    if not value:
        return -1
    if not value.isdigit():
        parse = f"strconv.ParseUint: parsing {status.quote(value)}: invalid syntax"
        raise status.internal(f"resourceVersion: Invalid value: {status.quote(value)}: {parse}")
    return int(value)


def check_timeout(query: Query) -> None:
    """Raise 400 if the query has a `timeout` parameter that is not a Go duration, such as `30s`."""
    value = query.get("timeout")
    if value and not _DURATION.fullmatch(value):
        message = f"time: invalid duration {status.quote(value)}"
        raise status.bad_request(f"invalid timeout specified in the request URL - {message}")


def write_options(query: Query, agent: str, kind: str, *, patching: bool = False) -> WriteOptions:
    """Parse the `dryRun`, `fieldManager`, `fieldValidation` and `force` query parameters. Raises 422.

    *kind*, such as CreateOptions, appears in errors. *agent* is the User-Agent header, which gives the
    default field manager.
    """
    causes: list[Cause] = []
    manager = query.get("fieldManager", "")
    causes += manager_causes(manager)
    causes += dry_run_causes([query["dryRun"]] if "dryRun" in query else [])
    validation = query.get("fieldValidation", "")
    if validation not in ("", "Ignore", "Warn", "Strict"):
        offered = ("", "Ignore", "Strict", "Warn")
        causes.append(status.field_not_supported("fieldValidation", validation, offered))
    if causes:
        raise status.invalid("meta.k8s.io", kind, "", causes)
    return WriteOptions(
        dry_run="dryRun" in query,
        manager=manager or manager_of(agent),
        validation=validation or "Warn",
        force=parse_bool(query, "force") and patching,
        manager_given=bool(manager),
    )


def manager_of(agent: str) -> str:
    """Derive the default field manager from the User-Agent's product name."""
    return agent.split("/", maxsplit=1)[0][:_MAX_MANAGER] or "unknown"


def manager_causes(manager: str) -> list[Cause]:
    if len(manager.encode()) > _MAX_MANAGER:
        return [status.field_too_long("fieldManager", _MAX_MANAGER)]
    for position, letter in enumerate(manager):
        if not letter.isprintable():
            why = f"invalid character U+{ord(letter):04X} (at position {position})"
            return [status.field_invalid("fieldManager", manager, why)]
    return []


def dry_run_causes(values: list[str]) -> list[Cause]:
    if values and any(v != "All" for v in values):
        return [status.field_not_supported("dryRun", values, ("All",))]
    return []


def list_options(query: Query) -> ListOptions:
    """Parse and validate list options, leaving the selectors unparsed."""
    timeout_s = parse_int(query, "timeoutSeconds")
    found = ListOptions(
        labels=query.get("labelSelector", ""),
        fields=query.get("fieldSelector", ""),
        watch=parse_bool(query, "watch"),
        limit=max(0, parse_int(query, "limit")),
        continue_token=query.get("continue", ""),
        match=query.get("resourceVersionMatch", ""),
        timeout_s=timeout_s,
        bookmarks=parse_bool(query, "allowWatchBookmarks"),
        send_initial=parse_bool(query, "sendInitialEvents") if "sendInitialEvents" in query else None,
    )
    version = query.get("resourceVersion", "")
    causes = _watch_causes(found) if found.watch else _list_causes(found, version)
    if causes:
        raise status.invalid("meta.k8s.io", "ListOptions", "", causes)
    return ListOptions(
        found.labels, found.fields, found.watch, found.limit, found.continue_token, parse_version(version),
        found.match, timeout_s, found.bookmarks, found.send_initial,
    )  # fmt: skip


_MATCH = "resourceVersionMatch"


def _watch_causes(o: ListOptions) -> list[Cause]:
    if o.send_initial is None:
        why = "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided"
        return [status.field_forbidden(_MATCH, why)] if o.match else []
    causes = []
    if o.match != "NotOlderThan":
        why = "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan"
        causes.append(status.field_forbidden(_MATCH, why))
    if o.match not in ("", "NotOlderThan"):
        causes.append(status.field_not_supported(_MATCH, o.match, ("NotOlderThan",)))
    return causes


def _list_causes(o: ListOptions, version: str) -> list[Cause]:
    if o.send_initial is not None:
        refused = status.field_forbidden("sendInitialEvents", "sendInitialEvents is forbidden for list")
        return [*_match_causes(o, version), refused]
    return _match_causes(o, version)


def _match_causes(o: ListOptions, version: str) -> list[Cause]:
    if not o.match:
        return []
    if not version:
        why = "resourceVersionMatch is forbidden unless resourceVersion is provided"
        return [status.field_forbidden(_MATCH, why)]
    if o.continue_token:
        return [status.field_forbidden(_MATCH, "resourceVersionMatch is forbidden when continue is provided")]
    if o.match not in ("Exact", "NotOlderThan"):
        return [status.field_not_supported(_MATCH, o.match, ("Exact", "NotOlderThan", ""))]
    if o.match == "Exact" and version == "0":
        return [
            status.field_forbidden(
                _MATCH, 'resourceVersionMatch "exact" is forbidden for resourceVersion "0"'
            )
        ]
    return []
