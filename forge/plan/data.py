"""Decide which volumes `down` deletes.

A named volume's `keep` can change and labels cannot, so its record holds that setting as the fingerprint. A
volume without a record is kept, so a lost state deletes nothing.
"""

from __future__ import annotations

from dataclasses import replace

from forge.plan.interfaces.resource_kind import PlanContext
from forge.plan.values import Desired, Key, Observed, Owner, Recorded

KEEP = "keep"
DISPOSABLE = "disposable"
CACHE_VOLUMES = "praxis-forge.cache."
"""Prefix of the volumes of pull-through caches, which no lab owns. A lab's volume cannot have a dot there."""


def image_volume_key(service: str, target: str) -> Key:
    """Return the key of a volume that a service's image declares, such as `volume/db/var/lib/data`."""
    return Key("volume", service + target)


def volume_location(name: str, environment: str, context: PlanContext) -> str:
    """Return a named volume's name on the engine, or its directory on the embedded runtime."""
    return f"{context.state_dir}/volumes/{name}" if context.runtime == "embedded" else f"{environment}_{name}"


def is_named_volume(key: Key) -> bool:
    return key.traits.is_storage and "/" not in key.name


def with_retention(
    live: Observed, owner: Owner, desired: Desired | None, record: Recorded | None
) -> Observed:
    """Add a named volume's recorded `keep`, and adopt one that an earlier lab of the same name kept."""
    setting = None if record is None else record.fingerprint
    is_claimed = record is not None or (desired is not None and desired.fingerprint == KEEP)
    is_adopted = is_claimed and live.owner is not None and live.owner.environment == owner.environment
    return replace(
        live, owner=owner if is_adopted else live.owner, fingerprint=setting, kept=setting != DISPOSABLE
    )
