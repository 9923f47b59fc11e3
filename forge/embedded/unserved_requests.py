"""Record the resources that clients have asked an embedded cluster for, and that it does not serve.

A failed `praxis-forge test` names them. Each is an empty file, whose modification time is that of the last
request.
"""

import re
from contextlib import suppress
from pathlib import Path

FOLDER = "unserved"
"""The name of the records' folder, in the folder of a cluster."""
_RESOURCE = re.compile(r"[a-z]{1,63}(/[a-z]{1,63})?")


def note(cluster_folder: Path, resource: str) -> None:
    """Record a request for a resource such as `jobs` or `pods/exec`."""
    if _RESOURCE.fullmatch(resource):
        with suppress(OSError):  # the client gets its answer even on a full disk
            (cluster_folder / FOLDER).mkdir(exist_ok=True)
            (cluster_folder / FOLDER / resource.replace("/", "-")).touch()


def asked_since(cluster_folder: Path, since: float) -> set[str]:
    """Return the resources that were asked for after the Unix time *since*."""
    try:
        files = (cluster_folder / FOLDER).iterdir()
        return {file.name.replace("-", "/") for file in files if file.stat().st_mtime >= since}
    except OSError:
        return set()
