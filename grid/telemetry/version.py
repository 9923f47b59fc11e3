"""The package version for `--version`."""

from importlib import metadata


def version() -> str:
    """Return the installed version, or `unknown` when running from an uninstalled checkout."""
    try:
        return metadata.version("praxis-grid")
    except metadata.PackageNotFoundError:
        return "unknown"
