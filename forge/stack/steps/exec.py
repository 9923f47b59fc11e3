"""The `exec` step."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from pathlib import PurePosixPath
from typing import Literal, final

from pydantic import Field

from forge.plan.interfaces.files import Files
from forge.plan.objects import ObjectRef, StepOutput
from forge.spec.fields import EnvValue, NonBlank, Variable
from forge.stack.commands import command_failed, kube_contexts, secrets_to_mask
from forge.stack.inputs import StepInput, digest, is_local
from forge.stack.step import StepSources, StepType
from forge.stack.task import StepResult, StepTask
from forge.stack.template import Scope

_MISSING_VERBS = frozenset({"attach", "cp", "debug", "drain", "exec", "port-forward", "top"})
"""The kubectl commands that the embedded runtime does not serve."""


@final
class ExecStep(StepType):
    """Runs a command on the host, without a shell."""

    TEMPLATED = ("command", "env")
    RERUNS = True
    RUNS_COMMAND = True
    DECLARES_NOTHING = True

    type: Literal["exec"] = Field(description="Run a command on this machine.")
    command: tuple[NonBlank, ...] = Field(min_length=1, repr=False, description="Program and arguments.")
    env: Mapping[Variable, EnvValue] = Field(
        default_factory=dict, repr=False, description="Additional environment variables."
    )

    def inputs(self) -> Iterable[StepInput]:
        return map(_Argument, self.command)

    def outputs(self) -> Mapping[str, StepOutput]:
        return {}

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        return ()

    def programs(self) -> Iterable[str]:
        if "{{" not in self.command[0] and "/" not in self.command[0]:
            yield self.command[0]

    def run(self, task: StepTask) -> StepResult:
        """Run the command in the directory of forge.yaml.

        Its kubeconfig has every lab cluster as `kind-<prefix>-<name>`, with the step's cluster current.
        """
        argv = tuple(_resolve_argument(task, word, index) for index, word in enumerate(self.command))
        env = {"FORGE_CLUSTER": task.cluster, **self.env}
        result = task.context.tools.run(
            argv,
            env=env,
            contexts=kube_contexts(task.resource, task.context.lab),
            secrets=(*self.env.values(), *secrets_to_mask(task.resource, task.context.lab)),
            progress=task.context.progress,
            cancel=task.deadline,
        )
        if result.exit_code:
            raise command_failed(task.name, self.command[0], result.exit_code, result.lines)
        return StepResult()

    def missing_on_embedded(self, sources: StepSources) -> Iterable[str]:
        if PurePosixPath(self.command[0]).name != "kubectl":
            return ()
        return [f"`kubectl {word}`" for word in self.command if word in _MISSING_VERBS][:1]

    def may_install_cni(self) -> bool:
        return True


class _Argument(StepInput):
    """A word of the command. If it names a local file, that file's content is an input."""

    IS_PATH = False

    def hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        if is_local(self.name, files) and files.folder(self.name) is None:
            yield self.name, digest(files.read(self.name))


def _resolve_argument(task: StepTask, word: str, index: int) -> str:
    """Make a relative program path absolute, and reject path arguments that escape spec.root."""
    if ".." in word.split("/") and not word.startswith("-") and "://" not in word:
        task.files.path(word)
    if index == 0 and "/" in word and not word.startswith("/"):
        return str(task.files.path(word))
    return word
