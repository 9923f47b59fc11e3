"""The `exec` step."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from operator import not_
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Literal, Self, final

from pydantic import Field, model_validator

from forge import delete
from forge.durations import seconds
from forge.errors import ForgeError, OperationFailed
from forge.plan.interfaces.clusters import NodeAccess
from forge.plan.interfaces.files import Files
from forge.plan.objects import ObjectRef, StepOutput
from forge.plan.resources import StepResource
from forge.retry import Deadline
from forge.spec.fields import (
    EnvValue,
    Flag,
    NonBlank,
    RelativePath,
    SecretName,
    Text,
    Variable,
    field_error,
    missing_field_error,
)
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.redaction.logs import LogRedactor
from forge.spec.redaction.origins import KnownValues
from forge.spec.redaction.values import MASK
from forge.spec.source import Source
from forge.spec.step_checks import dotted_key, undeclared_secrets
from forge.stack.exec.commands import command_failed, first_captures
from forge.stack.exec.invocation import Invocation, NodeChoice
from forge.stack.exec.undo import Undo, effect_of, run_undos
from forge.stack.inputs import File, GeneratedSecret, StepInput, digest, is_local
from forge.stack.step import StepSources
from forge.stack.task import RunnableStep, StepResult, StepTask
from forge.stack.template import Scope

if TYPE_CHECKING:
    from forge.spec.model import Environment

_MISSING_VERBS = frozenset({"attach", "cp", "debug", "drain", "exec", "port-forward", "top"})
"""The kubectl commands that the embedded runtime does not serve."""
_MAX_CAPTURE = 64 * 1024
_GUARD_S = 30.0
"""The time limit of an `unless` command during `plan` and `status`, if the step has no timeout."""


@final
class ExecStep(RunnableStep):
    """Runs a command on this machine or on the cluster's nodes, without a shell."""

    SHOWN = ("command",)
    TEMPLATED = ("command", "env", "stdin", "unless", "undo", "capture", "reads", "writes")
    RERUNS = True
    RUNS_COMMAND = True
    USES_PROGRAMS = True

    DRIFT = "its `unless` command fails, or its capture or one of its files is missing"

    type: Literal["exec"] = Field(description="Run a command.")
    command: tuple[NonBlank, ...] = Field(min_length=1, repr=False, description="Program and arguments.")
    env: Mapping[Variable, EnvValue] = Field(
        default_factory=dict, repr=False, description="Additional environment variables."
    )
    secrets: Mapping[Variable, SecretName] = Field(
        default_factory=dict,
        exclude_if=not_,
        description="Variables that hold generated secrets, as variable: name in spec.secrets.",
    )
    stdin: Text = Field(default="", exclude_if=not_, repr=False, description="Text for standard input.")
    nodes: NodeChoice | None = Field(
        default=None, exclude_if=not_, description="Run on these KIND nodes instead of this machine."
    )
    unless: tuple[NonBlank, ...] = Field(
        default=(),
        exclude_if=not_,
        repr=False,
        description="A read-only command that succeeds if the step is not needed; `plan` runs it too.",
    )
    undo: tuple[NonBlank, ...] = Field(
        default=(),
        exclude_if=not_,
        repr=False,
        description="A command that reverts the step when it is changed or removed, and on `down`.",
    )
    capture: NonBlank | None = Field(
        default=None, exclude_if=not_, description="Keep standard output as `captures.<cluster>.<this key>`."
    )
    secret: Flag = Field(
        default=False, exclude_if=not_, description="Keep the captured value out of the state and of output."
    )
    reads: tuple[RelativePath, ...] = Field(
        default=(), exclude_if=not_, description="Files that it reads: it waits for them and follows changes."
    )
    writes: tuple[RelativePath, ...] = Field(
        default=(),
        exclude_if=not_,
        description="Files that it writes. Those that were not there before it are deleted with the step.",
    )

    @model_validator(mode="after")
    def _consistent(self) -> Self:
        if self.secret and self.capture is None:
            raise field_error("FG0105", "secret applies to a captured value", "add capture: KEY")
        if self.capture and self.nodes not in (None, "first-control-plane"):
            raise missing_field_error(
                "FG0104", "capture needs a single node", "set nodes: first-control-plane"
            )
        if self.nodes and (self.reads or self.writes):
            message = "reads and writes name files of this machine, which a node does not have"
            raise field_error("FG0104", message, "use stdin and capture")
        return self

    def inputs(self) -> Iterable[StepInput]:
        yield from (File(path, ("reads", index)) for index, path in enumerate(self.reads))
        yield from map(GeneratedSecret.named, self.secrets.values())
        if self.nodes is None:
            yield from (_Argument(word) for word in self.command if word not in self.writes)
            values = (word.rpartition("=")[2] for word in self.command if "=" in word)
            yield from map(_Mention, filter(None, (*values, *self.env.values())))

    def outputs(self) -> Mapping[str, StepOutput]:
        return {f"writes/{index}": StepOutput("file", path) for index, path in enumerate(self.writes)}

    def effect(self, resource: StepResource) -> StepOutput:
        fields = self.model_dump(mode="json", include={"command", "env", "secrets", "stdin", "nodes"})
        return effect_of(resource, fields)

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        return ()

    def declares_nothing(self) -> bool:
        return not (self.writes or self.undo)

    def programs(self) -> Iterable[str]:
        names = () if self.nodes else (argv[0] for argv in (self.command, self.unless, self.undo) if argv)
        return [name for name in names if "{{" not in name and "/" not in name]

    def runs_on_nodes(self) -> bool:
        return self.nodes is not None

    def run(self, task: StepTask) -> StepResult:
        """Run the command on this machine or on each chosen node, except where `unless` succeeds.

        `unless` is ignored with `--replace`, and if the captured value or a file in `writes` is missing. This
        also saves the `undo` command, and returns the captured value.

        On this machine, the command runs in forge.yaml's directory. Its kubeconfig has each of the lab's
        running clusters as `kind-<prefix>-<name>`, with the step's cluster current.
        """
        sources, effect = task.sources, self.effect(task.resource)
        if task.recreate:
            run_undos([effect], task.context)
        invocation, earlier = self._invocation(sources), first_captures(task.cluster, task.context)
        value = self._known_value(sources) or earlier.get(self.capture or "", "")
        places = invocation.places(sources.lab) if task.recreate else self._needed_at(sources, value)
        outputs, was_run = task.intend_outputs(), task.files.exists(effect.name)
        # If `unless` succeeds before the command has ever run, the effect was there before the lab. No undo
        # is saved then, so that `down` does not remove it.
        is_undoable = bool(self.undo and (places or was_run))
        if is_undoable:
            task.intend((effect,))
        if was_run and not self.undo:
            delete.saved_undo(effect, task.context)
        # The undo is saved before the command runs, so that a command that fails halfway is undone too.
        if is_undoable and not was_run:
            self._undo(task, value, is_done=False).save(effect, task.files)
        for node in places:
            value = self._run_at(node, invocation, task)
        if not places:
            task.context.progress("not needed")
        if is_undoable:
            self._undo(task, value, is_done=True).save(effect, task.files)
        captures = {self.capture: value} if self.capture else {}
        return StepResult(captures=captures, outputs=(*outputs, effect) if is_undoable else outputs)

    def _run_at(self, node: NodeAccess | None, invocation: Invocation, task: StepTask) -> str:
        """Run the command once, and return the value to capture, if any."""
        for path in self.writes:
            task.files.make_parent(path)
        if withheld := task.context.read_clusters():
            task.context.progress(withheld)
        rendered = KnownValues()
        rendered.add_entry("", invocation.stdin.encode(errors="replace"))
        for variable, text in invocation.env.items():
            rendered.add_credentials(variable, text)
        secrets = {*task.context.secrets(), *rendered.texts()}
        # A command may repeat a secret value on stderr, so a step that captures one shows no progress lines.
        result = invocation.run(
            self._argv(self.command, task.files),
            node,
            task.context.lab,
            task.deadline,
            secrets=secrets,
            hide_stdout=self.secret,
            progress=(lambda _: None) if self.secret or withheld else task.context.progress,
        )
        if result.exit_code:
            hidden = LogRedactor([result.output[:_MAX_CAPTURE].strip()] if self.secret else [])
            lines = tuple(hidden.text(line, patterns=False) for line in result.lines)
            name = f"{task.name}, node {node.name}" if node else task.name
            raise command_failed(name, self.command[0], result.exit_code, lines)
        if missing := self._missing_files(task.files):
            what, hint = f"{task.name}: {missing[0]} is not a file", "correct `writes`, or the command"
            raise OperationFailed("FG0792", what, why="the command did not write it", hint=hint, changed=None)
        if self.capture is None:
            return ""
        value = _captured_text(result.output, task.name)
        shown = LogRedactor([text.encode() for text in secrets]).text(value, patterns=False)
        task.context.progress(
            f"{self.capture} = {MASK if self.secret or withheld else shown.splitlines()[0]}"
        )
        return value

    def _needed_at(self, sources: StepSources, value: str) -> Sequence[NodeAccess | None]:
        """Return the nodes on which the command must run, with None standing for this machine.

        Those are the ones where `unless` fails, or all of them if there is no `unless`, or if the captured
        value or an output file is missing.
        """
        guard = self._invocation(sources, value)
        places = guard.places(sources.lab)
        if not self.unless or (self.capture and not value) or self._missing_files(sources.files):
            return places
        argv = self._argv(self.unless, sources.files)
        return [node for node in places if guard.run(argv, node, sources.lab, sources.cancel).exit_code]

    def _missing_files(self, files: Files) -> list[str]:
        return [path for path in self.writes if not files.exists(path) or files.folder(path) is not None]

    def _known_value(self, sources: StepSources) -> str:
        captures = sources.scope.get("captures")
        own = captures.get(sources.resource.cluster, {}) if isinstance(captures, Mapping) else {}
        return str(own.get(self.capture, ""))

    def _invocation(self, sources: StepSources, captured: str = "") -> Invocation:
        env = {name: self._located(value, sources.files) for name, value in self.env.items()}
        for name, secret in self.secrets.items():
            env[name] = sources.lab.material.read_secret(secret).decode().rstrip("\r\n")
        if captured:
            env["FORGE_CAPTURED"] = captured
        return Invocation(sources.resource.cluster, sources.resource.contexts, env, self.stdin, self.nodes)

    def _undo(self, task: StepTask, captured: str, *, is_done: bool) -> Undo:
        argv, invocation = self._argv(self.undo, task.files), self._invocation(task.sources, captured)
        return Undo(
            task.name,
            argv,
            invocation,
            task.identity,
            task.context.tools.now(),
            is_done,
            root=str(task.files.config_dir),
            state_dir=str(task.files.path(".forge")),
        )

    def _argv(self, words: Sequence[str], files: Files) -> tuple[str, ...]:
        if self.nodes:
            return tuple(words)
        return tuple(self._located(_resolve_argument(files, w, i), files) for i, w in enumerate(words))

    def _located(self, text: str, files: Files) -> str:
        """Return an argument or variable with the real path in place of a path from `reads` or `writes`.

        A path below `.forge` needs this, because the state directory may be elsewhere.
        """
        flag, sign, path = text.rpartition("=")
        return f"{flag}{sign}{files.path(path)}" if path in (*self.reads, *self.writes) else text

    def may_be_edited(self) -> bool:
        return bool(self.unless)

    def is_edited(self, sources: StepSources) -> bool:
        """Whether a step with `unless` is due again.

        It is if the `unless` command fails or cannot be run, or if the captured value or a file in `writes`
        is missing.
        """
        deadline = Deadline(sources.cancel, seconds(self.timeout) if self.timeout else _GUARD_S)
        try:
            value = self._known_value(sources)
            return bool(self.unless and self._needed_at(replace(sources, cancel=deadline), value))
        except ForgeError:
            return True

    def capture_key(self) -> str | None:
        return self.capture

    def captures_secret(self) -> bool:
        return self.secret

    def problems(self, environment: Environment, source: Source, path: Path) -> Iterable[Problem]:
        yield from dotted_key(self.capture or "", source, (*path, "capture"))
        yield from undeclared_secrets(self.secrets, source, path)
        binary = {secret.name for secret in environment.spec.secrets if secret.encoding == "raw"}
        for variable, name in self.secrets.items():
            at = (*path, "secrets", variable)
            if name in binary:
                message = "a variable cannot hold a raw secret"
                yield source.problem("FG0105", message, at, help="set its encoding to hex or base64")
            elif variable in self.env:
                yield source.problem("FG0115", f"{variable} is also set in env", at, help="remove one")

    def missing_on_embedded(self, sources: StepSources) -> Iterable[str]:
        if PurePosixPath(self.command[0]).name != "kubectl":
            return ()
        return [f"`kubectl {word}`" for word in self.command if word in _MISSING_VERBS][:1]

    def may_install_cni(self) -> bool:
        return True


class _Mention(StepInput):
    """An environment value or a flag's value in an `exec` step, which may name another step's file."""

    IS_PATH = False
    MAY_BE_PATH = True

    def hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        yield from ()


class _Argument(_Mention):
    """A word of the command. If it names a local file, that file's content is an input."""

    def hashes(self, scope: Scope, files: Files) -> Iterator[tuple[str, str]]:
        if is_local(self.name, files) and files.folder(self.name) is None:
            yield self.name, digest(files.read(self.name))


def _resolve_argument(files: Files, word: str, index: int) -> str:
    """Make a relative program path absolute, and reject path arguments that escape spec.root."""
    if ".." in word.split("/") and not word.startswith("-") and "://" not in word:
        files.path(word)
    if index == 0 and "/" in word and not word.startswith("/"):
        return str(files.path(word))
    return word


def _captured_text(output: bytes, step: str) -> str:
    text = output[: _MAX_CAPTURE + 1].decode("utf-8", "replace").strip()
    if len(output) > _MAX_CAPTURE:
        why = f"it is longer than {_MAX_CAPTURE // 1024} KiB"
    elif "\ufffd" in text or "\0" in text:
        why = "it is not UTF-8 text"
    elif not text:
        why = "it is empty"
    else:
        return text
    hint = "print only the value, or write a file and list it under `writes`"
    raise OperationFailed("FG0791", f"{step}: cannot capture the output", why=why, hint=hint, changed=None)
