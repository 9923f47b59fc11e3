"""The `exec` step: run a host command without a shell."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterator, Mapping

from forge.errors import ForgeError, OperationFailed
from forge.kinds.steps.manifests import command_failed
from forge.kinds.steps.task import StepResult, StepTask
from forge.plan.interfaces.clusters import ClusterAccess
from forge.spec.steps import ExecStep


def exec_(task: StepTask, step: ExecStep) -> StepResult:
    """Run the command in the directory of forge.yaml.

    Its kubeconfig has every lab cluster as `kind-<prefix>-<name>`, with the step's cluster current.
    """
    argv = tuple(_resolve_argument(task, word, index) for index, word in enumerate(step.command))
    env = {"FORGE_CLUSTER": task.cluster, **step.env}
    result = task.context.tools.run(
        argv,
        env=env,
        contexts=kube_contexts(task),
        secrets=(*step.env.values(), *secrets_to_mask(task)),
        progress=task.context.progress,
        cancel=task.deadline,
    )
    if result.exit_code:
        raise command_failed(task.name, step.command[0], result.exit_code, result.lines)
    return StepResult()


def _resolve_argument(task: StepTask, word: str, index: int) -> str:
    """Make a relative program path absolute, and reject path arguments that escape spec.root."""
    if ".." in word.split("/") and not word.startswith("-") and "://" not in word:
        task.files.path(word)
    if index == 0 and "/" in word and not word.startswith("/"):
        return str(task.files.path(word))
    return word


def kube_contexts(task: StepTask) -> Mapping[str, ClusterAccess]:
    """Map context names to the clusters that are up, with the step's cluster first."""
    found: dict[str, ClusterAccess] = {}
    for cluster, context in task.resource.contexts.items():
        try:
            found[context] = task.context.clusters.access(cluster)
        except OperationFailed:
            if cluster == task.cluster:
                raise
    return found


def secrets_to_mask(task: StepTask) -> Iterator[str]:
    """Yield every generated secret in plain, base64 and hex form."""
    known = task.rendered.scope.get("secrets")
    for name in known if isinstance(known, Mapping) else ():
        try:
            value = task.context.material.read_secret(str(name))
        except ForgeError:
            continue
        yield value.decode("utf-8", "replace").strip()
        yield b64encode(value).decode()
        yield value.hex()
