"""Decide which volumes `down` deletes.

A named volume's `keep` can change and labels cannot, so its record holds that setting as the fingerprint. A
volume without a record is kept, so a lost state deletes nothing.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace
from enum import StrEnum
from typing import TYPE_CHECKING

from forge.plan.details import Detail, Mark
from forge.plan.resources import DiskResource
from forge.plan.values import Desired, Key, Observed, Owner, Recorded
from praxis_frozen import Frozen

if TYPE_CHECKING:
    from forge.plan.interfaces.resource_kind import PlanContext
    from forge.spec.services import NamedVolume


class Kept(StrEnum):
    """How long a named volume is kept. Labs store the value as the volume's fingerprint, so it stays."""

    ALWAYS = "keep"
    UNTIL_DOWN_V = "disposable"
    UNTIL_DOWN = "deleted by down"


CACHE_VOLUMES = "praxis-forge.cache."
"""The name prefix of the pull-through caches' volumes, which no lab owns.

No lab's volume can have this prefix, because of its dots.
"""


def image_volume_key(service: str, target: str) -> Key:
    """Return the key of a volume that a service's image declares, such as `volume/db/var/lib/data`."""
    return Key("volume", service + target)


def volume_location(volume: NamedVolume, environment: str, context: PlanContext) -> str:
    """Return a named volume's name on the engine, or its directory on the embedded runtime."""
    of_tests = "" if volume.name in context.shared_volumes else context.test_suffix
    if context.traits.has_volumes:
        return ".".join(filter(None, (f"{environment}_{volume.name}", volume.suffix, of_tests)))
    folder = f"{volume.name}_{of_tests}" if of_tests else volume.name
    return f"{context.state_dir}/volumes/{folder}"


def has_test_suffix(location: str, test_suffix: str | None) -> bool:
    """Whether a volume is one that tests made for themselves, because kept data has its usual name."""
    return bool(test_suffix) and location.endswith(str(test_suffix))


def retention_of(keep: bool | None) -> Kept:
    """Return the fingerprint of a volume with this `keep` setting."""
    return {True: Kept.ALWAYS, None: Kept.UNTIL_DOWN_V, False: Kept.UNTIL_DOWN}[keep]


def retention_at_down(recorded: str | None, declared: Kept | None) -> Kept:
    """Return how long `down` keeps a volume, given its settings at the last `up` and in forge.yaml now.

    An edit counts without an `up`, except that only an `up` can give up `keep: true`.
    """
    if recorded not in (Kept.UNTIL_DOWN_V, Kept.UNTIL_DOWN):
        return Kept.ALWAYS
    return declared or Kept(recorded)


def is_named_volume(key: Key) -> bool:
    return key.traits.is_storage and "/" not in key.name


def declared_size(volume: Desired) -> int:
    return volume.resource.size if isinstance(volume.resource, DiskResource) else 0


def is_resized(live: Observed, desired: Desired) -> bool:
    return live.size is not None and live.size != declared_size(desired)


def with_retention(
    live: Observed, owner: Owner, desired: Desired | None, record: Recorded | None
) -> Observed:
    """Return a named volume's observed state, with its owner and with whether `down` keeps it.

    A lab gets a new id after `down`. So it adopts a volume that an earlier lab of the same name has kept.
    A volume's fingerprint is its `Kept` value.
    """
    recorded_setting = None if record is None else record.fingerprint
    # Adding `keep: false` is no change to apply, because `down` reads the file.
    if (
        recorded_setting == Kept.UNTIL_DOWN_V
        and desired is not None
        and desired.fingerprint == Kept.UNTIL_DOWN
    ):
        recorded_setting = Kept.UNTIL_DOWN
    is_claimed = record is not None or desired is not None
    has_our_name = live.owner is not None and live.owner.environment == owner.environment
    if live.owner is not None:
        live = replace(live, made_by=live.owner.environment_id)
    if is_claimed and has_our_name:
        live = replace(live, owner=owner)
    if desired is not None and is_resized(live, desired):
        live = live.broken(Detail(Mark.SIZE_DIFFERS))
    return replace(live, fingerprint=recorded_setting, kept=recorded_setting != Kept.UNTIL_DOWN)


UNKNOWN_NAME = ""
"""A placeholder for the Compose names that a volume had before Forge began to record them."""


class VolumeClaims(Frozen):
    """The facts that decide whether `down -v` may delete a named volume, which a plain `down` would keep.

    Attributes:
        declared: The volumes that the lab's files use now. As with Compose, no others are deleted.
        kept_by_file: The volumes with an explicit `keep: true`.
        external: The volumes that a Compose file marks as `external`.
        own_ids: The ids of this folder's present and earlier labs.
        other_users: A description of each volume's other user, keyed by the volume's name on the engine.
        other_names: For each volume, the other Compose volume names under which it was used while the lab ran
            with other Compose files or variables. A volume with such a name is not deleted.
    """

    declared: Collection[str]
    kept_by_file: Collection[str]
    external: Collection[str]
    own_ids: Collection[str]
    other_users: Mapping[str, str]
    other_names: Mapping[str, Collection[str]]

    def why_spared(self, volume: Observed) -> str:
        """Return why `down -v` must keep a volume, or "" if the volume may be deleted."""
        name = volume.key.name
        if name in self.external:
            return "it is `external`"
        if name in self.kept_by_file:
            return "it has `keep: true`"
        if name not in self.declared:
            return "the chosen files and profiles do not use it"
        if volume.made_by not in self.own_ids:
            return "nothing shows that a lab of this folder created it"
        if volume.id in self.other_users:
            return f"{self.other_users[volume.id]} uses it too"
        others = self.other_names.get(name, ())
        if UNKNOWN_NAME in others:
            return "it has a `name`, and nothing shows which of Compose's volumes it holds"
        if others:
            return f"it holds the data of Compose's volume {min(others)!r}, which needs its own `down -v`"
        return ""
