"""Save the files that an embedded service wrote into a mount that contains another mount.

Such files are in the service's own directory, and would be lost when that is deleted.
"""

from __future__ import annotations

from pathlib import Path

from forge.embedded.process import nested_mounts
from forge.errors import OperationFailed


def save_mounted_files(service: Path) -> None:
    """Copy the files that a service wrote beside a nested mount back to the mount's source.

    The supervisor cannot do this once the lab's folder has moved. Raises OperationFailed FG0507.
    """
    try:
        nested_mounts.write_back(str(service / "root"))
    except OSError as error:
        what = f"cannot save what {service.name!r} wrote into its mounts"
        hint = "make the mount's source writable, and run `praxis-forge down` again"
        raise OperationFailed("FG0507", what, why=str(error), hint=hint) from error
