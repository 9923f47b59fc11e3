"""Repack the installed dependencies as wheels, so that the image builds without a package index."""

import base64
import hashlib
import zipfile
from collections.abc import Iterator
from importlib import metadata
from pathlib import Path

from packaging.requirements import Requirement
from packaging.tags import sys_tags

PROJECT = "praxis-grid"
_LEFT_OUT = {"RECORD", "INSTALLER", "REQUESTED", "direct_url.json"}


def make(folder: Path) -> None:
    """Fill *folder* with wheels of the project's runtime and build dependencies."""
    folder.mkdir(parents=True)
    for name in sorted((needed(PROJECT) | needed("hatchling")) - {PROJECT}):
        found = metadata.distribution(name)
        files = dict(installed_files(found))
        tag = _tag(found)
        title = f"{found.metadata['Name'].replace('-', '_')}-{found.version}"
        _wheel(folder / f"{title}-{tag}.whl", files, _info(found))


def needed(name: str) -> set[str]:
    """The distribution and all it requires, by canonical name."""
    found: set[tuple[str, str]] = set()
    waiting = [(name, "")]
    while waiting:
        if (item := waiting.pop()) in found:
            continue
        found.add(item)
        for requirement in map(Requirement, metadata.requires(item[0]) or ()):
            marker, extra = requirement.marker, {"extra": item[1]}
            if marker is None or marker.evaluate(extra):
                waiting += [(requirement.name, each) for each in ("", *requirement.extras)]
    return {_canonical(name) for name, _ in found}


def _canonical(name: str) -> str:
    return name.lower().replace("_", "-").replace(".", "-")


def _info(found: metadata.Distribution) -> str:
    """Return the name of the distribution's metadata folder."""
    return Path(str(found._path)).name  # type: ignore[attr-defined] # nothing public says it


def _tag(found: metadata.Distribution) -> str:
    """Return the distribution's wheel tag that best fits this machine."""
    lines = (found.read_text("WHEEL") or "").splitlines()
    built_for = {line.removeprefix("Tag: ") for line in lines if line.startswith("Tag: ")}
    return next((str(tag) for tag in sys_tags() if str(tag) in built_for), "py3-none-any")


def installed_files(found: metadata.Distribution) -> Iterator[tuple[str, Path]]:
    """List the distribution's files in site-packages; the installer generates the others."""
    for file in found.files or ():
        path = Path(str(file.locate()))
        inside = ".." not in file.parts and "__pycache__" not in file.parts
        if inside and path.is_file() and not (file.parts[0] == _info(found) and file.name in _LEFT_OUT):
            yield str(file), path


def _wheel(path: Path, files: dict[str, Path], info: str) -> None:
    record = []
    with zipfile.ZipFile(path, "w", zipfile.ZIP_STORED) as archive:
        for name, source in sorted(files.items()):
            data = source.read_bytes()
            archive.writestr(zipfile.ZipInfo(name), data)
            digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
            record.append(f"{name},sha256={digest},{len(data)}")
        archive.writestr(zipfile.ZipInfo(f"{info}/RECORD"), "\n".join([*record, f"{info}/RECORD,,", ""]))
