"""Clean up a shared lab on behalf of a test process that was killed; see sharing.py."""

import sys
from pathlib import Path

from forge.api import open_lab
from forge.testing.sharing import SharedLab


def main(config: str, state_dir: str, name: str, folder: str, users: str) -> None:
    lab = open_lab(config, name=name, state_dir=state_dir)
    SharedLab(lab, Path(folder), int(users), print).leave()


if __name__ == "__main__":
    main(*sys.argv[1:])
