"""Where this machine's programs do not run in the engine, as on a Mac, helper images are built from Alpine."""

import subprocess

import pytest

from forge.host.command import CommandOutput
from forge.host.engine import Engine, disk_image, local_image
from forge.host.links import nft_image, tool_image


class SlowLink(Engine):
    """It has no images, and a build would take ten minutes."""

    recipe = b""

    def _run_once(self, args, timeout_s, stdin=b"", env=None):
        if args[0] == "build":
            if timeout_s < 600:
                raise subprocess.TimeoutExpired(args, timeout_s)
            self.recipe = stdin
        return CommandOutput(0, "", "")


@pytest.mark.parametrize("helper", [tool_image, nft_image, disk_image], ids=["tc", "nft", "disk"])
def test_a_slow_download_is_no_lost_engine(monkeypatch, tmp_path, helper):
    monkeypatch.setattr(local_image, "program_files", lambda *_: {})
    engine = SlowLink(socket=str(tmp_path / "unused"))
    assert helper.ensure(engine) == helper.IMAGE
    assert b"\nRUN apk add" in engine.recipe
