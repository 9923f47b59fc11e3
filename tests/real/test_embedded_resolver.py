"""An embedded service on a machine with a company's name server and search domain, in namespaces of its own."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.forge.contract import named
from tests.forge.kit.runtime_labs import write_lab

pytestmark = pytest.mark.docker  # for root

NAME_SERVER = """
import os, socket, dns.message, dns.rrset
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("192.0.2.53", 53))
if os.fork():
    raise SystemExit
while True:
    query, client = server.recvfrom(512)
    response = dns.message.make_response(dns.message.from_wire(query), recursion_available=True)
    name = response.question[0].name
    if name.to_text().endswith(".corp.test."):
        response.answer.append(dns.rrset.from_text(name, 5, "IN", "A", "192.0.2.80"))
    else:
        response.set_rcode(3)
    server.sendto(response.to_wire(), client)
"""
MACHINE = """
ip link set lo up
ip address add 192.0.2.53/32 dev lo
mount --bind resolv.conf /etc/resolv.conf
python name_server.py >&2
praxis-forge up >&2
praxis-forge service exec db -- python "$@"
praxis-forge down >&2
"""
CHECKS = {
    "tcp('db')": "db",
    "socket.gethostbyname('wiki')": "192.0.2.80",
    "socket.gethostbyname('db.corp.test')": "192.0.2.80",
    "strict_lookup('wiki.corp.test', True, 'recvfrom', '192.0.2.53')": "192.0.2.80",
    "strict_lookup('wiki.corp.test', False, 'recvmsg', '192.0.2.53')": "192.0.2.80",
    "tcp(strict_lookup('db.corp.test', False, 'recvmsg', '192.0.2.53'))": "db",
    "source_of_server_datagram('192.0.2.53')": "192.0.2.53",
}


@pytest.mark.long
def test_other_names_and_machines_are_reached_as_without_a_lab(tmp_path):
    (tmp_path / "resolv.conf").write_text("search corp.test\nnameserver 192.0.2.53\n")
    (tmp_path / "name_server.py").write_text(NAME_SERVER)
    check = {"type": "tcp", "port": named.IPV4, "interval": "200ms", "retries": 300}
    service = {
        "name": "db",
        "command": ["python", named.__file__],
        "env": {"PORT": "8080"},
        "healthCheck": check,
    }
    write_lab(tmp_path, services=[service])
    env = {
        **os.environ,
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "FORGE_RUNTIME": "embedded",
        "XDG_STATE_HOME": str(tmp_path / "xdg"),
    }
    # A private copy of the mounts would keep the disks of other tests' engines busy.
    namespaces = ["unshare", "--net", "--pid", "--mount-proc", "--propagation=slave", "--kill-child"]
    argv = [*namespaces, "sh", "-ec", MACHINE, "sh", named.__file__, f"[{', '.join(CHECKS)}]"]
    output = subprocess.check_output(argv, cwd=tmp_path, env=env, timeout=300)
    assert dict(zip(CHECKS, json.loads(output), strict=True)) == CHECKS
