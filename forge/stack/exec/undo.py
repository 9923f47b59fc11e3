"""Save and run the commands that undo `exec` steps.

An undo command must work after its step has left forge.yaml, and its variables may be secret. So it is saved
in a file beside the lab's secrets, and the lab's state records only the file's name, as an output of the
step. The name is derived from the step's command, so a step that only moves in forge.yaml keeps its undo.
"""

import hmac
import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import asdict, field, replace
from pathlib import Path

from forge import delete
from forge.errors import OperationFailed
from forge.notes import WarningNote
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.objects import UNDO, StepOutput
from forge.plan.resources import Driver, StepResource
from forge.stack.exec.invocation import Invocation
from forge.stack.expand import rendered_so_far
from forge.stack.objects.cluster_view import ClusterView
from praxis_frozen import Frozen

FOLDER = "secrets/_undo"
"""The folder of the saved undo commands, relative to the state directory."""
DAMAGED = (ValueError, KeyError, TypeError)


class Undo(Frozen):
    """A saved command that reverses an `exec` step.

    Attributes:
        step: The step's name, for error messages.
        cluster_id, at: The id of the cluster for which the step ran, and the Unix time at which it ran.
        is_done: True if the `exec` step's main command succeeded. Otherwise a failing undo is only a warning.
        root, state_dir: The folder of forge.yaml and the state directory when the step ran. They are empty in
            a file of 0.3.0, until `forge.app.migration` fills them in.
    """

    step: str
    argv: tuple[str, ...] = field(repr=False)
    invocation: Invocation
    cluster_id: str
    at: float
    is_done: bool
    root: str = ""
    state_dir: str = ""

    def save(self, output: StepOutput, files: Files) -> None:
        files.write(output.name, json.dumps(asdict(self)).encode(), 0o600)

    def moved(self, folders: Mapping[str, str]) -> Undo:
        """Return a copy whose paths point into the new folders of a lab that has moved.

        *folders* maps each old folder to its new one.
        """
        if not folders or self.invocation.nodes is not None:
            return self
        innermost_first = "|".join(map(re.escape, sorted(folders, key=len, reverse=True)))
        old_folder = re.compile(rf"(?<![\w./-])(?:{innermost_first})(?=/|$)")

        def follow(text: str) -> str:
            return old_folder.sub(lambda match: folders[match[0]], text)

        env = {name: follow(value) for name, value in self.invocation.env.items()}
        return replace(self, argv=tuple(map(follow, self.argv)), invocation=replace(self.invocation, env=env))


def effect_of(resource: StepResource, fields: object) -> StepOutput:
    """Return the path of the file in which an `exec` step's undo command is saved, as a step output.

    The name is a hash of the step's cluster and *fields*. The hash is keyed, because they may hold a
    password.
    """
    text = json.dumps([resource.cluster, fields], sort_keys=True)
    name = hmac.digest(resource.key, text.encode(), "sha256").hex()[:32]
    return StepOutput(UNDO, f".forge/{FOLDER}/{name}")


def undo_replaced(resource: StepResource, view: ClusterView, context: ApplyContext) -> bool:
    """Before a step runs, run the undo commands of the `exec` steps that were changed or removed.

    This covers the step's own stack, and stacks that its cluster has stopped using. Returns whether one ran.
    """
    recorded = [
        (key.name.split("/")[1].partition("~")[0], output)
        for key, record in context.records().items()
        for output in record.outputs
        if output.kind == UNDO and key.cluster == resource.cluster
    ]
    if not recorded:
        return False
    others = {step.stack for step in view.steps} - {resource.stack}
    declared = {
        rendered.step.effect(step)
        for step in view.steps
        if any(leaf.RUNS_COMMAND for leaf in step.step.leaves())
        for rendered in rendered_so_far(step)
    }
    return run_undos((one for stack, one in recorded if stack not in others and one not in declared), context)


def run_undos(outputs: Iterable[StepOutput], context: ApplyContext) -> bool:
    """Run the saved undo commands among the outputs, newest first, and delete their files.

    Returns whether there were any. Raises OperationFailed FG0793.
    """
    saved = {one: undo for one in outputs if one.kind == UNDO and (undo := _load(one, context))}
    for output, undo in saved.items():
        delete.before_undo(output, undo.invocation.cluster, context)
    for output, undo in sorted(saved.items(), key=lambda pair: -pair[1].at):
        try:
            _run(undo, output, context)
        except OperationFailed as error:
            # If the step's command never succeeded, or its cluster is gone, there may be nothing to undo. A
            # failing undo is then only a warning.
            if undo.is_done and not is_lost(undo.invocation.cluster, undo.cluster_id, context):
                raise
            context.progress(WarningNote(f"{error.what}: {error.why}"))
        delete.saved_undo(output, context)
    return bool(saved)


def is_lost(cluster: str, identity: str, context: ApplyContext) -> bool:
    """Whether the cluster with the id *identity* is gone.

    That is so if another cluster has replaced it, or if it is not an `existing` cluster and does not answer.
    """
    try:
        return context.kube(cluster).identity() != identity
    except OperationFailed:
        return context.clusters.driver(cluster) is not Driver.EXISTING


def _run(undo: Undo, output: StepOutput, context: ApplyContext) -> None:
    context.progress(f"undoing {undo.step}")
    invocation, withheld = undo.invocation, context.read_clusters()
    if withheld:
        context.progress(withheld)
    progress = (lambda _: None) if withheld else context.progress
    # The saved variables may hold secrets that the lab has since replaced, so all of them are masked.
    secrets = (*invocation.env.values(), invocation.stdin, *context.secrets())
    if context.tools.find(undo.argv[0]) is None and invocation.nodes is None:
        raise _failed(undo.step, f"the command {undo.argv[0]!r} is missing", output, context)
    for node in invocation.places(context.lab):
        result = invocation.run(
            undo.argv, node, context.lab, context.cancel, progress=progress, secrets=secrets
        )
        if result.exit_code:
            why = f"{undo.argv[0]} exited with code {result.exit_code}{f' on {node.name}' if node else ''}"
            raise _failed(undo.step, why, output, context, result.lines[-20:])


def _load(output: StepOutput, context: ApplyContext) -> Undo | None:
    files = context.files.unwatched()
    if not files.exists(output.name):
        return None
    try:
        undo = parse(files.read(output.name))
    except DAMAGED:
        raise _failed("an exec step", "its saved command is damaged", output, context) from None
    return undo.moved(_moved_folders(undo, files))


def parse(data: bytes) -> Undo:
    saved = json.loads(data)
    return Undo(**{**saved, "invocation": Invocation(**saved["invocation"])})


def _moved_folders(undo: Undo, files: Files) -> dict[str, str]:
    """Map the lab's former folders to the current ones, if it has moved since the undo was saved."""
    state_dir = str(files.path(".forge"))
    if not undo.root or (undo.state_dir == state_dir and Path(undo.root).exists()):
        return {}
    return {undo.root: str(files.config_dir), undo.state_dir: state_dir}


def _failed(
    step: str, why: str, output: StepOutput, context: ApplyContext, lines: tuple[str, ...] = ()
) -> OperationFailed:
    return OperationFailed(
        "FG0793",
        f"cannot undo {step}",
        why=why,
        hint=f"fix the cause and try again; to skip this undo, delete {context.files.path(output.name)}",
        changed=None,
        detail=lines,
    )
