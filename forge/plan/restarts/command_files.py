"""Tell from a shell line which files it names, and whether its program reads or writes them. No I/O."""

import re
from collections.abc import Iterable
from enum import Enum, auto
from itertools import pairwise
from pathlib import Path, PurePosixPath
from posixpath import normpath

from forge.plan.restarts.source_files import is_config_file, is_source_file, may_be_code

_WORD = re.compile(r""">|[^\s;&|()<>='"]+""")
_OWN_FOLDER = re.compile(r"""(?:\$PWD|\$\{PWD\}|\$\(pwd\))"?/""")
_MODULE_FLAGS = ("-m", "-A", "--app")
_MODULE = re.compile(r"([A-Za-z_][\w.]*)(:[A-Za-z_]\w*)?")
"""Matches a Python module, with an optional object in it, as in `shop.main:app`."""
_OUTPUT_FLAG = re.compile(
    r"-o|--?(\w+[-_])*(state|status|out|output|dump|save|checkpoint)([-_]?(file|path))?|--cluster-config-file"
)
_OUTPUT_NAME = re.compile(r"nodes.*\.conf|(.*[-_.])?state\.\w+")
_SUGGESTS_SETTINGS = re.compile(r"conf|settings|^-c ")
_MAY_HOLD_DATA = (".json", ".yaml", ".yml", ".toml")


class FileRole(Enum):
    """What a program probably does with a file that its command names."""

    CODE = auto()  # source code or settings
    SETTINGS_OR_DATA = auto()  # such as `items.json`, which the user or the program may write
    READ_ONLY = auto()  # a mount that only the user can change
    OUTPUT = auto()
    UNKNOWN = auto()


def command_files(line: str, folder: Path) -> dict[Path, FileRole]:
    """Return the path that each word of a shell line would name in *folder*. Most of them do not exist."""
    roles: dict[Path, FileRole] = {}
    for before, word in pairwise(["", *_WORD.findall(_OWN_FOLDER.sub("", line))]):
        if before == "cd":
            folder /= word
            continue
        names = [word]
        module = _MODULE.fullmatch(word)
        if module and (module[2] or before in _MODULE_FLAGS):
            names.append(module[1].replace(".", "/") + ".py")
        for name in names:
            path = Path(normpath(folder / name))
            if roles.get(path) is not FileRole.OUTPUT:
                roles[path] = _role(before, path.name)
    return roles


def scripts_of(line: str, folder: Path) -> set[Path]:
    """Return the program with which a shell line begins, and the source files that it names."""
    paths = list(command_files(line, folder))
    return {*paths[:1], *(path for path in paths if is_source_file(path.name))}


def mounted_role(target: Path, *, is_read_only: bool) -> FileRole:
    """Return the role of a mounted file, from its path in the container."""
    if is_read_only:
        return FileRole.READ_ONLY
    is_settings = target.is_relative_to("/etc") or "conf" in str(target) or target.name.startswith(".env")
    role = _role("", target.name)
    return FileRole.CODE if is_settings and role is not FileRole.OUTPUT else role


def is_named_in(words: Iterable[Path], name: PurePosixPath) -> bool:
    """Whether a path in a container's command may be a copy of the file *name* of its build context."""
    for word in words:
        if word.name == name.name and (may_be_code(name) or word.parts[-len(name.parts) :] == name.parts):
            return True
    return False


def is_named_like_an_output(name: str) -> bool:
    return _OUTPUT_NAME.fullmatch(name) is not None


def _role(before: str, name: str) -> FileRole:
    """Return the role of the file *name*, which follows the word *before*."""
    if before in (">", "tee"):
        return FileRole.OUTPUT
    if is_source_file(name):
        return FileRole.CODE
    if _OUTPUT_FLAG.fullmatch(before) or is_named_like_an_output(name):
        return FileRole.OUTPUT
    if not (is_config_file(name) or name.endswith(".json")):
        return FileRole.UNKNOWN
    argument = f"{before} {name}" if before.startswith("-") else name
    if name.endswith(_MAY_HOLD_DATA) and not _SUGGESTS_SETTINGS.search(argument):
        return FileRole.SETTINGS_OR_DATA
    return FileRole.CODE
