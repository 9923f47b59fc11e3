"""Names, listeners and `localhost` are the same on Docker and on embedded."""

import json
import shutil
from pathlib import Path

import pytest

from tests.forge.contract import named
from tests.forge.kit.runtime_labs import running_lab, write_lab
from tests.kit.images import python_image
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow

RUNTIMES = [
    pytest.param("embedded", marks=pytest.mark.slow),
    pytest.param("docker", marks=pytest.mark.docker),
]
PROGRAM = ["python3", "-IS", "/named.py"]


@pytest.fixture(scope="module", params=RUNTIMES)
def lab(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("names")
    shutil.copy(Path(named.__file__), folder)
    port = free_port()
    reaches_itself = [*PROGRAM, "tcp('localhost') == socket.gethostname() or sys.exit(1)"]
    service = {
        "image": "witness:1",
        "network": "environment",
        "args": PROGRAM,
        "env": {"PORT": str(port), "PRIVATE_PORT": str(free_port())},
        "volumes": [{"source": "named.py", "target": "/named.py", "readOnly": True}],
        "healthCheck": {
            "type": "exec",
            "command": reaches_itself,
            "interval": "200ms",
            "timeout": "30s",
            "retries": 300,
        },
    }
    services = [
        {"name": "a", **service, "aliases": ["pool"]},
        {
            "name": "b",
            **service,
            "aliases": ["pool", "b.shop.test"],
            "hostname": "bee",
            "ports": [f"127.0.0.1:{port}:{port}"],
        },
    ]
    write_lab(folder, images=[{"name": "witness:1", "process": []}], services=services)
    with running_lab(request, request.param, folder, lambda docker: python_image(docker, "witness:1")) as lab:
        yield lab


def ask(lab, service, expression):
    done = lab.exec(service, *PROGRAM, expression, check=False)
    assert done.stdout, done.stderr
    return json.loads(done.stdout)


@pytest.mark.parametrize(
    ("service", "expression", "expected"),
    [
        ("a", "[tcp(name) for name in ('a', 'b', 'B', 'bee', 'b.shop.test')]", ["a", "bee", "bee", "bee", "bee"]),
        ("a", "everyone('pool')", ["a", "bee"]),
        ("b", "[socket.gethostname(), socket.getfqdn(), os.environ['HOSTNAME']]", ["bee"] * 3),
        ("a", "[tcp('b', DUAL_STACK), tcp('b', TWO_SOCKETS), udp('b')]", ["bee"] * 3),
        ("a", "[tcp('localhost', port) for port in (IPV4, DUAL_STACK, TWO_SOCKETS, PRIVATE)]", ["a"] * 4),
        ("b", "[tcp('localhost', port) for port in (IPV4, DUAL_STACK, TWO_SOCKETS, PRIVATE)]", ["bee"] * 4),
        ("b", "[tcp('0.0.0.0'), tcp('::1', DUAL_STACK), tcp('::1', TWO_SOCKETS)]", ["bee"] * 3),
        ("b", "[udp('localhost'), udp('localhost', True)]", ["bee"] * 2),
        ("a", "tcp('localhost', int(os.environ['PORT']))", "a"),
        ("a", "tcp('::1', IPV4)", "ConnectionRefusedError"),
        ("a", "tcp('b', PRIVATE)", "ConnectionRefusedError"),
        ("a", "socket.create_server(('', IPV4))", "OSError"),
        ("a", "socket.create_server(('127.0.0.1', PRIVATE))", "OSError"),
        ("b", "socket.create_server(('127.0.0.1', PRIVATE))", "OSError"),
        ("a", "[tcp(strict_lookup('b', connected, 'recvfrom')) for connected in (0, 1)]", ["bee"] * 2),
        ("a", "[tcp(strict_lookup('b', connected, 'recvmsg')) for connected in (0, 1)]", ["bee"] * 2),
    ],
)  # fmt: skip
def test_what_a_service_sees(lab, service, expression, expected):
    assert ask(lab, service, expression) == expected


def test_a_port_is_published_under_its_own_number(lab):
    assert named.tcp(*lab.address("b")) == "bee"


def test_a_partition_leaves_the_names_and_localhost(lab):
    with lab.fault.partition("a"):
        assert ask(lab, "a", "tcp('b', IPV4, 0.3)") == "TimeoutError"
        assert ask(lab, "a", "tcp('localhost')") == "a"
    assert ask(lab, "a", "tcp('b')") == "bee"


@pytest.mark.long
def test_a_killed_service_leaves_its_names_until_it_is_back(lab):
    with lab.fault.kill("b"):
        assert ask(lab, "a", "everyone('pool')") == ["a"]
        assert ask(lab, "a", "tcp('b.')") == "gaierror"
    assert ask(lab, "a", "everyone('pool')") == ["a", "bee"]
