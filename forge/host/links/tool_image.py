"""Provide an image with `sh`, `ip` and `tc` for a lab that has neither a node image nor `linkImage`."""

from __future__ import annotations

import io
import os
import re
import shutil
import sys
import tarfile
from contextlib import suppress
from pathlib import Path
from typing import Final

from forge.errors import UsageError
from forge.host import command
from forge.host.engine import Engine, EngineError, kernel

IMAGE: Final = "localhost/praxis-forge-tc:1"
_PROGRAMS: Final = ("sh", "ip", "tc")
_CONTAINERFILE: Final = b"FROM docker.io/library/alpine:3.22\nRUN apk add --no-cache iproute2\n"
_LDD_S: Final = 30.0


def ensure(engine: Engine) -> str:
    """Return the image, after making it from this machine's programs or else from Alpine's.

    Raises UsageError FG0826.
    """
    if engine.image_id(IMAGE):
        return IMAGE
    files = _local_files()
    if files:
        with suppress(EngineError):
            engine.run("import", "--change=ENV PATH=/bin", "-", IMAGE, stdin=_archive(files))
            kernel.run_as_admin(engine, IMAGE, "none", "tc -V && ip -V")
            return IMAGE
        with suppress(EngineError):  # the engine runs on another architecture
            engine.run("image", "rm", IMAGE)
    try:
        engine.run("build", f"--tag={IMAGE}", "-", stdin=_CONTAINERFILE)
    except EngineError as error:
        raise UsageError(
            "FG0826",
            "cannot make an image with tc, which traffic between two services needs",
            why=f"this machine has no tc that runs there, and a build from Alpine failed: {error.reason}",
            hint="install iproute2, or set network.linkImage to an image with sh and iproute2",
            changed=False,
        ) from error
    return IMAGE


def _local_files() -> dict[str, Path]:
    """This machine's programs and their libraries, by their path in the image. Empty if one is missing."""
    search = os.pathsep.join((os.environ.get("PATH", ""), "/usr/sbin", "/sbin", "/bin"))
    found = {name: shutil.which(name, path=search) for name in (*_PROGRAMS, "ldd")}
    if sys.platform != "linux" or not all(found.values()):
        return {}
    files = {f"/bin/{name}": Path(str(found[name])) for name in _PROGRAMS}
    with command.start([str(found["ldd"]), *map(str, files.values())], os.environ, None) as running:
        listing = running.output(timeout_s=_LDD_S).out
    for library in re.findall(r"(/\S+) \(0x", listing):
        files[library] = Path(library)
    return files


def _archive(files: dict[str, Path]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:gz", compresslevel=1) as archive:
        for name, path in files.items():
            data = path.read_bytes()
            entry = tarfile.TarInfo(name.lstrip("/"))
            entry.size = len(data)
            entry.mode = 0o755
            archive.addfile(entry, io.BytesIO(data))
    return buffer.getvalue()
