"""On the embedded runtime, `localhost` works as among plain processes, and faults apply to it."""

import subprocess
import sys

import pytest

from tests.forge.kit.runtime_labs import running_lab, write_lab
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow

PRELUDE = """
import errno, signal, struct, sys, threading
from socket import *
PORT = int(sys.argv[1])
def family(host): return AF_INET6 if ":" in host else AF_INET
def outcome(call):
    try: call()
    except OSError as error: return type(error).__name__
    return "ok"
def asking():
    server, client = socket(type=SOCK_DGRAM), socket(type=SOCK_DGRAM)
    server.bind(("0.0.0.0", PORT))
    client.sendto(b"?", ("127.0.0.1", PORT))
    return server, client
"""
SERVER = """
def echo(own):
    while True: own.sendto(*own.recvfrom(9))
held = []
for host in ("::1", "127.0.0.1"):
    own = socket(family(host), SOCK_DGRAM)
    own.bind((host, PORT))
    threading.Thread(target=echo, args=[own]).start()
    held.append(create_server((host, PORT), family=family(host)))
"""
TOO_EARLY = """
outcome(lambda: create_connection(("127.0.0.1", PORT)))
open("tried", "w").close()
signal.pause()
"""
EVERY_WAY = """
def reach(host, kind, connects):
    own = socket(family(host), kind)
    own.settimeout(float(sys.argv[2]))
    if connects: own.connect((host, PORT))
    if kind == SOCK_DGRAM:
        own.send(b"?") if connects else own.sendto(b"?", (host, PORT))
        own.recv(9)
for host in ("127.0.0.1", "::1"):
    for way in ((SOCK_STREAM, True), (SOCK_DGRAM, True), (SOCK_DGRAM, False)):
        print(outcome(lambda: reach(host, *way)))
"""
SCRIPTS = {
    "a free port, and then the same for IPv6": """
first = create_server(("0.0.0.0", 0))
port = first.getsockname()[1]
second = create_server(("::", port), family=AF_INET6)
print([outcome(lambda: create_connection((host, port))) for host in ("127.0.0.1", "::1")])
""",
    "every address and localhost at once, and in turn": """
for first, second in (("0.0.0.0", "127.0.0.1"), ("127.0.0.1", "0.0.0.0")) * 2:
    with create_server((first, PORT)):
        print(outcome(lambda: create_server((second, PORT))))
""",
    "the source of a late reply": """
server, client = asking()
threading.Timer(0.1, server.sendto, server.recvfrom(9)).start()
print(client.recvfrom(9))
""",
    "a timeout and a signal while no reply comes": """
server, client = asking()
client.setsockopt(SOL_SOCKET, SO_RCVTIMEO, struct.pack("ll", 0, 50000))
print(outcome(lambda: client.recvfrom(9)))
client.setsockopt(SOL_SOCKET, SO_RCVTIMEO, struct.pack("ll", 900, 0))
signal.signal(signal.SIGALRM, lambda *_: sys.exit(0))
signal.setitimer(signal.ITIMER_REAL, 0.1)
client.recvfrom(9)
""",
}


def python(script, *arguments):
    return [sys.executable, "-ISc", PRELUDE + script, *map(str, arguments)]


@pytest.fixture(scope="module")
def port():
    return free_port()


@pytest.fixture(scope="module")
def lab(request, tmp_path_factory, port):
    folder = tmp_path_factory.mktemp("localhost")
    has_tried = {"type": "exec", "command": ["test", "-e", "tried"], "retries": 100}
    listens = {"type": "tcp", "port": port, "retries": 100}
    client = {"name": "client", "command": python(TOO_EARLY, port), "healthCheck": has_tried}
    server = {
        "name": "server",
        "command": python(SERVER, port),
        "healthCheck": listens,
        "dependsOn": "client",
    }
    write_lab(folder, services=[client, server])
    with running_lab(request, "embedded", folder, None) as lab:
        yield lab


@pytest.mark.parametrize("case", SCRIPTS)
def test_a_program_sees_what_it_sees_without_forge(lab, case):
    command = python(SCRIPTS[case], free_port())
    expected = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    assert lab.exec("client", *command).stdout == expected


def test_a_partition_cuts_both_ip_families_although_a_client_came_too_early(lab, port):
    assert lab.exec("client", *python(EVERY_WAY, port, 30)).stdout.split() == ["ok"] * 6
    with lab.fault.partition("client"):
        assert lab.exec("client", *python(EVERY_WAY, port, 0.2)).stdout.split() == ["TimeoutError"] * 6
    assert lab.exec("client", *python(EVERY_WAY, port, 30)).stdout.split() == ["ok"] * 6
