"""`build` and `pull`: bring a lab's images up to date, and start nothing.

A lab that is down gets no state from them. Its next `up` finds the result in the engine's build cache.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from graphlib import TopologicalSorter

from forge.app.journal import Journal
from forge.app.lab import LocatedLab, now
from forge.app.live_services import with_replicas
from forge.app.reconcile.desired import DesiredState, load_desired_state
from forge.app.restarts.live_updates import with_rebuilds
from forge.app.run_options import DEFAULTS
from forge.errors import OperationFailed, UsageError
from forge.host.engine import Engine
from forge.host.images.build import build_image
from forge.host.images.pull import refresh_image
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import ApplyResult
from forge.plan.resources import ImageResource, PullPolicy
from forge.plan.selection import WHOLE_REACH, select
from forge.plan.values import Desired, Key, Owner
from forge.spec.images import declared_name, qualify

type Note = Callable[[str], None]


def pull(lab: LocatedLab, names: Sequence[str], note: Note, cancel: Cancel) -> list[str]:
    """Pull the named images, or all of the lab's, and return their references.

    Images that the lab builds, or that have `pull: never`, are skipped. If a pull fails, the other images are
    still pulled, and OperationFailed is raised at the end.
    """
    desired_state, images = _load(lab, names, note)
    pulled = []
    failures = []
    for desired in images.values():
        image = desired.resource
        if not isinstance(image, ImageResource) or image.build or image.pull is PullPolicy.NEVER:
            continue
        note(f"{image.reference}: pulling")
        try:
            refresh_image(Engine(desired_state.runtime), image, lambda _: None, cancel)
        except OperationFailed as error:
            failures.append(error)
        else:
            pulled.append(image.reference)
    if failures:
        first, *others = failures
        first.detail = tuple(f"{other.what}: {other.why}" for other in others)
        first.changed = bool(pulled)
        raise first
    return pulled


def build(
    lab: LocatedLab, names: Sequence[str], note: Note, cancel: Cancel, *, no_cache: bool, pull_parents: bool
) -> list[str]:
    """Build the named images, or all, with parent images first, and return their references."""
    desired_state, images = _load(lab, names, note)
    images = with_rebuilds(images)
    spec = desired_state.spec.spec
    local = {qualify(one.name) for one in spec.images if one.build or one.pull == "never"}
    built = []
    for key in TopologicalSorter({key: one.follows for key, one in images.items()}).static_order():
        image = images[key].resource
        if not isinstance(image, ImageResource) or image.build is None:
            continue
        engine = Engine(desired_state.runtime)
        # Parent images are pulled separately. `docker build --pull` would leave the parent's local tag as it
        # is, so the next `up` would build on the old parent again.
        for parent in image.build.parents if pull_parents else ():
            if qualify(parent) not in local:
                note(f"{parent}: pulling")
                refresh_image(engine, ImageResource(parent, platform=image.platform), lambda _: None, cancel)
        image = replace(image, build=replace(image.build, no_cache=no_cache))
        _build(lab, engine, images[key], image, note, cancel)
        built.append(image.reference)
    return built


def _build(
    lab: LocatedLab, engine: Engine, desired: Desired, image: ImageResource, note: Note, cancel: Cancel
) -> None:
    def progress(text: str) -> None:
        note(f"{image.reference}: {text}")

    state = lab.store.read()
    if state is None:
        build_image(engine, image, progress, cancel)
        return
    with lab.locked(state.owner.environment, "praxis-forge build", note, cancel.is_set, if_suspended=True):
        journal = Journal(lab.store, lab.state(), now)
        adapters = DEFAULTS.factories(lab, state.owner).adapters(engine.runtime)
        image_id = adapters.images.build(image, state.owner, progress, cancel)
        journal.mark_created(desired, ApplyResult(image_id))


def _load(lab: LocatedLab, names: Sequence[str], note: Note) -> tuple[DesiredState, Mapping[Key, Desired]]:
    """Return the desired state, and the images that *names* select, or all images if there are no names.

    A name is that of an image or of a service that runs it. The images that a selected image depends on are
    included. Raises UsageError FG0408 for an unknown name.
    """
    lab = replace(lab, named=tuple(names))
    state = lab.store.read()
    factories = DEFAULTS.factories(lab, state.owner if state is not None else Owner("", ""))
    desired_state, _ = load_desired_state(lab, state, factories, note)
    images = {key: one for key, one in desired_state.resources.items() if key.kind == "image"}
    if not names:
        return desired_state, images

    spec = desired_state.spec.spec
    references = {key.name: key.name for key in images}
    references |= {service.name: declared_name(spec.images, service.image) for service in spec.services}
    keys = set()
    for name in with_replicas(names, references):
        if name not in references:
            hint = f"available: {', '.join(sorted(references)) or 'none'}"
            raise UsageError("FG0408", f"no service or image called {name!r}", hint=hint, changed=False)
        keys.add(Key("image", references[name]))
    return desired_state, select(images, keys & images.keys(), WHOLE_REACH)
