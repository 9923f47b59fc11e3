"""Name the private files behind the links of `spec.kubeconfigs`, so that any lab's link can be recognized."""

import hashlib
import re
from pathlib import PurePath
from typing import Final

FOLDER: Final = "kubeconfigs"
"""The folder of the private files, relative to the state directory."""
_TARGET = re.compile(rf"/.*/{FOLDER}/forge-[0-9a-f]{{16}}\.yaml", re.DOTALL)


def target_name(link: PurePath) -> str:
    return f"forge-{hashlib.sha256(bytes(link)).hexdigest()[:16]}.yaml"


def is_link_target(target: PurePath) -> bool:
    """Return True if a symbolic link with this target was made for `spec.kubeconfigs`, by any lab."""
    return _TARGET.fullmatch(str(target)) is not None
