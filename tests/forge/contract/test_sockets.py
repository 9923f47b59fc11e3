"""Under each fault and each overlapping pair, two services observe the same on Docker and on embedded.

`Model` states what they observe. Its runs on Docker show that it is right.
"""

import itertools
import json
import secrets
import shutil
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from forge.errors import ToolMissing
from tests.forge.kit.runtime_labs import running_lab, write_lab
from tests.kit.images import python_image

pytestmark = pytest.mark.slow

RUNTIMES = [
    pytest.param("embedded", marks=pytest.mark.slow),
    pytest.param("docker", marks=pytest.mark.docker),
]
OTHER = {"a": "b", "b": "a"}
HALTS = ("kill a", "stop a", "pause a")
NETWORK = ("partition a both", "partition a out", "partition a in", "delay a", "loss a")
SETTINGS = {"delay": {"by": "20ms"}, "loss": {"percent": 2}}
CORE = [("pause a", "kill b"), ("partition a both", "kill a"), ("partition a out",), ("stop a",)]
NO_ANSWER = ("silent", "unreachable")
SCENARIOS = [
    *((fault,) for fault in HALTS + NETWORK),
    *itertools.product(HALTS, NETWORK),
    *itertools.product(NETWORK, HALTS),
    *itertools.combinations(NETWORK, 2),
    *itertools.product(HALTS, ("kill b", "stop b", "pause b")),
]


@dataclass
class Model:
    """cut: the services whose packets are dropped. vanished: those that exited meanwhile, unheard."""

    paused: set = field(default_factory=set)
    dead: set = field(default_factory=set)
    cut: set = field(default_factory=set)
    vanished: set = field(default_factory=set)

    def inject(self, kind, target, direction=None):
        if kind == "pause":
            self.paused.add(target)
        elif kind in ("kill", "stop"):
            self.dead.add(target)
            self.vanished |= self.cut & {target}
        elif kind == "partition":
            self.cut |= {"both": set(OTHER), "out": {target}, "in": {OTHER[target]}}[direction]

    @property
    def running(self):
        return sorted(OTHER.keys() - self.paused - self.dead)

    def answers(self, address):
        """What a running service gets for a new connection and two kinds of datagram."""
        if self.cut or self.dead:
            return ["unreachable", "silent", "silent"]
        if self.paused:
            return ["silent", "silent", "silent"]
        return [[address, address], address, address]


@dataclass
class Stream:
    """A connection on which one side sends one word, during one fault."""

    name: str
    sender: str
    is_sent: bool = False
    is_delivered: bool = False
    is_unacknowledged: bool = False

    def is_half_open(self, model):
        """Whether the sender exited unheard. Its FIN also waits behind a word without acknowledgement."""
        return self.sender in model.vanished or (self.sender in model.dead and self.is_unacknowledged)

    def received_during(self, model):
        is_closed = self.sender in model.dead and not self.is_half_open(model)
        return ["during"] * self.is_delivered + ["closed"] * is_closed

    def received_after(self, model):
        if self.sender in model.dead:
            return ["during"] * self.is_delivered + ["closed"]
        return ["during"] * self.is_sent + ["after"]


class Witnesses:
    def __init__(self, lab):
        self.lab = lab
        self.ports = {name: lab.address(name) for name in OTHER}
        self.addresses = {name: self.ask(name, "address") for name in OTHER}

    def ask(self, name, *command):
        with socket.create_connection(self.ports[name], 60) as control, control.makefile() as answers:
            control.sendall(json.dumps(command).encode() + b"\n")
            return json.loads(answers.readline())

    def expect(self, expected, name, *command):
        samples = []

        def matches():
            seen = self.ask(name, *command)
            samples.append(seen)
            assert seen == expected, f"{name} {command}: {seen} instead of {expected}"
            return True

        self.lab.wait_until(matches, within="60s")
        if expected in NO_ANSWER:  # a busy machine may lose an answer, but cannot invent one
            assert all(seen in NO_ANSWER for seen in samples), f"{name} {command}: {samples}"

    def expect_answers(self, model):
        checks = []
        for name in model.running:
            peer = self.addresses[OTHER[name]]
            commands = [("call", peer), ("datagram", peer, False), ("datagram", peer, True)]
            for expected, command in zip(model.answers(self.addresses[name]), commands, strict=True):
                checks.append((expected, name, *command))
        with ThreadPoolExecutor(6) as pool:
            list(pool.map(lambda check: self.expect(*check), checks))

    def connect(self, client, keepalive=False):
        name = f"from-{client}-{secrets.token_hex(4)}"
        self.ask(client, "open", name, self.addresses[OTHER[client]], keepalive)
        for side in OTHER:
            self.expect([], side, "received", name)
        return name

    def streams(self):
        return [Stream(self.connect(client), sender) for client, sender in itertools.product(OTHER, OTHER)]


@pytest.fixture(scope="module", params=RUNTIMES)
def witnesses(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("witnesses")
    shutil.copy(Path(__file__).with_name("witness.py"), folder)
    service = {
        "image": "witness:1",
        "network": "environment",
        "args": ["python3", "-IS", "/witness.py"],
        "volumes": [{"source": "witness.py", "target": "/witness.py", "readOnly": True}],
        "ports": ["127.0.0.1::7000"],
        "healthCheck": {"type": "tcp", "port": 7000, "interval": "200ms", "retries": 300},
    }
    services = [{"name": name, **service} for name in OTHER]
    write_lab(folder, images=[{"name": "witness:1", "process": []}], services=services)
    with running_lab(request, request.param, folder, lambda docker: python_image(docker, "witness:1")) as lab:
        yield Witnesses(lab)


def inject(lab, kind, target, direction=None):
    if kind in SETTINGS and lab.fault.why_no_netem():
        pytest.skip(lab.fault.why_no_netem())
    settings = {"direction": direction} if direction else SETTINGS.get(kind, {})
    # The witnesses take their orders through the published ports, so the fault names the peer that it means.
    peers = {"peers": OTHER[target]} if settings else {}
    return getattr(lab.fault, kind)(target, **settings, **peers)


@pytest.mark.parametrize(
    "faults",
    [
        pytest.param(one, id=", ".join(one), marks=() if one in CORE else pytest.mark.long)
        for one in SCENARIOS
    ],
)
def test_who_answers_and_which_bytes_arrive(witnesses, faults):
    model = Model()
    witnesses.expect_answers(model)
    by_fault = {fault: witnesses.streams() for fault in faults}
    streams = list(itertools.chain(*by_fault.values()))
    is_lossy_exit = faults[0] == "loss a"  # the loss may take the FIN of a service that exits
    with ExitStack() as held:
        for fault in faults:
            held.enter_context(inject(witnesses.lab, *fault.split()))
            model.inject(*fault.split())
            for stream in by_fault[fault]:
                if stream.sender in model.running:
                    witnesses.ask(stream.sender, "send", stream.name, "during")
                    stream.is_sent = True
                    stream.is_delivered = stream.sender not in model.cut
                    stream.is_unacknowledged = bool(model.cut)
            witnesses.expect_answers(model)
            for stream in streams:
                receiver = OTHER[stream.sender]
                if receiver in model.running and not (is_lossy_exit and model.dead):
                    witnesses.expect(stream.received_during(model), receiver, "received", stream.name)

    witnesses.expect_answers(Model())
    for stream, survivor in itertools.product(streams, OTHER.keys() - model.dead):
        if stream.is_half_open(model):  # until the survivor sends
            assert witnesses.ask(survivor, "received", stream.name) == stream.received_during(model)
        witnesses.ask(survivor, "send", stream.name, "after")
    for stream in streams:
        if OTHER[stream.sender] not in model.dead:
            witnesses.expect(stream.received_after(model), OTHER[stream.sender], "received", stream.name)


@pytest.mark.long
def test_a_delay_holds_packets_back_and_a_loss_drops_some(witnesses):
    lab = witnesses.lab
    if lab.fault.why_no_netem():
        pytest.skip(lab.fault.why_no_netem())
    stream = witnesses.connect("a")
    with lab.fault.delay("a", by="2s", peers="b"):
        sent_at = time.monotonic()
        witnesses.ask("a", "send", stream, "late")
        witnesses.expect(["late"], "b", "received", stream)
        assert time.monotonic() - sent_at >= 2
    command = ("datagram", witnesses.addresses["b"], False)
    with lab.fault.loss("a", percent=30, peers="b"), ThreadPoolExecutor(8) as pool:
        answers = list(pool.map(lambda _: witnesses.ask("a", *command), range(400)))
    # Each direction loses 30%, so 51% of the round trips fail: 204, give or take five standard deviations.
    assert 154 <= answers.count("silent") <= 254
    assert set(answers) == {"silent", witnesses.addresses["a"]}


@pytest.mark.long
def test_a_suspended_lab_keeps_its_connections(witnesses):
    stream = witnesses.connect("a")
    subprocess.run(witnesses.lab.command("suspend"), check=True)
    with socket.create_connection(witnesses.ports["a"], 2) as control:
        control.sendall(b'["address"]\n')
        with pytest.raises(TimeoutError):
            control.recv(1)
    subprocess.run(witnesses.lab.command("resume"), check=True)
    witnesses.ask("a", "send", stream, "after")
    witnesses.expect(["after"], "b", "received", stream)


def test_a_keepalive_notices_a_partition(witnesses):
    stream = witnesses.connect("a", keepalive=True)
    with witnesses.lab.fault.partition("b", peers="a"):
        witnesses.expect(["closed"], "a", "received", stream)
        assert witnesses.ask("b", "received", stream) == []


def test_a_service_reaches_itself_from_its_address_and_a_closed_port_refuses(witnesses):
    own = witnesses.addresses["a"]
    witnesses.expect([own, own], "a", "call", own)
    witnesses.expect("refused", "a", "call", witnesses.addresses["b"], 7999)


def test_localhost_is_no_way_around_a_partition(witnesses):
    lab = witnesses.lab
    answer = witnesses.ask("a", "call", "127.0.0.1", witnesses.ask("b", "listen"))
    if lab.runtime == "docker":
        assert answer == "refused"
        return
    with pytest.raises(ToolMissing, match=r"FG0795.*service a reaches b at localhost"):
        lab.fault.partition("a")
    lab.fault.kill("b").restore()
    with pytest.raises(AssertionError, match=r"did not last.*at localhost"), lab.fault.partition("a"):
        witnesses.ask("a", "call", *witnesses.ports["b"])  # its published port
    lab.fault.kill("a").restore()
