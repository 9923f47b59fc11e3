"""Parse a Containerfile, to find its parent images, the files it copies, and the RUNs that may read them."""

import posixpath
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from e2b_dockerfile_utils import DockerfileInstruction, ShellLex, parse_dockerfile_ast

from forge.plan.build_context.context_copies import ContextCopy, RunCommand
from praxis_frozen import Frozen

_REFERENCE = re.compile(r"[a-z0-9][a-z0-9._:/-]*(:\w[\w.-]*)?(@sha256:[0-9a-f]{64})?")
_PATH_WORD = re.compile(r"[\w.*?/-]+")


class BuildFile(Frozen):
    """The parent images and copied context files of a Containerfile's target stage.

    They include those of the stages that the target stage uses.

    Attributes:
        parents: The images of FROM, `COPY --from` and `RUN --mount=from`.
        copies_from: The origin and source path of each `COPY --from` and `RUN --mount=from`. The origin
            may be an additional context. A FROM counts as a copy of the path "", which is all of its
            origin.
    """

    parents: tuple[str, ...] = ()
    copies: tuple[ContextCopy, ...] = ()
    copies_from: tuple[tuple[str, str], ...] = ()


def read_build_file(text: str, args: Mapping[str, str], target: str | None) -> BuildFile:
    """Return the parent images and copied files of a Containerfile's *target* stage.

    If the file cannot be parsed, the result is empty. Every edit then causes a full build, and the engine
    reports the syntax error.
    """
    try:
        parsed = parse_dockerfile_ast(text)
        return _Stages(parsed.instructions, parsed.escape_token, args).inputs_of(target)
    except ValueError, LookupError:
        return BuildFile()


@dataclass(slots=True)
class _Stage:
    """What one stage of a Dockerfile has declared so far.

    Attributes:
        copies: For the line and source of each COPY, ADD or bind mount, the RUN instructions that may read
            its files.
    """

    variables: dict[str, str] = field(default_factory=dict)
    parents: set[str] = field(default_factory=set)
    copies: dict[tuple[int, str], set[RunCommand]] = field(default_factory=dict)
    copies_from: set[tuple[str, str]] = field(default_factory=set)

    def include(self, other: _Stage) -> None:
        self.copies_from |= other.copies_from
        self.parents |= other.parents
        for copy, runs in other.copies.items():
            self.copies.setdefault(copy, set()).update(runs)


class _Stages:
    """Evaluates the stages of a build file in order. Raises ValueError or LookupError if it is invalid."""

    def __init__(
        self, instructions: Iterable[DockerfileInstruction], escape: str, args: Mapping[str, str]
    ) -> None:
        self._escape = escape
        self._args = args
        self._preamble = _Stage()
        self._stage = self._preamble
        self._count = 0
        self._by_name: dict[str, _Stage] = {}
        for instruction in instructions:
            match instruction.name:
                case "FROM":
                    self._from(instruction)
                case "ARG":
                    self._arg(instruction)
                case "ENV":
                    self._env(instruction)
                case "COPY" | "ADD":
                    self._copy(instruction)
                case "RUN":
                    self._run(instruction)
                case _:
                    pass

    def inputs_of(self, target: str | None) -> BuildFile:
        stage = self._stage if target is None else self._by_name[target.lower()]
        copies = [ContextCopy(source, tuple(sorted(runs))) for (_, source), runs in stage.copies.items()]
        return BuildFile(tuple(sorted(stage.parents)), tuple(copies), tuple(sorted(stage.copies_from)))

    def _from(self, instruction: DockerfileInstruction) -> None:
        # Variables in a FROM line are expanded only with the ARGs that come before the first stage.
        self._stage = self._preamble
        origin = self._expand(instruction.args[0])
        base = self._stage_or_image(origin)
        self._stage = _Stage(dict(base.variables), copies_from={(origin, "")})
        self._stage.include(base)
        for name in (str(self._count), *instruction.args[2:]):
            self._by_name[name.lower()] = self._stage
        self._count += 1

    def _arg(self, instruction: DockerfileInstruction) -> None:
        for word in instruction.args:
            name, has_default, default = word.partition("=")
            if name in self._args:
                self._stage.variables[name] = self._args[name]
            elif has_default:
                self._stage.variables[name] = self._expand(default)
            # Inside a stage, `ARG NAME` without a default takes the value of the global ARG of that name.
            elif name in self._preamble.variables:
                self._stage.variables[name] = self._preamble.variables[name]

    def _env(self, instruction: DockerfileInstruction) -> None:
        names = instruction.args[0::3]
        values = [self._expand(value) for value in instruction.args[1::3]]
        self._stage.variables.update(zip(names, values, strict=True))

    def _copy(self, instruction: DockerfileInstruction) -> None:
        origin = self._options(instruction.flags).get("--from")
        if origin:
            self._stage.include(self._stage_or_image(origin))
        for source in map(self._expand, instruction.args[:-1]):
            if origin:
                self._stage.copies_from.add((origin, _relative(source)))
            else:
                self._add_source(instruction, source)

    def _run(self, instruction: DockerfileInstruction) -> None:
        for flag in instruction.flags:
            if not flag.startswith("--mount="):
                continue
            mount = self._options(flag.removeprefix("--mount=").split(","))
            source = mount.get("source", mount.get("src", "."))
            if "from" in mount:
                self._stage.include(self._stage_or_image(mount["from"]))
                self._stage.copies_from.add((mount["from"], _relative(source)))
            elif mount.get("type", "bind") == "bind":
                self._add_source(instruction, source)
        script = " ".join([*instruction.args, *(heredoc.content for heredoc in instruction.heredocs)])
        command = RunCommand(instruction.start_line, tuple(_PATH_WORD.findall(script)))
        for runs in self._stage.copies.values():
            runs.add(command)

    def _add_source(self, instruction: DockerfileInstruction, source: str) -> None:
        self._stage.copies[instruction.start_line, _relative(source)] = set()

    def _stage_or_image(self, name: str) -> _Stage:
        if name.lower() in self._by_name:
            return self._by_name[name.lower()]
        if name == "scratch" or not _REFERENCE.fullmatch(name):
            return _Stage()
        return _Stage(parents={name})

    def _options(self, words: Iterable[str]) -> dict[str, str]:
        parts = (word.partition("=") for word in words)
        return {name: self._expand(value) for name, _, value in parts}

    def _expand(self, word: str) -> str:
        return ShellLex(self._escape, env=self._stage.variables, skip_unset_env=False).process_word(word)


def _relative(source: str) -> str:
    return posixpath.normpath(f"/{source}").lstrip("/")
