"""Read a site's operator.env."""

from pathlib import Path

from grid.contract.text import text_of
from grid.folder.layout import SETTINGS, FolderError

_VARIABLES = (
    "GRID_SITE",
    "GRID_ADMIN_ADDR",
    "GRID_SWIM_BIND",
    "GRID_SWIM_ADVERTISE",
    "GRID_PROBE_EVERY_S",
    "GRID_GATEWAY_LOCAL",
)


def read_variables(root: Path) -> dict[str, str]:
    """Return the variables in a site's `operator.env`. Blocks; raises OSError or FolderError."""
    path = root / SETTINGS
    variables = {}
    for number, line in enumerate(text_of(path.read_bytes(), "replace").splitlines(), 1):
        setting = line.partition("#")[0].strip()
        if not setting:
            continue
        name, equals, value = map(str.strip, setting.partition("="))
        if not equals or name not in _VARIABLES:
            raise FolderError(f"{path}:{number}: expected NAME=VALUE with {', '.join(_VARIABLES)}")
        variables[name] = value.strip("\"'")
    return variables
