"""Find the user's home folder. A container that runs with an arbitrary UID may have none."""

from pathlib import Path

from forge.errors import OperationFailed


def home_folder() -> Path | None:
    """Return the home folder, or None if HOME is unset and /etc/passwd does not list the user."""
    try:
        return Path.home()
    except RuntimeError:
        return None


def require_home(needed_for: str, *, or_variable: str = "") -> Path:
    """Return the home folder. Raises OperationFailed FG0205 if there is none.

    *or_variable* is an environment variable that the user can set in place of HOME.
    """
    home = home_folder()
    if home is None:
        variables = f"HOME or {or_variable}" if or_variable else "HOME"
        raise OperationFailed(
            "FG0205",
            f"there is no home folder for {needed_for}",
            why="HOME is not set, and /etc/passwd does not list this user",
            hint=f"set {variables} to a writable directory",
        )
    return home


def default_state_home() -> Path:
    """Return ~/.local/state, the default of XDG_STATE_HOME. Raises FG0205 without a home folder."""
    return require_home("the state that all labs share", or_variable="XDG_STATE_HOME") / ".local" / "state"
