"""After each procedure of the operations guide, all sites agree on the members and on the spend.

Three sites without Kubernetes run as processes. The tests share them, and each builds on the one before.
"""

import base64
import os
import shutil
import ssl
import subprocess
import sys
from contextlib import ExitStack
from functools import partial
from itertools import permutations

import httpx
import pytest
import yaml
from cryptography import x509

from tests.grid.kit.chart_sites import admin
from tests.grid.kit.host_sites import HostSite, edit_yaml, wait_for
from tests.kit.ports import free_port

pytestmark = [pytest.mark.slow, pytest.mark.long]

NAMES = ("east", "west", "south")


class Grid:
    """Each site serves the model with its name. `cents` is what all answers so far have cost."""

    def __init__(self, folder, stack, model_url):
        self.folder = folder
        self.stack = stack
        self.model_url = model_url
        self.block = f"127.251.{os.getpid() % 250}"
        self.sites = {}
        self.cents = 0

    def admin(self, command):
        admin(self.folder, command)

    def add(self, name):
        address = f"{self.block}.{len(self.sites) + 1}"
        options = f"{name} --host {address} --region {name} --model {name}={self.model_url}"
        if self.sites:
            self.admin(f"request {name}")
            self.admin(f"invite {name} --seed {self.sites['east'].address}:7946 --region {name}")
            self.admin(f"join {options}")
        else:
            self.admin(f"init {options}")
        site = HostSite(self.folder / name, address)
        self.sites[name] = site
        self.stack.callback(site.kill)
        site.set_budget()
        site.start()

    def change_trust(self, **fields):
        """Edit grid.yaml, and give it to each site that it does not revoke."""
        edit_yaml(self.folder / "grid.yaml", lambda values: values["trust"].update(fields))
        for name in self.sites:
            if name not in fields.get("revokedSites", ()):
                self.admin(f"update-trust {name}")

    def await_agreement(self):
        def views():
            return {name: (site.members(), site.cents()) for name, site in self.sites.items()}

        wait_for(views, dict.fromkeys(self.sites, (set(self.sites), self.cents)))

    def spend_and_agree(self):
        """Have each site answer for each other one, so that agreement needs new gossip from all."""
        self.await_agreement()
        for edge, model in permutations(self.sites, 2):
            wait_for(partial(self.sites[edge].ask, model), "ok")
            self.cents += 1
        self.await_agreement()


@pytest.fixture(scope="module")
def grid(tmp_path_factory):
    port = free_port()
    argv = [sys.executable, "-m", "edge.simulator", "--host=127.0.0.1", f"--port={port}"]
    argv += [f"--admin-port={free_port()}", f"--models={','.join(NAMES)}"]
    with ExitStack() as stack:
        simulator = stack.enter_context(subprocess.Popen(argv, stdout=subprocess.DEVNULL))
        stack.callback(simulator.kill)
        grid = Grid(tmp_path_factory.mktemp("sites"), stack, f"http://127.0.0.1:{port}")
        for name in NAMES:
            grid.add(name)
        grid.spend_and_agree()
        yield grid


def mounted_cas(site):
    return (site.folder / "state/tls/ca.crt").read_text()


def gossiped_ca(site, other):
    """The CA under which *site* knows *other*."""
    chain = site.status("gridsites", other)["publicCertPem"]
    return x509.load_pem_x509_certificates(chain.encode())[-1].issuer


def test_rotating_the_ca(grid):
    grid.admin("new-ca")
    old = (grid.folder / "_ca/ca-1.crt").read_text()
    new = (grid.folder / "_ca/ca-2.crt").read_text()
    grid.change_trust(caBundle=old + new)
    for site in grid.sites.values():
        wait_for(partial(mounted_cas, site), old + new)
    for name in grid.sites:
        grid.admin(f"invite {name}")
        grid.admin(f"renew {name}")
    new_name = x509.load_pem_x509_certificate(new.encode()).subject
    for name, other in permutations(grid.sites, 2):
        wait_for(partial(gossiped_ca, grid.sites[name], other), new_name)
    grid.change_trust(caBundle=new)
    for site in grid.sites.values():
        wait_for(partial(mounted_cas, site), new)
    grid.spend_and_agree()


def admits(site, caller):
    """Check whether a site's provider gateway trusts the certificate of *caller*."""
    tls = caller.folder / "state/tls"
    context = ssl.create_default_context(cafile=tls / "ca.crt")
    context.load_cert_chain(tls / "tls.crt", tls / "tls.key")
    name = {"sni_hostname": f"{site.folder.name}.grid.internal"}
    with httpx.Client(verify=context, trust_env=False, timeout=60) as client:
        reply = client.get(f"https://{site.address}:8443/v1/models", extensions=name)
    return {"routing_context_required": True, "peer_not_trusted": False}[reply.json()["error"]["code"]]


def is_ready(site):
    try:
        return httpx.get(f"http://{site.address}:9900/readyz", trust_env=False).is_success
    except httpx.TransportError:
        return False


def test_removing_a_site_holds_across_restarts_and_keeps_its_spend(grid):
    east = grid.sites["east"]
    south = grid.sites["south"]
    assert admits(east, south)
    grid.sites["west"].kill("operator")  # it learns of the revocation only when it starts
    grid.change_trust(revokedSites=["south"])
    grid.sites["west"].start("operator")
    del grid.sites["south"]  # it keeps running, with the gossip key
    grid.spend_and_agree()
    for site in grid.sites.values():
        wait_for(partial(admits, site, south), expected=False)

    def is_ready_and_refuses():
        assert not admits(east, south)
        assert east.ask("south") != "ok"
        return is_ready(east)

    east.kill("operator")
    east.start("operator")
    wait_for(is_ready_and_refuses, expected=True)
    grid.spend_and_agree()
    assert is_ready_and_refuses()
    assert east.status("gridsites", "south")["reason"] == "Revoked"
    south.kill()


def test_rotating_the_gossip_key(grid):
    key = os.urandom(32)
    (grid.folder / "_ca/secrets/gossip.key").write_bytes(key)
    for name in grid.sites:
        grid.admin(f"invite {name}")
    for step in ("add", "switch", "finish"):
        for name in grid.sites:
            grid.admin(f"rotate-gossip {name} --step {step}")
        grid.spend_and_agree()
    # With only the new key in its memory, this operator hears no site that still uses the old one.
    west = grid.sites["west"]
    secret = yaml.safe_load((west.folder / "secrets/grid-swim-key.yaml").read_text())
    assert secret["data"] == {"key": base64.b64encode(key).decode()}
    west.kill("operator")
    west.start("operator")
    grid.spend_and_agree()


def test_reinstalling_the_first_site_elsewhere_without_its_state(grid):
    east = grid.sites["east"]
    west = grid.sites["west"]
    east.kill()
    shutil.rmtree(east.folder / "state")
    shutil.rmtree(east.folder / "systemd")
    address = f"{grid.block}.100"
    for name in (
        "operator.env",
        "edge.yaml",
        "provider.yaml",
        "resources/site.yaml",
        "resources/network.yaml",
    ):
        path = east.folder / name
        path.write_text(path.read_text().replace(f"{east.address}:", f"{address}:"))
    east.address = address
    east.edit_network(seeds=[f"{west.address}:7946"])
    grid.admin(f"join east --host {address}")
    east.start()
    west.edit_network(seeds=[f"{address}:7946"])
    grid.spend_and_agree()
