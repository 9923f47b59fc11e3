"""The `praxis-forge` command of a release, to bring up a lab that today's code then takes over."""

import subprocess
import sys

from tests.forge.kit.praxis_forge import Forge
from tests.kit import release


def run_released(forge: Forge, version: str, *arguments: str) -> str:
    """Run a command of the release on the lab of *forge*, and return its output."""
    argv = [sys.executable, "-m", "forge", "--config", forge.folder / "forge.yaml", *arguments]
    source = release.source(version)
    done = subprocess.run(argv, cwd=source, env=forge.environ, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
