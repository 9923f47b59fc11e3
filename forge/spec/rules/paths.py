"""Check that referenced paths exist and stay inside spec.root.

A missing file is only a warning: a step may create it, or validation may run on a partial checkout.
"""

import posixpath
import re
from collections.abc import Iterator

from forge.spec.files import Files, Found, escapes_root
from forge.spec.images import Build
from forge.spec.model import Environment
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.rules.template_uses import is_skipped
from forge.spec.rules.walk import all_steps, field_path
from forge.spec.services import Service
from forge.spec.source import Source
from forge.spec.stacks import StepType
from praxis_frozen import Frozen

_TEMPLATE = re.compile(r"\{\{.*?\}\}")


class PathReference(Frozen):
    """A file path that forge.yaml refers to.

    Attributes:
        at: The place in forge.yaml of the field that holds the path.
        made: True if the lab writes to this path, as with a step's output or a certificate's directory.
        text: True if the path must be a file, not a directory.
        is_created: True for a mount source that the container engine creates as a directory if it is missing.
    """

    at: Path
    path: str
    made: bool = False
    text: bool = False
    is_created: bool = False

    @property
    def is_plain(self) -> bool:
        return "{{" not in self.path

    @property
    def is_generated(self) -> bool:
        """Whether the lab writes the path or it lies in `.forge`, so that it may not exist before `up`."""
        return self.made or posixpath.normpath(self.path).split("/")[0] == ".forge"


def paths_stay_inside(environment: Environment, source: Source, files: Files) -> Iterator[Problem]:
    root = environment.spec.root
    main = posixpath.basename(source.file) if len(source.documents) > 1 else "this file"
    where = f"the directory of {main}" if root in (".", "./") else f"spec.root ({root})"
    linked = []
    for used in used_paths(environment):
        if escapes_root(_TEMPLATE.sub("x", used.path), root):
            help_ = "move it inside, or set spec.root to a parent directory"
            if source.is_from_compose(used.at):
                help_ = f"allow a parent directory in {main}, as in spec: {{root: ..}}"
            yield source.problem("FG0112", f"the path is outside {where}", used.at, help=help_)
        elif used.is_plain and files.find(used.path, root) is Found.OUTSIDE:
            linked.append(used)
    if not linked:
        return
    # One line allows all the links, so they make one problem.
    wider = root
    for used in linked:
        wider = files.root_for(used.path, wider)
    message = f"a symbolic link on this path points outside {where}"
    if len(linked) > 1:
        message += f"; {len(linked)} paths have such a link"
    help_ = "replace the link" if wider == root else f"replace the link, or add `root: {wider}` under `spec`"
    yield source.problem("FG0112", message, linked[0].at, help=help_)


def files_exist(environment: Environment, source: Source, files: Files) -> Iterator[Problem]:
    root = environment.spec.root
    made = {posixpath.normpath(used.path) for used in used_paths(environment) if used.made}
    made |= {posixpath.normpath(file.path) for file in environment.spec.kubeconfigs}
    for used in used_paths(environment):
        if not used.is_plain or used.is_generated or posixpath.normpath(used.path) in made:
            continue
        found = Found.OUTSIDE if escapes_root(used.path, root) else files.find(used.path, root)
        if found is Found.MISSING:
            message = f'"{used.path}" does not exist'
            help_ = "create it before `up`, or correct the path"
            if "restartOnChange" in used.at and "*" in used.path:
                help_ = "list files and folders, not patterns; until then, `up` does not restart the service"
            if used.is_created:
                message += ", so the engine will create it as a directory"
            if source.place(used.at).file != source.file and not source.is_from_compose(used.at):
                help_ += "; it starts at the included file"
            yield source.warning("FG0140", message, used.at, help=help_)
        elif used.text and found is Found.DIRECTORY:
            yield source.problem("FG0140", f'"{used.path}" is a directory; expected a file', used.at)


def used_paths(environment: Environment) -> Iterator[PathReference]:
    """Yield the paths of the files and folders that forge.yaml refers to, each with its location.

    The absolute paths of mounts, watched files, build secrets and SSH keys are left out, since they may lie
    anywhere.
    """
    spec = environment.spec
    for index, service in enumerate(spec.services):
        yield from _service_paths(service, ("spec", "services", index))
    for path, step in _steps_that_may_run(environment):
        yield from _step_paths(step, path)
    for index, cluster in enumerate(spec.clusters):
        if cluster.kubeconfig is not None:
            yield PathReference(("spec", "clusters", index, "kubeconfig"), cluster.kubeconfig, text=True)
    for index, image in enumerate(spec.images):
        if image.build:
            at: Path = ("spec", "images", index, "build")
            yield PathReference((*at, "context"), image.build.context)
            for number, rule in enumerate(image.build.live_update):
                source = posixpath.join(image.build.context, rule.source)
                yield PathReference((*at, "liveUpdate", number, "source"), source)
            if image.build.file is not None:
                yield PathReference((*at, "file"), image.build.file, text=True)
            yield from _further_build_paths(image.build, at)
    balancer = spec.network.load_balancer if spec.network else None
    if balancer and balancer.manifest and balancer.manifest.path is not None:
        yield PathReference(("spec", "network", "loadBalancer", "manifest", "path"), balancer.manifest.path)
    for index, leaf in enumerate(spec.certificates.leaves if spec.certificates else ()):
        if leaf.directory is not None:
            yield PathReference(
                ("spec", "certificates", "leaves", index, "directory"), leaf.directory, made=True
            )


def _further_build_paths(build: Build, path: Path) -> Iterator[PathReference]:
    """Yield the paths of a build's additional contexts, secret files and SSH keys.

    An absolute path of a secret or key is left out, because it may lie outside spec.root.
    """
    for name, folder in build.context_folders.items():
        yield PathReference((*path, "additionalContexts", name, "path"), folder)
    for index, secret in enumerate(build.secrets):
        if secret.file is not None and not secret.file.startswith("/"):
            yield PathReference((*path, "secrets", index, "file"), secret.file, text=True)
    for index, key in enumerate(build.ssh):
        if key.path is not None and not key.path.startswith("/"):
            yield PathReference((*path, "ssh", index, "path"), key.path)


def _service_paths(service: Service, path: Path) -> Iterator[PathReference]:
    for index, file in service.bind_sources.items():
        if not file.startswith("/"):
            is_created = service.volumes[index].create_source
            yield PathReference((*path, "volumes", index, "source"), file, is_created=is_created)
    for index, file in enumerate(service.restart_on_change or ()):
        if not file.startswith("/"):
            yield PathReference((*path, "restartOnChange", index), file)
    for index, file in enumerate(service.env_file):
        yield PathReference((*path, "envFile", index), file, text=True)


def _steps_that_may_run(environment: Environment) -> Iterator[tuple[Path, StepType]]:
    """Yield every step, except those that a `when` skips in each cluster that has their stack."""
    skipped = []
    for path, step in all_steps(environment):
        clusters = [cluster for cluster in environment.spec.clusters if path[2] in cluster.stacks]
        if step.when and clusters and all(is_skipped(step, str(path[2]), cluster) for cluster in clusters):
            skipped.append(path)
        if isinstance(step, StepType) and not any(path[: len(outer)] == outer for outer in skipped):
            yield path, step


def _step_paths(step: StepType, path: Path) -> Iterator[PathReference]:
    for one in step.inputs():
        if one.field:
            yield PathReference((*path, *one.field), one.name, text=one.IS_FILE)
    for key, file in step.output_files().items():
        yield PathReference((*path, *field_path(key)), file, made=True)
