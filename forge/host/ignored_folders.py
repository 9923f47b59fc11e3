"""Create the folders for reports and logs, which git ignores."""

from pathlib import Path


def make_ignored_folder(folder: Path) -> None:
    """Create a folder, and make git ignore its contents unless it already has some. Raises OSError.

    A folder with contents may be the user's own, such as the top of the repository.
    """
    folder.mkdir(parents=True, exist_ok=True)
    if not any(folder.iterdir()):
        (folder / ".gitignore").write_text("# Written by praxis-forge.\n*\n", encoding="utf-8")
