"""The `exec` step: run a host command without a shell."""

from __future__ import annotations

from forge.kinds.steps.commands import command_failed, kube_contexts, secrets_to_mask
from forge.kinds.steps.task import StepResult, StepTask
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
        contexts=kube_contexts(task.resource, task.context.lab),
        secrets=(*step.env.values(), *secrets_to_mask(task.resource, task.context.lab)),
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
