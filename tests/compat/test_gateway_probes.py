"""The gateways of this release and the last show a probe their current chain, and count no failure."""

import json
import shutil
import time

import pytest

from grid.reconcile.observe.tls_hello import presented_chain
from tests.edge.kit.gateway_process import gateway_process
from tests.edge.kit.in_process_gateway import write
from tests.kit import release
from tests.kit.certs import Authority
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("version", [release.NEWEST, "current"])
async def test_a_probe_reads_the_current_certificate(tmp_path, version):
    source = release.ROOT if version == "current" else release.source(version)
    authority, port, admin = Authority(tmp_path), free_port(), free_port()
    leaf, renewed = authority.leaf("east"), authority.leaf("east", file="renewed")
    tls = {
        "certificates": [{"cert_path": str(leaf.certificate), "key_path": str(leaf.key)}],
        "client_ca": {"ca_path": str(authority.path)},
        "client_cert_mode": "require",
    }
    config = {
        "listeners": [{"name": "in", "address": f"127.0.0.1:{port}", "filter_chains": ["main"], "tls": tls}],
        "filter_chains": [{"name": "main", "filters": [{"filter": "static_response", "status": 200}]}],
        "admin": {"address": f"127.0.0.1:{admin}"},
    }
    with gateway_process(write(tmp_path / "gateway", json.dumps(config)), admin, source) as gateway:
        assert (await presented_chain("127.0.0.1", port, "east"))[0] == leaf.der
        shutil.copy(renewed.key, leaf.key)
        shutil.copy(renewed.certificate, leaf.certificate)
        deadline = time.monotonic() + 20
        while (await presented_chain("127.0.0.1", port, "east"))[0] != renewed.der:
            assert time.monotonic() < deadline
        metrics = gateway.admin.get("/metrics").text.splitlines()
    assert all(
        float(line.split()[-1]) == 0 for line in metrics if "trust_failures" in line and line[0] != "#"
    )
