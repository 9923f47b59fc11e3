"""A power loss in a volume that is only a folder gives a verdict only if it has discarded something."""

from pathlib import Path

import pytest

from forge.api import unique_values
from tests.forge.kit.disks import require_ext4
from tests.forge.kit.runtime_labs import running_lab, write_lab

pytestmark = pytest.mark.slow

WRITER = """
import os, sys, time
with open(sys.argv[1] + "/log", "wb", 0) as log:
    log.write(b"synced")
    os.fsync(log.fileno())
    print(log.name, flush=True)
time.sleep(9999)
"""


@pytest.mark.parametrize(
    ("duration", "has_new_block"),
    [(None, False), ("3s", False), (None, True)],
    ids=["synced", "timed", "unsynced"],
)
def test_a_power_loss_that_discards_no_block_is_undecided(request, tmp_path, duration, has_new_block):
    require_ext4(tmp_path)
    service = {
        "name": "db",
        "command": ["python3", "-c", WRITER, "/data"],
        "volumes": ["data:/data"],
        "job": False,
    }
    write_lab(tmp_path, volumes=[{"name": "data", "keep": False}], services=[service])
    with running_lab(request, "embedded", tmp_path, None) as lab:
        (line,) = lab.wait_until(lambda: lab.logs("db"), within=60)
        unsynced = Path(line.text).with_name("new")
        written = []
        with lab.traffic(written.append, inputs=unique_values()) as writes:
            if has_new_block:
                unsynced.write_bytes(b"x")
            with lab.fault.power_loss("db", duration=duration):
                writes.wait(3)
        # Any program on this machine may have synced the file before the fault.
        if has_new_block and unsynced.read_bytes() != b"x":
            writes.assert_no_lost_writes(written)
            return
        with pytest.raises(AssertionError, match=r"undecided.*no block could be discarded.*`size`"):
            writes.assert_no_lost_writes(written)
        with pytest.raises(AssertionError, match="were lost"):
            writes.assert_no_lost_writes(written[1:])
