"""Recognize the swap, lock and backup files that editors create, so that they do not count as edits."""

import fnmatch
import re

_PATTERNS = (
    *(".*.sw[a-px]", ".sw[a-px]", "*~"),  # Vim and nano
    *(".#*", "#*#"),  # Emacs
    *("*___jb_tmp___", "*___jb_old___"),  # JetBrains
    ".*.kate-swp",
    ".goutputstream-*",  # GNOME
)
_NAME = re.compile("|".join(map(fnmatch.translate, _PATTERNS)))


def is_editor_file(name: str) -> bool:
    return _NAME.match(name) is not None
