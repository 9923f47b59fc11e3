"""Find out whether a network fault is active between this machine and a container.

Forge's health checks must bypass such a fault.
"""

from __future__ import annotations

import json
from pathlib import Path

from forge.plan.faults import HOST


def applied_rules_file(state_dir: Path) -> Path:
    """Return the path of the JSON file that records the `tc` rules that Forge applied to each container."""
    return state_dir / "runtime" / ".links.json"


def has_host_fault(state_dir: Path, container_name: str) -> bool:
    try:
        classes = json.loads(applied_rules_file(state_dir).read_bytes())[container_name]["lanes"]
        return any(tc_class["peer"] == str(HOST) for tc_class in classes)
    except (OSError, ValueError, KeyError, TypeError):
        return False
