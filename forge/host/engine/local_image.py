"""Make Forge's helper images from this machine's own programs, or else from Alpine.

Local programs are preferred, because they need no registry.
"""

import io
import os
import re
import shutil
import sys
import tarfile
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from forge.host import command
from forge.host.engine import kernel
from forge.host.engine.client import Engine
from forge.host.engine.errors import EngineError

_LDD_S: Final = 30.0
_BUILD_S: Final = 1800.0
"""The timeout of a build, in seconds. It is long because a build waits for downloads."""
_ALPINE: Final = "docker.io/library/alpine:3.22"


def ensure(engine: Engine, tag: str, programs: Sequence[str], check: str, packages: str) -> None:
    """Make the image *tag* with these programs, unless it exists. Raises EngineError.

    Args:
        check: A shell script that succeeds if this machine's programs run on the engine.
        packages: Alpine's packages of the programs, which are used otherwise.
    """
    if engine.image_id(tag):
        return
    files = program_files(programs)
    if files:
        with suppress(EngineError):
            engine.run("import", "--change=ENV PATH=/bin", "-", tag, stdin=archive(files))
            kernel.run_as_admin(engine, tag, "none", check)
            return
        with suppress(EngineError):  # the engine runs on another architecture
            engine.call(lambda docker: docker.image.remove(tag))
    build_from_alpine(engine, tag, f"RUN apk add --no-cache {packages}")


def program_files(programs: Sequence[str], others: Iterable[Path] = ()) -> dict[str, Path]:
    """Return the local files that a helper image needs, with their libraries, by path in the image.

    The result is empty if a program is missing.

    *programs* go to /bin, and *others* keep their paths.
    """
    search = os.pathsep.join((os.environ.get("PATH", ""), "/usr/sbin", "/sbin", "/bin"))
    found = {name: shutil.which(name, path=search) for name in (*programs, "ldd")}
    if sys.platform != "linux" or not all(found.values()):
        return {}
    files = {f"/bin/{name}": Path(str(found[name])) for name in programs}
    files |= {str(path): path for path in others}
    with command.start([str(found["ldd"]), *map(str, files.values())], os.environ, None) as running:
        listing = running.output(timeout_s=_LDD_S).out
    for library in re.findall(r"(/\S+) \(0x", listing):
        files[os.path.normpath(library)] = Path(library)
    return files


def archive(files: dict[str, Path]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:gz", compresslevel=1) as tar:
        for name, path in files.items():
            data = path.read_bytes()
            entry = tarfile.TarInfo(name.lstrip("/"))
            entry.size = len(data)
            entry.mode = 0o755
            tar.addfile(entry, io.BytesIO(data))
    return buffer.getvalue()


def build_from_alpine(engine: Engine, tag: str, *instructions: str) -> None:
    """Build the image *tag* from Alpine and these Containerfile instructions. Raises EngineError."""
    recipe = "\n".join((f"FROM {_ALPINE}", *instructions))
    engine.run(
        "build", f"--tag={tag}", "-", stdin=recipe.encode(), env=engine.own_builder(), timeout_s=_BUILD_S
    )
