"""Container images: pulled or built before they are needed, and never removed.

An image is rebuilt when its Containerfile, arguments, target or context files (after .dockerignore) change,
or an additional context or an image that it is built from, and when its tag no longer names what this lab
built. Files under `liveUpdate` are added as a layer instead (see forge/plan/restarts/live_update.py).
The embedded runtime maps images to commands instead (see service.py).
"""

import hashlib
import posixpath
import re
from collections.abc import Sequence
from dataclasses import replace
from graphlib import CycleError, TopologicalSorter
from pathlib import Path
from typing import TYPE_CHECKING, Final

from forge.errors import OperationFailed
from forge.plan.build_context.ignore import DockerIgnore
from forge.plan.build_context.state_folders import ignore_files, without_state
from forge.plan.fingerprint import LENGTH, fingerprint, keyed_hash
from forge.plan.images.platforms import platform_of
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.resource_kind import ApplyContext, PlanContext
from forge.plan.resources import (
    BuildCredential,
    BuildRecipe,
    ImageResource,
    LiveRule,
    LiveSources,
    PullPolicy,
    Secret,
    ServiceResource,
)
from forge.plan.restarts.live_update import EVERYTHING, rules_for
from forge.plan.values import Change, Desired, Key, Need, Observed
from forge.spec.build_sources import BuildContext
from forge.spec.images import Build, Image, LiveUpdateRule, declared_name, qualify
from forge.spec.model import Environment
from forge.threads import IMPORT_LOCK

if TYPE_CHECKING:
    from forge.plan.build_context.build_file import BuildFile

KIND: Final = "image"
_OLDER_IMAGE_HINT = "to use the older image, pass --no-build to `up`, `run` or `test`"
_SAVED_LOGS = "lab-logs"
_UNREADABLE = re.compile(r"permission denied|can't stat|no permission to read", re.IGNORECASE)
_DEFAULT_FILES = ("Containerfile", "Dockerfile")
_BUILD_FILES = (*_DEFAULT_FILES, ".dockerignore")


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    """Return the images that the lab needs, or none on the embedded runtime.

    An image that only services with `autoStart: false` use is pulled when such a service starts, unless the
    lab builds it or loads it into a cluster.
    """
    if not context.traits.runs_images:
        return ()
    declared = {image.name: image for image in spec.spec.images}
    references = dict.fromkeys(
        declared_name(spec.spec.images, s.image) for s in spec.spec.services if s.auto_start
    )
    references |= dict.fromkeys(name for name, image in declared.items() if image.build or image.load)
    on_demand = {declared_name(spec.spec.images, s.image) for s in spec.spec.services} - references.keys()
    keys = {qualify(reference): Key(KIND, reference) for reference in references}
    images = tuple(_desired(r, declared.get(r), keys, context) for r in references)
    _reject_cycles(images)
    for reference in sorted(on_demand):
        images += (replace(_desired(reference, declared.get(reference), keys, context), start=False),)
    return images


def _reject_cycles(images: tuple[Desired, ...]) -> None:
    try:
        TopologicalSorter({image.key: image.follows for image in images}).prepare()
    except CycleError as error:
        raise OperationFailed(
            "FG0711",
            "these images are built from each other",
            why=" -> ".join(key.name for key in error.args[1]),
            hint="change the FROM, `COPY --from` or additional context of one of them",
            changed=False,
        ) from None


def _desired(reference: str, image: Image | None, keys: dict[str, Key], context: PlanContext) -> Desired:
    """Return the desired resource for one image.

    Args:
        keys: The resource keys of the lab's images, by fully qualified image reference.
    """
    build = None if image is None or image.build is None else _recipe(reference, image.build, context)
    pull = PullPolicy.MISSING if image is None else PullPolicy(image.pull)
    resource = ImageResource(reference, pull, build=build, platform=platform_of(image, context))
    parents = map(qualify, build.parents if build else ())
    lab_parents = tuple(keys[parent] for parent in parents if parent in keys)
    return Desired(
        Key(KIND, reference),
        reference,
        fingerprint(resource),
        resource,
        needs=tuple(map(Need, lab_parents)),
        follows=lab_parents,
        owned=False,
        in_place=build is not None,
    )


def _recipe(reference: str, build: Build, context: PlanContext) -> BuildRecipe:
    recipe = BuildRecipe(
        context=_path(build.context, context),
        file=None if build.file is None else _path(build.file, context),
        args={name: Secret(value) for name, value in build.args.items()},
        target=build.target,
        contexts=tuple(
            (name, _source(one, context)) for name, one in sorted(build.additional_contexts.items())
        ),
        secrets=tuple(_credential(one.id, one.file, one.value, context) for one in build.secrets),
        ssh=tuple(_credential(one.id, one.path, None, context) for one in build.ssh),
        state_dir=context.state_dir,
        logs_dir=posixpath.join(context.root, _SAVED_LOGS),
    )
    if context.files is None:
        return recipe
    rules = tuple(map(_live_rule, build.live_update))
    is_podman = context.runtime == "podman"
    build_file = _build_file(build, context.files)
    copied = [one.source for one in build_file.copies]
    ignored = _ignored(build, copied, context.files, is_podman=is_podman)
    digest, mapped, others = _hash_files(build, rules, ignored, context.files)
    parents = tuple(parent for parent in _parents(build, build_file) if qualify(parent) != qualify(reference))
    for folder in sorted(build.context_folders.values()):
        additional = Build(context=folder)
        ignored = _ignored(additional, (), context.files, is_podman=is_podman, is_additional=True)
        folder_digest, _, found = _hash_files(additional, (), ignored, context.files)
        digest = hashlib.sha256(f"{digest}{folder_digest}".encode()).hexdigest()[:LENGTH]
        prefix = posixpath.relpath(context.files.path(folder), context.files.path(build.context))
        others |= {posixpath.normpath(f"{prefix}/{path}"): inner for path, inner in found.items()}
    inputs = {path: _short_hash(inner, context.key) for path, inner in (others | mapped).items()}
    recipe = replace(recipe, digest=digest, parents=parents, inputs=inputs)
    if not rules:
        return recipe
    without_files = replace(recipe, live=LiveSources(rules, {}, ""))
    other_inputs = keyed_hash(fingerprint(ImageResource(reference, build=without_files)), context.key)
    return replace(recipe, live=LiveSources(rules, mapped, other_inputs, copies=build_file.copies))


def _source(additional: BuildContext, context: PlanContext) -> str:
    """Return an additional context's source in the syntax of the builder's `--build-context`."""
    if additional.path is not None:
        return _path(additional.path, context)
    return additional.url or f"docker-image://{additional.image}"


def _credential(name: str, path: str | None, value: str | None, context: PlanContext) -> BuildCredential:
    if path is not None and not path.startswith("/"):
        path = _path(path, context)
    return BuildCredential(name, path, None if value is None else Secret(value))


def _parents(build: Build, build_file: BuildFile) -> list[str]:
    """Return the images that a build reads: those in its Containerfile, and its additional contexts' images.

    An image in the Containerfile is left out if an additional context has its name, since that context
    replaces it.
    """
    replaced = set(map(qualify, build.additional_contexts))
    parents = [parent for parent in build_file.parents if qualify(parent) not in replaced]
    parents += [one.image for one in build.additional_contexts.values() if one.image]
    return list(dict.fromkeys(parents))


def _build_file(build: Build, files: Files) -> BuildFile:
    with IMPORT_LOCK:
        from forge.plan.build_context.build_file import BuildFile, read_build_file

    path = _build_file_path(build, files)
    if path is None:
        return BuildFile()
    return read_build_file(files.read(path).decode("utf-8", "replace"), build.args, build.target)


def _build_file_path(build: Build, files: Files) -> str | None:
    defaults = [posixpath.join(build.context, name) for name in _DEFAULT_FILES]
    return next(filter(files.exists, [build.file] if build.file else defaults), None)


def _live_rule(rule: LiveUpdateRule) -> LiveRule:
    source = posixpath.normpath(rule.source)
    target = "/" + posixpath.normpath(rule.target).lstrip("/")
    restart = (*rule.restart, *rule.reload) if rule.restart else EVERYTHING
    return LiveRule(
        "" if source == "." else source,
        target,
        restart,
        rule.exclude,
        rule.reload,
        rule.signal,
        rule.ignore_runs,
    )


def _path(path: str, context: PlanContext) -> str:
    return posixpath.join(context.root, path) if context.files is None else str(context.files.path(path))


def _hash_files(
    build: Build, rules: tuple[LiveRule, ...], ignored: DockerIgnore, files: Files
) -> tuple[str, dict[str, str], dict[str, str]]:
    """Hash a build context, and return a combined hash and two mappings from path to digest.

    The first mapping has the files that a live-update rule covers, and the second has the others. Only the
    others enter the combined hash.
    """
    found = hashlib.sha256()
    mapped = {}
    others = {}
    for path, inner in files.tree(build.context, ignored):
        if path not in _BUILD_FILES and rules_for(path, rules):
            mapped[path] = inner
        else:
            others[path] = inner
            found.update(f"{path}\0{inner}\n".encode())
    if build.file is not None:
        digest = files.digest(build.file)
        others[posixpath.relpath(files.path(build.file), files.path(build.context))] = digest
        found.update(digest.encode())
    return found.hexdigest()[:LENGTH], mapped, others


def _short_hash(digest: str, key: bytes) -> str:
    """Return a short keyed hash of a file's digest.

    It is keyed because it is stored, and a plain digest would confirm a guess at a short secret.
    """
    return hashlib.blake2b(
        digest.encode(), key=key[: hashlib.blake2b.MAX_KEY_SIZE], digest_size=4
    ).hexdigest()


def _in_context(build: Build, files: Files, folders: Sequence[Path]) -> list[str]:
    context = files.unwatched().path(build.context)
    paths = [posixpath.relpath(folder, context) for folder in folders]
    return [path for path in paths if path.split("/")[0] not in (".", "..")]


def _ignored(
    build: Build, copied: Sequence[str], files: Files, *, is_podman: bool, is_additional: bool = False
) -> DockerIgnore:
    """Return the rules for the files of a context that are no input of its build.

    Besides the user's, they exclude state directories, which no build gets, and the logs that a failed `test`
    saves, which would make the next run rebuild the image and replace its services.
    """
    build_file = None if is_additional else _build_file_path(build, files)
    path = next(filter(files.exists, ignore_files(build.context, build_file, is_podman=is_podman)), None)
    given = "" if path is None else files.read(path).decode("utf-8", "replace")
    unwatched = files.unwatched()
    own = _in_context(build, files, [unwatched.path(".forge"), unwatched.path(".") / _SAVED_LOGS])
    return DockerIgnore.parse(without_state(given, copied, own))


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> str:
    resource = desired.resource
    if not isinstance(resource, ImageResource):
        raise TypeError(f"{desired.key} is not an image")
    if resource.build is None:
        return context.host.ensure_image(desired.key, resource, context.progress, context.cancel)
    try:
        return context.images.build(resource, context.owner, context.progress, context.cancel)
    except OperationFailed as error:
        if folder := _data_folder_in(error, resource.build, context):
            ignore_file = posixpath.join(resource.build.context, ".dockerignore")
            error.hint = f"a service keeps data in {folder}, so add the line `{folder}` to {ignore_file}"
        # The command that fixes a failing build, such as `uv lock`, may have to run in this very image. The
        # hint therefore says how to use the older image.
        if observed is not None and not context.cancel.is_set():
            error.hint = "; ".join(filter(None, (error.hint, _OLDER_IMAGE_HINT)))
        raise


def _data_folder_in(error: OperationFailed, recipe: BuildRecipe, context: ApplyContext) -> str:
    """Return the writable mount below a build context that the build has failed to read, or ""."""
    lines = [line for line in (error.why, *error.detail) if _UNREADABLE.search(line)]
    for desired in context.desired.values():
        if not isinstance(desired.resource, ServiceResource):
            continue
        for mount in desired.resource.mounts:
            folder = mount.source.removeprefix(f"{posixpath.normpath(recipe.context)}/")
            if folder != mount.source and not mount.read_only and any(folder in line for line in lines):
                return folder
    return ""


def remove(observed: Observed, context: ApplyContext) -> None:
    """Do nothing when an image is removed from the lab, because other programs may still use the image."""
