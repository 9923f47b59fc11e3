"""Where this machine's programs do not run in the engine, as on a Mac, helper images are built from Alpine."""

import subprocess

import pytest

from forge.errors import UsageError
from forge.host.command import CommandOutput
from forge.host.engine import Engine, EngineError, disk_image, helper_images, kernel, local_image
from forge.host.engine.helper_images import NFT, TC, check_refusals


class SlowLink(Engine):
    """It has no images, and a build would take ten minutes."""

    recipe = b""

    def _run_once(self, args, timeout_s, stdin=b"", env=None):
        if args[0] == "build":
            if timeout_s < 600:
                raise subprocess.TimeoutExpired(args, timeout_s)
            self.recipe = stdin
        return CommandOutput(0, "", "")


@pytest.mark.parametrize("helper", [TC, NFT, disk_image], ids=["tc", "nft", "disk"])
def test_a_slow_download_is_no_lost_engine(monkeypatch, tmp_path, helper):
    monkeypatch.setattr(local_image, "program_files", lambda *_: {})
    engine = SlowLink(socket=str(tmp_path / "unused"))
    assert helper.ensure(engine).startswith("localhost/praxis-forge-")
    assert b"\nRUN apk add" in engine.recipe


@pytest.mark.parametrize("system", ["Linux", "Darwin"])
def test_the_advice_after_a_failed_build_fits_the_machine(monkeypatch, tmp_path, system):
    def fail(*_):
        raise EngineError("certificate verify failed")

    monkeypatch.setattr(local_image, "ensure", fail)
    monkeypatch.setattr(helper_images.platform, "system", lambda: system)
    with pytest.raises(UsageError) as failure:
        NFT.ensure(SlowLink(socket=str(tmp_path / "unused")))
    assert f"`docker tag IMAGE {NFT.tag}`" in failure.value.hint
    assert ("install nftables and perl" in failure.value.hint) == (system == "Linux")


@pytest.mark.parametrize(
    ("release", "ok", "detail"),
    [("5.4.0-90-generic", False, "Linux 5.6"), ("5.15.49-linuxkit", True, "not tried")],
)
def test_without_the_image_a_refusal_is_judged_by_the_kernel(monkeypatch, tmp_path, release, ok, detail):
    monkeypatch.setattr(kernel, "release_of", lambda _: release)
    result = check_refusals(SlowLink(socket=str(tmp_path / "unused")))
    assert (result.ok, detail in result.detail) == (ok, True)


@pytest.mark.docker
def test_with_the_image_a_refusal_is_tried(docker, monkeypatch):
    NFT.ensure(docker)
    assert check_refusals(docker).detail == "a trial in the helper image succeeded"
    options = kernel.admin_options("none", copies_sockets=True)
    weaker = [option for option in options if "NET_ADMIN" not in option]
    monkeypatch.setattr(kernel, "admin_options", lambda *_, **__: weaker)
    assert not check_refusals(docker).ok
