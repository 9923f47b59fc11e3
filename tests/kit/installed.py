"""Install the built wheel for an unprivileged user, and run scripts as that user in an empty folder."""

import os
import shutil
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pip

from tests.kind import fetch
from tests.kit import wheelhouse
from tests.kit.guides import shell
from tests.test_hatch_build import build

DAEMON = 1
"""The user and group that stand in for root. `nobody` is taken by the test engine's port proxy."""


@dataclass
class User:
    home: Path
    env: dict[str, str]

    @property
    def lab(self) -> Path:
        return self.home / "lab"

    def __call__(self, script: str) -> str:
        account = {"user": DAEMON, "group": DAEMON, "extra_groups": []} if os.geteuid() == 0 else {}
        return shell(script, cwd=self.lab, env=self.env, **account)

    def take_ownership(self) -> None:
        """Give the user the files that root has written in the lab's folder."""
        if os.geteuid() == 0:
            for path in (self.home, self.lab, *self.lab.rglob("*")):
                os.chown(path, DAEMON, DAEMON)


@contextmanager
def installed(runtime: str) -> Iterator[User]:
    python = fetch.python_for_all_users() if os.geteuid() == 0 else Path(sys.executable).resolve()
    with tempfile.TemporaryDirectory(prefix="praxis-home-") as home:  # others cannot enter tmp_path
        env = {"HOME": home, "PATH": f"{home}/venv/bin:{os.defpath}", "FORGE_RUNTIME": runtime}
        user = User(Path(home), env | {"US_PORT": "0", "EU_PORT": "0"})
        wheelhouse.make(user.home / "wheelhouse")
        assert build(user.home, "0").returncode == 0
        shutil.copytree(Path(pip.__file__).parent, user.home / "tools/pip")
        user.lab.mkdir()
        user.take_ownership()
        user(f"{python} -m venv --without-pip ~/venv")
        user("PYTHONPATH=~/tools python -m pip install -q --no-compile --no-index -f ~/wheelhouse ~/*.whl")
        yield user
