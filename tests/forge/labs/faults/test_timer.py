"""A timed fault ends even if Forge's files are replaced while its timer waits."""

import shutil
import time
from dataclasses import replace

import pytest

from forge.state.store import StateStore
from tests.forge.kit.praxis_forge import Forge
from tests.forge.kit.sweeps import embedded_lab
from tests.kit.eventually import eventually
from tests.kit.guides import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.long]

MARK = "import sys\nif 'forge.app.faults.timer' in sys.orig_argv: open({path!r}, 'w').close()\n"


def append(path, text):
    path.write_text(path.read_text() + text)


def test_a_timer_survives_an_upgrade_in_place(tmp_path):
    package = shutil.copytree(ROOT / "forge", tmp_path / "site/forge")
    loaded = tmp_path / "loaded"
    append(package / "errors.py", MARK.format(path=str(loaded)))
    services = [{"name": name, "command": "sleep 600", "job": False} for name in ("web", "db")]
    with embedded_lab(tmp_path / "lab", {"services": services}, {}) as forge:
        forge("up")
        copy = Forge(forge.folder, forge.env | {"PYTHONPATH": str(package.parent)})
        copy("fault", "partition", "db", "--for=1h")
        eventually(loaded.exists)
        # A module that only a restore loads now needs a new name from one that the timer has loaded.
        append(package / "errors.py", "ADDED = 1\n")
        append(package / "host/embedded/link_tables.py", "from forge.errors import ADDED\n")
        store = StateStore(forge.folder / ".forge")
        state = store.read()
        store.write(replace(state, faults=(replace(state.faults[0], until=time.time()),)))
        eventually(lambda: not store.read().faults)
