"""Copy a live update's files into running containers that can reload them, before the image is updated.

A service or workload counts as outdated from just before the copy until the image has the new layer. If the
run is interrupted in between, the next run therefore restarts it.
"""

from collections.abc import Callable, Collection, Sequence
from pathlib import PurePosixPath

from forge.app.observed import ObservedState
from forge.plan.interfaces.containers import Container
from forge.plan.interfaces.progress import Progress
from forge.plan.resources import ImageResource
from forge.plan.restarts.patch_layer import LayerEntry, NeedsBuild
from forge.threads import parallel_map
from praxis_frozen import Frozen

_WORKERS = 8


class ReloadTarget(Frozen):
    """A service or workload that can reload the pending live update, and is otherwise up to date.

    Attributes:
        user: The name of the service or workload, such as `service/db` or `deployment/web`.
        mark_outdated: Records the target as outdated. Called before the copy, with the paths to be written.
        mounts: The paths in the containers at which a volume or a host folder is mounted.
    """

    user: str
    containers: Collection[Container]
    signals: Collection[str]
    mark_outdated: Callable[[list[str]], None]
    mounts: Collection[str] = ()


def copy_update(
    live: ObservedState, image: ImageResource, targets: Sequence[ReloadTarget], progress: Progress
) -> set[Container]:
    """Copy a live update's files into the targets' containers, and send them their reload signals.

    Return the containers that got the files. The other containers are restarted later.
    """
    if not targets:
        return set()
    try:
        layer = live.lab.images.next_layer(image, live.owner)
    # The edit needs a full build after all. The image's own action builds it and reports why.
    except NeedsBuild:
        return set()
    # A copy into a mounted path would change a volume or the user's own files, so such targets restart
    # instead.
    reachable = [target for target in targets if not _reaches_a_mount(layer, target.mounts)]
    for target in reachable:
        target.mark_outdated([entry.path for entry in layer if not entry.deletes])
    copied: set[Container] = set()

    def copy(target: ReloadTarget) -> None:
        problem = live.lab.containers.copy(target.containers, layer, target.signals)
        if problem:
            progress(f"cannot copy the files into {target.user}, so it restarts: {problem}")
        else:
            copied.update(target.containers)

    parallel_map(copy, reachable, _WORKERS)
    return copied


def _reaches_a_mount(layer: Sequence[LayerEntry], mounts: Collection[str]) -> bool:
    for entry in layer:
        for mount in mounts:
            if PurePosixPath(entry.deletes or entry.path).is_relative_to(mount):
                return True
            if entry.deletes and PurePosixPath(mount).is_relative_to(entry.deletes):
                return True
    return False
