"""`config init --template`: copy an example environment out of the installed package.

An example that reaches outside its own directory, to build the project's image, gets a copy of the
project in `source/`. The result does not depend on the installation.
"""

import json
import re
import tomllib
from collections.abc import Iterator, Sequence
from pathlib import Path

from forge.errors import OperationFailed, UsageError
from forge.spec.compose.sources import DEFAULT_FILES, is_compose_file
from forge.spec.init import USUALLY_UNREAD, ignore_edits_line
from forge.text import text_of
from forge.threads import IMPORT_LOCK

_PACKAGES = Path(__file__).parents[2]
_BUNDLED = _PACKAGES / "forge" / "_project"
"""The folder in an installed wheel that holds the example environments and other project files.

In a checkout, those files lie beside the packages instead; see hatch_build.py.
"""
_PROJECT = _BUNDLED if _BUNDLED.is_dir() else _PACKAGES
_GENERATED = re.compile(
    r"\.forge|\.pytest_cache|__pycache__|_project|(e2e|forge)-report|interpreted\.txt|.*\.so"
)


def known_templates() -> list[str]:
    return sorted(path.parent.name for path in _PROJECT.glob("environments/*/forge.yaml"))


def with_schema(files: dict[Path, bytes], config: Path) -> dict[Path, bytes]:
    """Return a new lab's files with the JSON schema, and with the comment that points an editor to it."""
    with IMPORT_LOCK:
        from forge.spec.init import SCHEMA_COMMENT, SCHEMA_FILE
        from forge.spec.schema import schema

    files = {**files, config: SCHEMA_COMMENT.encode() + files[config]}
    if not config.with_name(SCHEMA_FILE).exists():
        has_includes = re.search(rb"(?m)^include:", files[config]) is not None
        files[config.with_name(SCHEMA_FILE)] = json.dumps(schema(partial=has_includes)).encode() + b"\n"
    return files


def template_files(name: str, config: Path) -> dict[Path, bytes]:
    """Return the contents of an example environment's files, by the path to which each should be written.

    *config* is the path for its forge.yaml. Raises UsageError FG0408 for an unknown template name.
    """
    known = known_templates()
    if name not in known:
        raise UsageError(
            "FG0408", f"no template called {name!r}", hint=f"templates: {', '.join(known)}", changed=False
        )
    example = _PROJECT / "environments" / name
    files = dict(_read_tree(example, config.parent))
    # The example's README is left out, because its paths and links work only in a checkout.
    files.pop(config.parent / "README.md", None)
    text, widened = re.subn(rb"(?m)^  root: \.\./\.\.\n", b"", files.pop(config.parent / "forge.yaml"))
    if widened:
        text = _into_source(text)
        for path, included in files.items():
            if path.parent == config.parent and path.suffix == ".yaml":
                files[path] = _into_source(included)
        files |= _project_files(config.parent / "source")
    return {config: text, **files}


def with_ignored_edits(text: str, folder: Path, included: Sequence[str]) -> str:
    """Add `ignoreEdits` for a project's tests and README to a new forge.yaml.

    A name is left out if an *included* file has it in a path, since a server may then read those files.
    """
    files = [*(folder / name for name in included), *folder.glob("*compose.override.y*ml")]
    written = "\n".join(text_of(file.read_bytes(), "replace") for file in files if file.is_file())
    patterns = []
    for pattern in USUALLY_UNREAD:
        names = [re.escape(path.name) for path in folder.glob(pattern.lstrip("/"))]
        in_a_path = [rf"\b{name}\b" if "." in name else rf"\./{name}\b|\b{name}/" for name in names]
        if names and not re.search("|".join(in_a_path), written):
            patterns.append(pattern)
    return text + ignore_edits_line(patterns)


def find_compose_file(folder: Path) -> str | None:
    """Return the name of the default Compose file in *folder*, such as compose.yaml, or None."""
    return next((name for name in DEFAULT_FILES if is_compose(folder / name)), None)


def is_compose(file: Path) -> bool:
    """Whether this is a Compose file that a forge.yaml beside it could include."""
    try:
        if file.name == "forge.yaml" or not file.is_file():
            return False
        return is_compose_file(file.name, text_of(file.read_bytes(), "replace"))
    except OSError:
        return False


def is_other_input(file: Path) -> bool:
    """Whether the path holds a file of the user's, such as a Procfile, that `config init` must not overwrite.

    YAML and JSON files, empty files and Forge's own lab files do not count. Any other file counts even if it
    cannot be read.
    """
    try:
        if file.suffix in (".yaml", ".yml", ".json") or not file.is_file():
            return False
        content = file.read_bytes()
    except OSError:
        return True
    return bool(content.strip()) and b"forge.praxis.dev/" not in content


def write_new_files(files: dict[Path, bytes], *, force: bool) -> None:
    """Write the files, forge.yaml first. Without *force*, raises UsageError FG0415 if one exists."""
    try:
        if not force and (taken := next((p for p in files if p.exists() or p.is_symlink()), None)):
            hint = "use --force to overwrite it, or choose another path with --config"
            raise UsageError("FG0415", f"{taken} already exists", hint=hint, changed=False)
        config, *others = files
        config.write_bytes(files[config])
        for path in others:
            _write_public(path, files[path])
    except OSError as error:
        what = f"cannot write {error.filename or next(iter(files))}"
        raise OperationFailed("FG0416", what, why=error.strerror or str(error)) from error


def _write_public(path: Path, data: bytes) -> None:
    """Write a file. A new one is readable by all, whatever the umask, so that an image's user can read it."""
    for folder in reversed(path.parents):
        if not folder.exists():
            folder.mkdir()
            folder.chmod(folder.stat().st_mode | 0o055)
    if not path.exists():
        path.touch()
        path.chmod(path.stat().st_mode | 0o044)
    path.write_bytes(data)


def _into_source(text: bytes) -> bytes:
    return text.replace(b"../..", b"source").replace(b"../", b"source/environments/")


def _project_files(target: Path) -> Iterator[tuple[Path, bytes]]:
    project = tomllib.loads((_PROJECT / "pyproject.toml").read_text("utf-8"))
    wheel = project["tool"]["hatch"]["build"]["targets"]["wheel"]
    for root, names in ((_PACKAGES, wheel["packages"]), (_PROJECT, wheel["hooks"]["custom"]["bundle"])):
        for name in names:
            yield from _read_tree(root / name, target / name)


def _read_tree(source: Path, target: Path) -> Iterator[tuple[Path, bytes]]:
    if source.is_file():
        yield target, source.read_bytes()
        return
    for child in sorted(source.iterdir()):
        if not _GENERATED.fullmatch(child.name):
            yield from _read_tree(child, target / child.name)
