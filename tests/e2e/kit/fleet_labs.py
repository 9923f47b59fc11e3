"""Run a private copy of the grid-fleet lab, and build its third-party images without a registry."""

import secrets
import shutil
from pathlib import Path

import pytest
import yaml

from forge.host.engine import Engine
from tests.e2e.kit.grid_labs import ROOT, substitute
from tests.kit.images import import_tree, library_files, tar

FLEET = ROOT / "environments" / "grid-fleet"
RULES = [*ROOT.glob("edge/deploy/rules/*"), *FLEET.glob("monitoring/rules/*")]
PROGRAMS = ("haproxy", "redis-server", "prometheus")
needs_programs = pytest.mark.needs(*PROGRAMS)


def copied(folder: Path) -> Path:
    """Copy the environment and the files that it reuses, with free host ports; return the forge.yaml path."""
    ignore = shutil.ignore_patterns(".forge", "__pycache__", "e2e-report")
    for part in ("environments/grid-edge", "environments/grid-fleet", "grid/deploy", "edge/deploy"):
        shutil.copytree(ROOT / part, folder / part, ignore=ignore)
    config = folder / "environments" / "grid-fleet" / "forge.yaml"
    substitute(config, r'(PORT\b.*\n +default: )"\d+"', r'\1"0"')
    substitute(config, "  name: grid-fleet\n", f"  name: fleet-{secrets.token_hex(4)}\n")
    return config


def local_images(engine: Engine) -> None:
    """Import this machine's programs under the names of the official images, with the same entry points."""
    for image in yaml.safe_load((FLEET / "forge.yaml").read_text())["spec"]["images"]:
        for name in image["process"]:
            program = Path(shutil.which(name))
            tree = tar({f"/bin/{name}": program} | library_files([program]))
            import_tree(engine, image["name"], tree, f'ENTRYPOINT ["/bin/{name}"]')
