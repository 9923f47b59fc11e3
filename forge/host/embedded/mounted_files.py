"""Save the files that an embedded service wrote into a mount that contains another mount.

Such files are in the service's own directory, and would be lost when that is deleted.
"""

from pathlib import Path

from forge.embedded.process.surroundings import nested_mounts
from forge.errors import OperationFailed


def save_mounted_files(service: Path) -> None:
    """Copy back to a mount's source the files that an embedded service wrote into that mount.

    This is needed only for a mount that contains another mount, whose new files land in the service's own
    directory *service*. The supervisor usually copies them, but cannot once the lab's folder has moved.
    Raises OperationFailed FG0507.
    """
    try:
        nested_mounts.write_back(str(service / "root"))
    except OSError as error:
        what = f"cannot save what {service.name!r} wrote into its mounts"
        hint = "make the mount's source writable, and run `praxis-forge down` again"
        raise OperationFailed("FG0507", what, why=str(error), hint=hint) from error
