"""Decide which pushed images are up to date.

This uses Forge's own records, because querying a registry may need a login.
"""

from collections.abc import Mapping

from forge.plan.resources import LoadResource
from forge.plan.values import Desired, Key, Observed, Phase, Recorded, RecordPhase


def pushed_images(
    desired: Mapping[Key, Desired], recorded: Mapping[Key, Recorded], observed: Mapping[Key, Observed]
) -> dict[Key, Observed]:
    """Return a PRESENT `Observed` for each image push that need not be repeated.

    That is so if the state file records a finished push of the engine's current image to the desired
    destination. The registry itself is not asked.
    """
    found = {}
    for key, wanted in desired.items():
        if (
            isinstance(wanted.resource, LoadResource)
            and wanted.resource.push
            and (record := recorded.get(key))
        ):
            image = observed.get(Key("image", wanted.resource.reference))
            is_done = record.phase is RecordPhase.CREATED and record.fingerprint == wanted.fingerprint
            if is_done and image is not None and image.id == record.id:
                found[key] = Observed(key, None, None, Phase.PRESENT, id=record.id)
    return found
