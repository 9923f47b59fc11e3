"""A site without Kubernetes warns before its certificates end, since nothing renews them."""

import os
import time
from datetime import UTC, datetime, timedelta

import httpx
import pytest

from grid.admin import commands
from grid.admin.documents import HostOptions, SiteOptions
from grid.admin.folder import GridFolder
from tests.grid.kit.host_sites import HostSite, wait_for

pytestmark = pytest.mark.slow


def test_the_condition_the_log_and_the_metric_announce_the_end(tmp_path):
    address = f"127.252.{os.getpid() % 250}.1"
    end = datetime.fromtimestamp(int(time.time()), UTC) + timedelta(days=20)
    options = SiteOptions("eu", {}, "api.example.com", False, HostOptions(address, address, "edge"))
    folder = GridFolder(tmp_path, lambda _: None, lambda _: None)
    commands.init(folder, "east", "image", options, end - timedelta(days=3650))
    site = HostSite(tmp_path / "east", address)

    def warnings():
        conditions = site.status("gridsites", "east").get("conditions", ())
        return [each["message"] for each in conditions if each["reason"] == "ExpiresSoon"]

    def exported_ends():
        lines = httpx.get(f"http://{address}:9900/metrics", trust_env=False).text.splitlines()
        return [float(line.split()[-1]) for line in lines if line.startswith("grid_certificate_expiry_")]

    site.start("operator")
    try:
        wait_for(lambda: len(warnings()), 1)
        wait_for(exported_ends, [end.timestamp()] * 2)
        wait_for(lambda: "ExpiresSoon" in (site.folder / "operator.log").read_text(), expected=True)
    finally:
        site.kill()
    assert "rotate the CA" in warnings()[0]
