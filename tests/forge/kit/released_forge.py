"""The `praxis-forge` command of a release, to bring up a lab that today's code then takes over."""

import subprocess
import sys
from pathlib import Path

from tests.forge.kit.praxis_forge import Forge
from tests.kit import release


def released_up(forge: Forge, version: str, folder: Path) -> None:
    """Run the release's `up` on the lab of *forge*. folder: where to extract the release."""
    source = release.unpack(folder, version)
    argv = [sys.executable, "-m", "forge", "up", "--config", forge.folder / "forge.yaml"]
    done = subprocess.run(argv, cwd=source, env=forge.environ, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
