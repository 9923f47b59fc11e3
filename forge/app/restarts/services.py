"""Compare the images, mounts and sources of a lab's services with those that they started with."""

import math
import time
from collections.abc import Collection, Iterator, Mapping
from functools import partial
from pathlib import Path

from forge.app.restarts.live_updates import LiveUpdates
from forge.app.restarts.reloads import ReloadTarget
from forge.app.restarts.service_code import LabCode
from forge.host.baselines import Baselines, Run
from forge.host.copied_files import CopiedFiles
from forge.host.file_lists import Scope
from forge.plan.interfaces.containers import Container
from forge.plan.resources import ServiceResource
from forge.plan.restarts.planning import RestartTrigger
from forge.plan.values import Desired, Key, Need, Observed, Phase

_FILE_WRITERS = ("authority", "certificate", "secret", "step")
_NO_VERSION = "unknown"


class ServiceInputs:
    """Tracks the images, mounted files and sources that each service started with.

    Attributes:
        reloaded_at: By service, the Unix time at which it was recorded as having reloaded this run's live
            update.
    """

    def __init__(
        self,
        code: LabCode,
        live_updates: LiveUpdates,
        desired: Mapping[Key, Desired],
        observed: Mapping[Key, Observed],
    ) -> None:
        self._code = code
        self._copies = CopiedFiles(code.lab.state_dir)
        self._live_updates = live_updates
        self._desired = desired
        self._observed = observed
        self._image_ids = {key: found.id for key, found in observed.items() if key.kind == "image"}
        self.reloaded_at: dict[Key, float] = {}

    def reread_files(self) -> None:
        self._code.baselines = Baselines(self._code.lab.state_dir, self._code.key)

    def triggers(self, desired: Desired, found: Observed) -> Iterator[RestartTrigger]:
        user = str(desired.key)
        for image in (need.key for need in desired.needs if need.key.kind == "image" and found.image_id):
            running = self._live_updates.needed_by(user, image.name, self._copies.image_id(found))
            needed = self._live_updates.needed_by(
                user, image.name, self._image_ids.get(image, found.image_id)
            )
            producers = (image,) if self._live_updates.may_restart(user, image.name) else ()
            yield RestartTrigger(desired.key, f"image {image.name}", running != needed, producers)
        writers = tuple(need.key for need in desired.needs if need.key.kind in _FILE_WRITERS)
        run = Run(found.key.name, found.started_at or math.inf)
        for path in desired.watched:
            edits = Baselines(self._code.lab.state_dir).below(run, Path(path), Scope.MOUNT)
            # A mount that is missing now would not be mounted again either.
            yield RestartTrigger(desired.key, f"volume {path}", Path(path).exists() and any(edits), writers)
        for path in desired.sources:
            yield RestartTrigger(desired.key, f"source {path}", any(self._code.listed_edits(run, path)))

    def reload_targets(self, image: Key) -> Iterator[ReloadTarget]:
        for key, desired in self._desired.items():
            service = desired.resource
            if not isinstance(service, ServiceResource) or Need(image) not in desired.needs:
                continue
            found = self._observed.get(key)
            signals = self._live_updates.reload_signals(str(key), image.name)
            if signals is None or found is None or found.phase is not Phase.RUNNING:
                continue
            if not any(trigger.changed for trigger in self.triggers(desired, found)):
                mounts = [*found.volumes, *(mount.target for mount in service.mounts)]
                mark = partial(self._copies.record, found, _NO_VERSION)
                yield ReloadTarget(str(key), [Container(found.id)], signals, mark, mounts)

    def set_image(self, image: Key, image_id: str, copied: Collection[Container]) -> None:
        """Record an image's new ID, and mark the containers that already got its files as up to date."""
        self._image_ids[image] = image_id
        if not self._live_updates.is_live_update(image.name, image_id):
            return
        for key, found in self._observed.items():
            if Container(found.id) in copied:
                self._copies.record(found, image_id)
                self.reloaded_at[key] = time.time()
