"""Tell from a shell line which files it names. No I/O."""

import re
from itertools import pairwise
from pathlib import Path
from posixpath import normpath

_WORD = re.compile(r""">|[^\s;&|()<>='"]+""")
_OWN_FOLDER = re.compile(r"""(?:\$PWD|\$\{PWD\}|\$\(pwd\))"?/""")
_MODULE_FLAGS = ("-m", "-A", "--app")
_MODULE = re.compile(r"([A-Za-z_][\w.]*)(:[A-Za-z_]\w*)?")
"""Matches a Python module, with an optional object in it, as in `shop.main:app`."""


def command_files(line: str, folder: Path) -> dict[Path, bool]:
    """Map the path that each word of a shell line would name in *folder* to whether the shell writes it."""
    is_output: dict[Path, bool] = {}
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
            is_output[path] = is_output.get(path) or before in (">", "tee")
    return is_output
