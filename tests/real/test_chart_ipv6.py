"""The chart's gateway runs on a public IPv6 address, in a network namespace that has only loopback."""

import json
import os
import subprocess
import sys

import pytest

from tests.grid.kit.operators import identity
from tests.kit.certs import Authority
from tests.kit.eventually import eventually
from tests.kit.guides import ROOT
from tests.real.charts import of_kind, pod_environment, rendered

pytestmark = [
    pytest.mark.apiserver,
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root"),
    pytest.mark.long,
]

POD, NEIGHBOUR = "2000::7", "2000::8"
FILTERS = [
    {"filter": "router", "routes": [{"path_prefix": "/", "cluster": "own"}]},
    {"filter": "load_balancer"},
]
VALUES = {
    "profile": "consumer",
    "site": "a",
    "drainSeconds": 0,
    "serviceMonitor": {"enabled": True},
    "status": {"enabled": True},
    "config": {
        "filter_chains": [{"name": "main", "filters": FILTERS}],
        "clusters": [{"name": "own", "endpoints": ["${POD_IP}:9903"]}],
        "topology": {"optional": True},
    },
}


def test_it_serves_and_only_its_own_pod_can_drain_it(tmp_path):
    objects, authority = rendered("edge", VALUES), Authority(tmp_path)
    (tmp_path / "praxis").mkdir()
    tls = identity(tmp_path / "praxis/tls", authority, authority.leaf("a"))
    config = tmp_path / "praxis.yaml"
    config.write_text(of_kind(objects, "ConfigMap")["data"]["praxis.yaml"].replace("/etc/", f"{tmp_path}/"))
    env = os.environ | pod_environment(objects, POD)
    script = "".join(f"ip address add {each} dev lo nodad; " for each in (POD, NEIGHBOUR)) + 'exec "$@"'
    argv = [
        ROOT / "tests/real/isolated",
        "sh",
        "-ec",
        script,
        "sh",
        sys.executable,
        "-m",
        "edge",
        "-c",
        config,
    ]
    with subprocess.Popen(argv, env=env, stdout=subprocess.PIPE, text=True) as gateway:

        def inside(*argv):
            argv = ["nsenter", f"--net=/proc/{gateway.pid}/ns/net", *argv]
            return subprocess.run(argv, env=env, capture_output=True, text=True, check=False).stdout

        def status(url, *flags, source=NEIGHBOUR):
            quiet = ("-sm5", "--noproxy", "*", "-o", os.devnull, "-w", "%{http_code}")
            return int(inside("curl", *quiet, "--interface", source, *flags, url))

        try:
            # The first line also shows that the process has entered its namespace.
            assert json.loads(gateway.stdout.readline())
            eventually(lambda: status(f"http://[{POD}]:9903/readyz") == 200)
            assert status(f"http://[{POD}]:8080/livez") == 200
            assert status("http://127.0.0.1:8080/livez", source="127.0.0.1") == 200
            assert status(f"http://[{POD}]:9901/metrics") == 200
            assert status(f"http://[{POD}]:9901/config") == 403
            assert status(f"http://[{POD}]:9901/drain", "-XPOST") == 403
            operator = ("--cert", tls / "tls.crt", "--key", tls / "tls.key")
            assert status(f"https://[{POD}]:9902/status", "-k", *operator) == 200
            assert status(f"https://[{POD}]:9902/status", "-k") == 0

            (container,) = of_kind(objects, "Deployment")["spec"]["template"]["spec"]["containers"]
            inside(sys.executable, *container["lifecycle"]["preStop"]["exec"]["command"][1:])
            eventually(lambda: status(f"http://[{POD}]:9903/readyz") == 503)
        finally:
            gateway.kill()
