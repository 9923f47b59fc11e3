"""A folder of 0.3.0's grid-admin takes a grant, and 0.3.0 reads what is written today."""

import os
import subprocess
import sys

import pytest

from grid.contract.topology import write_topology
from tests.grid.kit.chart_sites import admin
from tests.grid.kit.joined_sites import JoinedSite, converge
from tests.kit import release

pytestmark = pytest.mark.slow

JOIN = """
from grid.admin.main import main
for command in ("init home", "request guest", "invite guest --seed a:1", "join guest --region eu"):
    assert main([*command.split(), "--dir", "sites"]) == 0
"""
READ = """
import sys
from pathlib import Path
from grid.admin.main import main
from grid.contract.topology import parse_topology
from grid.seal.chain import CaIdentity, trusted_until
identity = CaIdentity(Path("sites/_ca/ca-1.crt").read_text(), "guest.grid.internal")
assert trusted_until(Path("chain.pem").read_bytes(), identity) > 0
assert parse_topology(Path("topology.json").read_bytes()).routes
assert main(["renew", "guest", "--dir", "sites"]) == 0
"""
RESTRICTED = {
    "providerKind": "vllm",
    "backendKind": "local",
    "endpoint": "http://a",
    "models": [{"name": "m"}],
    "accessPolicy": {"siteSelector": {"matchLabels": {"team": "a"}}},
}


def test_a_released_site_keeps_its_region_and_gains_a_label(tmp_path):
    env = os.environ | {"PYTHONPATH": str(release.source("0.3.0"))}
    sites = tmp_path / "sites"
    subprocess.run([sys.executable, "-c", JOIN], env=env, cwd=tmp_path, check=True)
    home = JoinedSite(sites, "home")
    guest = JoinedSite(sites, "guest")
    home.values["inferenceProviders"] = {"a": RESTRICTED}
    home.install()
    converge([home, guest])

    admin(sites, "invite guest --label team=a")
    admin(sites, "renew guest")
    guest.load_certificate()
    converge([home, guest])
    routes = home.topology("grid-routes-production")
    assert (home.world.site_named("guest").spec.region, routes.clusters[0].allowed_sites) == (
        "eu",
        ("guest",),
    )

    (tmp_path / "chain.pem").write_bytes(guest.key.certificate)
    (tmp_path / "topology.json").write_text(write_topology(routes))
    subprocess.run([sys.executable, "-c", READ], env=env, cwd=tmp_path, check=True)
