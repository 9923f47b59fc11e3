"""Give a builder its context without the state directories of labs.

Each builder needs another way. Podman takes an ignore file as a flag. BuildKit reads the one beside the
Dockerfile, so it gets a copy of both. Docker's legacy builder reads only the context's own, so it gets the
context as an archive. No builder takes other rules for an additional context.
"""

import io
import os
import tarfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from enum import Enum, auto
from pathlib import Path, PurePosixPath
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from forge.errors import OperationFailed
from forge.plan.build_context.ignore import DockerIgnore
from forge.plan.build_context.state_folders import ignore_files, without_state
from forge.plan.interfaces.progress import Cancel
from forge.plan.resources import BuildRecipe
from forge.spec.images import qualify
from forge.threads import IMPORT_LOCK
from praxis_frozen import Frozen

if TYPE_CHECKING:
    from forge.plan.build_context.build_file import BuildFile

_IGNORE_FILE = ".dockerignore"
_STATE_MARKER = "fingerprint.key"
"""A file that the state directory of every lab has from `up` until `down`."""
_ADDED_DOCKERFILE = ".dockerfile.forge"


class Builder(Enum):
    BUILDKIT = auto()
    LEGACY = auto()
    PODMAN = auto()


class BuildInput(Frozen):
    """The last arguments of the build command, and the file that it must get as its input, if any."""

    argv: tuple[str, ...]
    stdin: Path = Path(os.devnull)


class _Context(Frozen):
    """A build context, with the text of the user's ignore file and of one that also excludes the state."""

    folder: Path
    given: str
    safe: str

    def state_paths(self) -> Iterator[str]:
        """Yield the paths in state directories that the builder would get under the user's rules."""
        return filter(DockerIgnore.parse(self.safe).excludes, _paths(self.folder, self.given))


@contextmanager
def build_input(
    reference: str, recipe: BuildRecipe, dockerfile: Path, builder: Builder, cancel: Cancel
) -> Iterator[BuildInput]:
    """Yield the arguments that name a build's Dockerfile and context, which are valid during the block.

    Raises OperationFailed FG0711 if a file cannot be read, or if the build would copy a state directory from
    an additional context.
    """
    # Docker from a snap has a /tmp of its own, so it could not read the files there.
    parent = recipe.state_dir if recipe.state_dir and Path(recipe.state_dir).is_dir() else None
    with TemporaryDirectory(prefix="build-", dir=parent) as temporary:
        try:
            parsed = _parse(recipe, dockerfile)
            _reject_copied_state(reference, recipe, parsed, builder)
            beside = None if builder is Builder.LEGACY else str(dockerfile)
            context = _context(recipe.context, beside, [one.source for one in parsed.copies], recipe, builder)
            prepared = _prepare(context, dockerfile, builder, Path(temporary), cancel)
        except OSError as error:
            raise OperationFailed(
                "FG0711",
                f"image {reference!r} cannot be built",
                why=f"{error.filename or temporary}: {error.strerror}",
                hint=f"correct that, or list the file in {_IGNORE_FILE} if the build does not need it",
                changed=False,
            ) from None
        yield prepared


def _parse(recipe: BuildRecipe, dockerfile: Path) -> BuildFile:
    with IMPORT_LOCK:
        from forge.plan.build_context.build_file import read_build_file

    args = {name: value.reveal() for name, value in recipe.args.items()}
    return read_build_file(_read(dockerfile), args, recipe.target)


def _context(
    folder: str, dockerfile: str | None, copied: Iterable[str], recipe: BuildRecipe, builder: Builder
) -> _Context:
    candidates = map(Path, ignore_files(folder, dockerfile, is_podman=builder is Builder.PODMAN))
    given = next((_read(path) for path in candidates if path.exists()), "")
    root = Path(folder).resolve()
    own = []
    for place in filter(None, (recipe.state_dir, recipe.logs_dir if folder == recipe.context else None)):
        if root in (path := Path(place).resolve()).parents:
            own.append(str(path.relative_to(root)))
    others = _state_folders(root, without_state(given, (), own))
    return _Context(root, given, without_state(given, copied, [*own, *others]))


def _state_folders(context: Path, ignore_file: str) -> Iterator[str]:
    """Yield each lab's `--state-dir` in a context, unless the ignore file leaves out all of it."""
    parents = {PurePosixPath(path).parent for path in _paths(context, ignore_file)}
    for folder in sorted({one for parent in parents for one in (parent, *parent.parents) if one.name}):
        if (context / folder / _STATE_MARKER).exists() and (context / folder / ".gitignore").exists():
            yield str(folder)


def _reject_copied_state(reference: str, recipe: BuildRecipe, parsed: BuildFile, builder: Builder) -> None:
    for name, folder in recipe.contexts:
        sources = [source for origin, source in parsed.copies_from if qualify(origin) == qualify(name)]
        if not sources or not Path(folder).is_absolute():  # an image or a URL
            continue
        context = _context(folder, None, sources, recipe, builder)
        covered = DockerIgnore(tuple((source or "*", True) for source in sources))
        if path := next(filter(covered.excludes, context.state_paths()), None):
            existing = filter(os.path.exists, ignore_files(folder, None, is_podman=builder is Builder.PODMAN))
            ignore_file = next(existing, context.folder / _IGNORE_FILE)
            rule = "**/.forge" if ".forge" in path.split("/") else path
            raise OperationFailed(
                "FG0711",
                f"image {reference!r} was not built, to keep a lab's keys out of it",
                why=f"it would copy {path} from the additional context {name}",
                hint=f"add the line `{rule}` to the end of {ignore_file}, or copy only what the image needs",
                changed=False,
            )


def _prepare(
    context: _Context, dockerfile: Path, builder: Builder, temporary: Path, cancel: Cancel
) -> BuildInput:
    folder = str(context.folder)
    if not any(context.state_paths()):
        return BuildInput(("--file", str(dockerfile), folder))
    if builder is Builder.LEGACY:
        archive = temporary / "context.tar"
        return BuildInput(("--file", _write_archive(context, dockerfile, archive, cancel), "-"), archive)
    ignore_file = temporary / f"{dockerfile.name}{_IGNORE_FILE}"
    ignore_file.write_bytes(os.fsencode(context.safe))
    if builder is Builder.PODMAN:
        return BuildInput(("--file", str(dockerfile), "--ignorefile", str(ignore_file), folder))
    copy = temporary / dockerfile.name
    copy.write_bytes(dockerfile.read_bytes())
    return BuildInput(("--file", str(copy), folder))


def _write_archive(context: _Context, dockerfile: Path, archive: Path, cancel: Cancel) -> str:
    """Pack the context as the docker command would, and return the Dockerfile's path in the archive.

    The Dockerfile and .dockerignore are always sent. The engine drops them if .dockerignore lists them.
    """
    real_file = dockerfile.resolve()
    paths = set(_paths(context.folder, context.safe, _raise))
    added = {}
    if real_file.is_relative_to(context.folder):
        name = str(real_file.relative_to(context.folder))
        paths |= {name, _IGNORE_FILE} if context.given else {name}
    else:
        name = _ADDED_DOCKERFILE
        paths.discard(_IGNORE_FILE)
        added[name] = real_file.read_bytes()
        added[_IGNORE_FILE] = os.fsencode(f"{context.given}\n{_IGNORE_FILE}\n{name}\n")
    with tarfile.open(archive, "w") as tar:
        for path in sorted(paths):
            if cancel.is_set():
                break
            tar.add(context.folder / path, path, recursive=False, filter=_owned_by_root)
        for path, content in added.items():
            entry = tarfile.TarInfo(path)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    return name


def _owned_by_root(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    return entry.replace(uid=0, gid=0, uname="", gname="", mtime=int(entry.mtime), deep=False)


def _raise(error: OSError) -> None:
    raise error


def _paths(
    context: Path, ignore_file: str, on_error: Callable[[OSError], None] | None = None
) -> Iterator[str]:
    """Yield the files and folders of a context that an ignore file does not exclude, relative to it."""
    ignored = DockerIgnore.parse(ignore_file)
    for parent, folders, files in context.walk(on_error=on_error):
        prefix = "" if parent == context else f"{parent.relative_to(context)}/"
        folders[:] = [name for name in folders if not ignored.excludes_tree(prefix + name)]
        yield from (prefix + name for name in (*folders, *files) if not ignored.excludes(prefix + name))


def _read(path: Path) -> str:
    return os.fsdecode(path.read_bytes())
