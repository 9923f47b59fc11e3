"""Build small test images from this machine's files, without a registry.

`python_image` has python3 with its standard library, sh, cat, sleep and rm. Links are resolved and files are
world-readable, so that any container user can run them.
"""

import gzip
import io
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tarfile
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from pathlib import Path

from forge.host.engine import Engine

PREFIX = "/opt/python"
_BASE = "praxis.test/python:base"
_COMMANDS = ("sh", "cat", "sleep", "rm")
_LEFT_OUT = {
    *("test", "idlelib", "tkinter", "ensurepip", "lib2to3", "turtledemo", "pydoc_data", "distutils"),
    *("site-packages", "dist-packages", "__pycache__"),
}
_LIBRARY = re.compile(r"(/\S+\.so\S*) ")


def python_image(engine: Engine, tag: str) -> str:
    """Tag the Python image, importing it on first use; return its id."""
    if image_id := engine.image_id(_BASE):
        engine.run("tag", _BASE, tag)
        return image_id
    import_tree(engine, _BASE, python_tree())
    return python_image(engine, tag)


def import_tree(engine: Engine, tag: str, tree: bytes, *changes: str) -> None:
    """Import a tar archive as an image. changes: Containerfile lines, such as `USER 1000`."""
    lines = (f"ENV PATH={PREFIX}/bin:/usr/bin:/bin", f"ENV LD_LIBRARY_PATH={PREFIX}/lib", *changes)
    stored = gzip.compress(tree, 0, mtime=0)  # the containerd store takes seconds to compress a plain archive
    engine.run("import", *(f"--change={line}" for line in lines), "-", tag, stdin=stored)


@cache
def python_tree() -> bytes:
    """A tar archive of the interpreter that runs the tests, its libraries and a few commands."""
    files = python_files()
    return tar(files | compiled(files))


def python_files() -> dict[str, Path]:
    """Map paths in the Python image to their sources on this machine."""
    program = Path(sys.executable).resolve()
    library = Path(sysconfig.get_path("stdlib"))
    modules = [p for p in library.rglob("*") if p.is_file() and not _is_left_out(p.relative_to(library))]
    commands = [Path(str(shutil.which(name))) for name in _COMMANDS]
    binaries = [program, *commands, *(p for p in modules if p.suffix == ".so")]
    files = {f"{PREFIX}/bin/python3": program}
    files |= {f"{PREFIX}/lib/{library.name}/{p.relative_to(library)}": p for p in modules}
    files |= {f"/bin/{p.name}": p for p in commands}
    return files | library_files(binaries)


def compiled(files: Mapping[str, Path]) -> dict[str, Path]:
    """Find the modules' cached bytecode, which cuts the interpreter's start-up time to a third."""
    suffix = f".{sys.implementation.cache_tag}.pyc"
    found = {}
    for place, source in files.items():
        ready = source.parent / "__pycache__" / f"{source.stem}{suffix}"
        if source.suffix == ".py" and ready.exists():
            found[f"{place.rpartition('/')[0]}/__pycache__/{ready.name}"] = ready
    return found


def library_files(binaries: Iterable[Path]) -> dict[str, Path]:
    """The shared libraries that programs and modules load, at their places in the image."""
    return {_library_place(p): p for p in _libraries(binaries)}


def tar(files: Mapping[str, Path | bytes]) -> bytes:
    """An archive with each file's content under its name, readable and executable by all."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as archive:
        for folder in ("tmp", "etc", "var", "proc", "sys", "dev"):
            entry = tarfile.TarInfo(folder)
            entry.type, entry.mode = tarfile.DIRTYPE, 0o1777 if folder == "tmp" else 0o755
            archive.addfile(entry)
        for name, source in sorted(files.items()):
            entry = tarfile.TarInfo(name.lstrip("/"))
            content = source if isinstance(source, bytes) else source.read_bytes()
            entry.mode, entry.size = 0o755, len(content)
            # Cached bytecode is valid only if the source's mtime matches.
            entry.mtime = 0 if isinstance(source, bytes) else int(source.stat().st_mtime)
            archive.addfile(entry, io.BytesIO(content))
    return out.getvalue()


def _is_left_out(path: Path) -> bool:
    return bool(set(path.parts) & _LEFT_OUT) or path.name.startswith(("_tkinter", "libpython", "_test"))


def _libraries(binaries: Iterable[Path]) -> Iterator[Path]:
    """List the shared libraries that the binaries load."""
    listed = subprocess.run(
        ["ldd", *map(str, binaries)], capture_output=True, text=True, check=False, env=_plain_environment()
    ).stdout
    yield from {Path(found) for found in _LIBRARY.findall(listed)}


def _library_place(library: Path) -> str:
    """Return a library's path in the image. System libraries keep theirs: binaries embed the loader's."""
    prefixes = (sys.base_prefix, Path(sys.base_prefix).resolve())  # pyenv may link to the installation
    if any(map(library.is_relative_to, prefixes)) and sys.base_prefix != "/usr":
        return f"{PREFIX}/lib/{library.name}"
    return str(library)


def _plain_environment() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if not name.startswith("LD_")}
