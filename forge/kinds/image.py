"""Container images: pulled or built before they are needed, and never removed.

An image is rebuilt when its Containerfile, arguments, target or context files (after .dockerignore) change,
or an additional context or an image that it is built from, and when its tag no longer names what this lab
built. Files under `liveUpdate` are added as a layer instead (see forge/plan/restarts/live_update.py).
The embedded runtime maps images to commands instead (see service.py).
"""

from __future__ import annotations

import hashlib
import posixpath
from collections.abc import Sequence
from dataclasses import replace
from graphlib import CycleError, TopologicalSorter
from pathlib import Path
from typing import TYPE_CHECKING, Final

from forge.errors import OperationFailed
from forge.plan.build_context.ignore import DockerIgnore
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
_TYPICAL_PRIVATE_FILES = ("secrets/_captures.json", "runtime/certs/server/tls.key")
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
    )
    if context.files is None:
        return recipe
    rules = tuple(map(_live_rule, build.live_update))
    digest, mapped, others = _hash_files(build, rules, context.files)
    build_file = _build_file(build, context.files)
    parents = tuple(parent for parent in _parents(build, build_file) if qualify(parent) != qualify(reference))
    for folder in sorted(build.context_folders.values()):
        folder_digest, _, found = _hash_files(Build(context=folder), (), context.files)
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

    defaults = [posixpath.join(build.context, name) for name in _DEFAULT_FILES]
    for path in [build.file] if build.file else defaults:
        if files.exists(path):
            return read_build_file(files.read(path).decode("utf-8", "replace"), build.args, build.target)
    return BuildFile()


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
    build: Build, rules: tuple[LiveRule, ...], files: Files
) -> tuple[str, dict[str, str], dict[str, str]]:
    """Hash a build context, and return a combined hash and two mappings from path to digest.

    The first mapping has the files that a live-update rule covers, and the second has the others. Only the
    others enter the combined hash.
    """
    # Two folders of Forge's own may lie in the build context, and both are left out of the hash. The state
    # changes with every run, so the image would never be up to date. The logs that a failed `test` saves
    # would make the next run rebuild the image and replace its services.
    logs = _in_context(build, files, [files.unwatched().path(".") / _SAVED_LOGS])
    ignored = _also_excluding([*_state_paths(build, files), *logs], _ignored(build, files))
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


def _also_excluding(folders: Sequence[str], given: DockerIgnore) -> DockerIgnore:
    """Return the .dockerignore rules *given*, with Forge's own *folders* excluded too.

    A given rule that names a path inside such a folder takes precedence, such as
    `!.forge/runtime/certs/ca/ca.crt` for a certificate that the build copies. A general rule, such as
    `!**/*.json`, does not bring the folder's files back.
    """
    named = tuple(
        rule for rule in given.rules if f"{rule[0]}/".startswith(tuple(f"{one}/" for one in folders))
    )
    return DockerIgnore(named + DockerIgnore.parse("\n".join(folders)).rules + given.rules)


def _short_hash(digest: str, key: bytes) -> str:
    """Return a short keyed hash of a file's digest.

    It is keyed because it is stored, and a plain digest would confirm a guess at a short secret.
    """
    return hashlib.blake2b(
        digest.encode(), key=key[: hashlib.blake2b.MAX_KEY_SIZE], digest_size=4
    ).hexdigest()


def _state_paths(build: Build, files: Files) -> list[str]:
    """Return the lab's state directories that lie in the build context, relative to it."""
    unwatched = files.unwatched()
    return _in_context(build, files, [unwatched.path(".forge"), unwatched.path(".") / ".forge"])


def _in_context(build: Build, files: Files, folders: Sequence[Path]) -> list[str]:
    context = files.unwatched().path(build.context)
    paths = [posixpath.relpath(folder, context) for folder in folders]
    return [path for path in paths if path.split("/")[0] not in (".", "..")]


def sends_state(build: Build, files: Files) -> bool:
    """Whether a build context includes the lab's state directory, which holds private keys.

    That is so if the directory lies in the context and .dockerignore does not exclude it. The build could
    then copy the keys into the image.
    """
    for one in (build, *(Build(context=folder) for folder in build.context_folders.values())):
        ignored = _ignored(one, files)
        for folder in _state_paths(one, files)[:1]:
            # An allow-list such as `*` and `!**/*.json` excludes the directory, but not all its files.
            paths = (folder, *(f"{folder}/{name}" for name in _TYPICAL_PRIVATE_FILES))
            if not all(map(ignored.excludes, paths)):
                return True
    return False


def _ignored(build: Build, files: Files) -> DockerIgnore:
    beside = [] if build.file is None else [f"{build.file}.dockerignore"]
    for path in (*beside, posixpath.join(build.context, ".dockerignore")):
        if files.exists(path):
            return DockerIgnore.parse(files.read(path).decode("utf-8", "replace"))
    return DockerIgnore.parse("")


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> str:
    resource = desired.resource
    if not isinstance(resource, ImageResource):
        raise TypeError(f"{desired.key} is not an image")
    if resource.build is None:
        return context.host.ensure_image(desired.key, resource, context.progress, context.cancel)
    try:
        return context.images.build(resource, context.owner, context.progress, context.cancel)
    except OperationFailed as error:
        # The command that fixes a failing build, such as `uv lock`, may have to run in this very image. The
        # hint therefore says how to use the older image.
        if observed is not None and not context.cancel.is_set():
            error.hint = "; ".join(filter(None, (error.hint, _OLDER_IMAGE_HINT)))
        raise


def remove(observed: Observed, context: ApplyContext) -> None:
    """Do nothing when an image is removed from the lab, because other programs may still use the image."""
