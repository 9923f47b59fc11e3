"""The columns of `kubectl get` tables: the Column type, and generic functions that compute cell values.

A cell function takes the object and the current time, which it needs to show an age.
"""

from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

from forge.embedded.api.machinery.values import Json, dig
from forge.embedded.api.openapi import data
from praxis_frozen import Frozen

type Cell = Callable[[Json, datetime], Any]

NONE = "<none>"
_NAME = "ObjectMeta#name"
_CREATED = "ObjectMeta#creationTimestamp"


class Column(Frozen):
    """A column of the table that `kubectl get` prints.

    Priority 1 is shown only with `-o wide`. `description` is text or a reference to Kubernetes' API
    documentation, such as `core.v1.ConfigMap#data`.
    """

    name: str
    cell: Cell
    type: str = "string"
    format: str = ""
    description: str = ""
    priority: int = 0

    def definition(self) -> Json:
        return {
            "name": self.name,
            "type": self.type,
            "format": self.format,
            "description": resolve_description(self.description),
            "priority": self.priority,
        }


def resolve_description(description: str) -> str:
    """Return a table column's description, looking up a reference such as `core.v1.Secret#type`.

    A reference gives that field's API documentation, or "" if it is unknown. Other text is returned
    unchanged.
    """
    location, mark, field = description.partition("#")
    if not mark or " " in location:
        return description
    known = data.docs()
    for name in (f"{data.API}.{location}", f"{data.META}.{location}"):
        if name in known:
            return known[name].get(field, "")
    return ""


def age(then: Any, now: datetime) -> str:
    """Format the time since *then*, as in `3m4s`, `5h` or `12d`."""
    at = parse_time(then)
    return "<unknown>" if at is None else duration(int((now - at).total_seconds()))


def parse_time(value: Any) -> datetime | None:
    if not isinstance(value, str) or not value:
        return None
    try:
        at = datetime.fromisoformat(value)
    except ValueError:
        return None
    return at if at.tzinfo else at.replace(tzinfo=UTC)


def duration(seconds: int) -> str:
    """Format a duration like Kubernetes' HumanDuration."""
    if seconds < -1:
        return "<invalid>"
    if seconds < 0:
        return "0s"
    if seconds < 120:
        return f"{seconds}s"
    minutes = seconds // 60
    if minutes < 10:
        return f"{minutes}m{seconds % 60}s" if seconds % 60 else f"{minutes}m"
    if minutes < 180:
        return f"{minutes}m"
    hours = minutes // 60
    if hours < 8:
        return f"{hours}h{minutes % 60}m" if minutes % 60 else f"{hours}h"
    if hours < 48:
        return f"{hours}h"
    days = hours // 24
    if days < 8:
        return f"{days}d{hours % 24}h" if hours % 24 else f"{days}d"
    if days < 730:
        return f"{days}d"
    years, rest = divmod(days, 365)
    return f"{years}y{rest}d" if years < 8 and rest else f"{years}y"


def name_column() -> Column:
    return Column("Name", lambda o, _: o["metadata"].get("name", ""), "string", "name", _NAME)


def age_column(*, description: str = _CREATED) -> Column:
    return Column(
        "Age", lambda o, now: age(dig(o, "metadata", "creationTimestamp"), now), description=description
    )


def created_column() -> Column:
    return Column("Created At", lambda o, _: o["metadata"].get("creationTimestamp"), "date", "", _CREATED)


def at(*path: str, otherwise: Any = "") -> Cell:
    """Return a function that gives a table cell the object's field at *path*, or *otherwise* if empty."""
    return lambda o, _: dig(o, *path) or otherwise


def count(*path: str) -> Cell:
    """Return a function that gives a table cell the length of the object's list or map at *path*."""
    return lambda o, _: len(dig(o, *path) or ())


def selector(*path: str) -> Cell:
    """Return a function that gives a table cell the label selector at *path*, as in `a=b,c=d`.

    Any matchExpressions are left out.
    """

    def cell(o: Json, _: datetime) -> str:
        chosen = dig(o, *path) or {}
        labels = (
            chosen.get("matchLabels", chosen)
            if "matchExpressions" in chosen or "matchLabels" in chosen
            else chosen
        )
        parts = [f"{k}={v}" for k, v in sorted((labels or {}).items()) if isinstance(v, str)]
        return ",".join(parts) or NONE

    return cell


GENERIC = (name_column(), created_column())
