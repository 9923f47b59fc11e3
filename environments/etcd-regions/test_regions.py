from base64 import b64encode
from functools import partial
from uuid import uuid4

import httpx
import pytest


@pytest.fixture
def write(lab):
    """Write a new key. A forward goes through the cluster's API, which a partition does not cut."""
    tls = lab.certificate("east-etcd").ssl_context()
    # Without a limit, each write that waits for an election opens a port-forward of its own.
    # On a busy machine, their handshakes then keep writes failing long after etcd has recovered.
    limits = httpx.Limits(max_connections=4)
    with httpx.Client(verify=tls, limits=limits, timeout=3, trust_env=False) as http:

        def write(region="east"):
            url = f"https://{lab.forward(region, 'etcd')}/v3/kv/put"
            server = {"sni_hostname": f"etcd.default.svc.{region}.forge.test"}
            key = b64encode(uuid4().bytes).decode()
            return http.post(url, json={"key": key, "value": key}, extensions=server).raise_for_status()

        lab.wait_until(write, within="60s")
        yield write


def test_writes_survive_a_lost_region(lab, write):
    with lab.traffic(write, rate=10) as writes, lab.fault.partition("west"):
        writes.wait(100)
    writes.assert_no_failures(except_within="7s")  # west may have been the leader
    lab.wait_until(partial(write, "west"), within="60s", name="rejoin")


def test_writes_stop_without_a_quorum(lab, write):
    with lab.fault.partition("west", "north"), lab.traffic(write, rate=10) as writes:
        writes.wait(10)
    writes.assert_no_successes()
    for region in ("east", "west", "north"):
        lab.wait_until(partial(write, region), within="60s", name="rejoin")
