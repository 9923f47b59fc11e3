"""A key command never leaves a file that the gateway's user cannot read."""

import os
import struct
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from edge.keys.key_store import create_key, list_keys, revoke_keys
from grid.atomic import ACL

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.getuid() != 0, reason="changing users needs root")]

OWNER, GATEWAY, TEAM = 61001, 61002, 61003
# The checkout may be private, so the user changes after the imports.
REVOKE = f"""
import encodings.utf_8_sig, os, pathlib
from edge.cli import arguments, key_commands
from edge.server import key_report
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


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux keeps an ACL in an attribute")
def test_a_reader_that_an_acl_names_can_read_the_revocation(tmp_path):
    file = tmp_path / "keys.json"
    create_key(file, "alice")
    entries = [(1, 6, -1), (2, 4, GATEWAY), (4, 0, -1), (16, 4, -1), (32, 0, -1)]  # setfacl -m u:GATEWAY:r
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *each) for each in entries)
    try:
        os.setxattr(file, ACL, acl)
    except OSError:
        pytest.skip("this file system has no ACLs")
    revoke_keys(file, "alice")
    assert os.getxattr(file, ACL) == os.getxattr(f"{file}.revoked", ACL) == acl
