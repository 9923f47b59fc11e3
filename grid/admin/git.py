"""Ask git whether a file would end up in a commit."""

import subprocess
from pathlib import Path

_IGNORED = 0
_NOT_IGNORED = 1


def would_commit(path: Path) -> bool | None:
    """Return whether git would commit *path*, because the file is tracked or is not ignored.

    Returns False outside a git checkout, and None if git cannot be run or fails.
    """
    folder = path.parent.resolve()
    if not any((each / ".git").exists() for each in (folder, *folder.parents)):
        return False
    # check-ignore reports a tracked file as not ignored, whatever .gitignore says.
    argv = ["git", "-C", str(folder), "check-ignore", "--quiet", "--", path.name]
    try:
        done = subprocess.run(argv, capture_output=True, check=False, timeout=60)
    except OSError, subprocess.TimeoutExpired:
        return None
    return {_IGNORED: False, _NOT_IGNORED: True}.get(done.returncode)
