"""Hash the fields that Forge sets on a resource, to detect configuration changes.

The hash is stored in a label. Live resources are never compared field by field: engines and images add
fields, and a false difference would replace a running resource. Pull policy, health checks and dependencies
are excluded because they do not affect what is created.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping
from dataclasses import fields, is_dataclass
from typing import Any

from forge.plan.resources import HASHED_IF_SET, HealthCheck, LabResource, Mount, PullPolicy, Resource, Secret

LENGTH = 32
"""Hex digits kept: 128 bits, and short enough to read in a label."""


def fingerprint(resource: Resource | LabResource) -> str:
    """Hash a resource. Class and field names are included, so renaming one replaces running resources."""
    text = json.dumps(_plain(resource), sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    return hashlib.sha256(text.encode()).hexdigest()[:LENGTH]


def _plain(value: Any) -> Any:
    match value:
        case Secret():
            return value.reveal()
        case HealthCheck() | PullPolicy():
            return None
        case Mount():
            return [value.source, value.target, value.read_only]
        case Mapping():
            return {str(k): _plain(v) for k, v in value.items()}
        case tuple() | list():
            return [_plain(v) for v in value]
        case _ if is_dataclass(value):
            named = {
                f.name: _plain(getattr(value, f.name))
                for f in fields(value)
                if f.metadata != HASHED_IF_SET or getattr(value, f.name) != f.default
            }
            return {"": type(value).__name__, **named}
        case _:
            return value
