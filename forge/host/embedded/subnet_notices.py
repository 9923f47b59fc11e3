"""Tell other Unix users which loopback subnets embedded labs have claimed, even while those labs are stopped.

A notice is a symbolic link to the claim's marker file, in a folder that all users share. New labs avoid the
subnets that have a notice. It is only advice: it never keeps a lab from starting, and Forge works without the
folder.
"""

import re
from contextlib import suppress
from pathlib import Path

_SHARED = Path("/var/tmp")  # noqa: S108 - links are only made and removed, never written through
_NAME = re.compile(r"praxis-forge-(127\.(?:25[0-5]|2[0-4][0-9]|1[0-9]{2}|[1-9]?[0-9])\.0\.0)-.+")
_MAX_HEEDED = 100
"""How many of the newest subnet notices a new lab avoids. Older ones are ignored.

The limit is under half of the available subnets. A notice that links into another user's private folder
cannot be shown to be stale, so without a limit such notices could block every subnet.
"""


def post(subnet: str, marker: Path, folder: Path = _SHARED) -> None:
    """Tell other Unix users that a lab has claimed *subnet*, with a symlink to *marker* in a shared folder.

    It also removes the stale links that this user may delete. Errors are ignored.
    """
    with suppress(OSError):
        (folder / f"praxis-forge-{subnet.partition('/')[0]}-{marker.name}").symlink_to(marker)
    remove_stale(folder)


def remove_stale(folder: Path = _SHARED) -> None:
    for notice in _notices(folder):
        with suppress(OSError):
            if _is_stale(notice):
                notice.unlink()


def posted_subnets(folder: Path = _SHARED) -> list[str]:
    """Return the subnets that labs of any user have announced, up to the newest 100."""
    found = []
    for notice, subnet in _notices(folder).items():
        with suppress(OSError):
            if not _is_stale(notice):
                found.append((notice.lstat().st_mtime, subnet))
    return [subnet for _, subnet in sorted(found)[-_MAX_HEEDED:]]


def _notices(folder: Path) -> dict[Path, str]:
    matches = (_NAME.fullmatch(path.name) for path in folder.glob("praxis-forge-127.*"))
    return {folder / match[0]: f"{match[1]}/16" for match in matches if match}


def _is_stale(notice: Path) -> bool:
    """Return whether a subnet notice is a symlink to a claim's marker file that no longer exists.

    Raises OSError if the notice is no link. The link is read explicitly, because the kernel would not follow
    another user's link in a shared folder.
    """
    marker = notice.readlink()
    try:
        marker.lstat()
    except OSError as error:
        return not isinstance(error, PermissionError)
    return False
