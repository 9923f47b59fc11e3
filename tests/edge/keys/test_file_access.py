"""A key command never leaves a file that the gateway's user cannot read."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from edge.keys.key_store import create_key, list_keys

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.getuid() != 0, reason="changing users needs root")]

OWNER, GATEWAY, TEAM = 61001, 61002, 61003
# The checkout may be private, so the user changes after the imports.
REVOKE = f"""
import encodings.utf_8_sig, os, pathlib
from edge.cli import arguments, key_commands
args = arguments.build_parser().parse_args("key revoke alice --keys-file keys.json".split())
os.setgroups([{TEAM}]), os.setgid({OWNER}), os.setuid({OWNER})
key_commands.edit_keys(args, pathlib.Path("praxis.yaml"))
"""


@pytest.mark.parametrize(
    ("user", "group", "mode", "loser"),
    [
        (OWNER, GATEWAY, 0o660, f"group {GATEWAY}"),
        (OWNER, TEAM, 0o660, None),
        pytest.param(GATEWAY, TEAM, 0o660, f"user {GATEWAY}", marks=pytest.mark.long),
        pytest.param(OWNER, GATEWAY, 0o600, None, marks=pytest.mark.long),
        pytest.param(GATEWAY, GATEWAY, 0o644, None, marks=pytest.mark.long),
    ],
)
def test_a_revocation_keeps_every_reader_or_fails(user, group, mode, loser):
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "keys.json")
        create_key(file, "alice")
        os.chown(folder, OWNER, OWNER)
        os.chown(file, user, group)
        file.chmod(mode)
        done = subprocess.run(
            [sys.executable, "-c", REVOKE], cwd=folder, capture_output=True, text=True, check=False
        )
        assert (f"{loser} could no longer read" if loser else "Removed 1 key") in done.stderr
        assert done.returncode == len(list_keys(file)) == (1 if loser else 0)
