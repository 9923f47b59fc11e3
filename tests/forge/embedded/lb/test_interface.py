"""Adding and removing addresses on a network interface."""

import subprocess
import sys

import pytest

from forge.embedded.lb.interface import NetworkInterface, parse_ack, request

# Runs in a network namespace of its own, whose loopback interface is its only one.
SCRIPT = """
import socket
from forge.embedded.lb.interface import NetworkInterface

def bound(address):
    with socket.socket() as one:
        try:
            one.bind((address, 0))
        except OSError as error:
            return error.strerror
    return "bound"

lo = NetworkInterface("lo")
seen = [lo.hold(["198.51.100.7", "198.51.100.8"]), bound("198.51.100.7")]
seen += [NetworkInterface("lo").hold(["198.51.100.7"]), lo.hold(["198.51.100.8"]), bound("198.51.100.7")]
seen += [bound("198.51.100.8"), sorted(lo.held)]
print(seen)
"""


def test_an_address_is_added_and_removed_with_its_service() -> None:
    argv = ["unshare", "--net", sys.executable, "-c", SCRIPT]
    done = subprocess.run(argv, capture_output=True, text=True, check=False, timeout=60)
    if "unshare" in done.stderr:
        pytest.skip(f"this machine gives no network namespace: {done.stderr.strip()}")
    absent = "Cannot assign requested address"
    assert done.stdout.strip() == str([{}, "bound", {}, {}, absent, "bound", ["198.51.100.8"]]), done.stderr


def test_kernel_errors_are_reported_per_address() -> None:
    assert NetworkInterface("none0").hold(["198.51.100.7"]) == {
        "198.51.100.7": "none0: no interface with this name"
    }


def test_messages_use_the_rtnetlink_format() -> None:
    message = request(20, 0x500, 3, "198.51.100.7")
    assert message.hex() == (
        "28000000140005050100000000000000022000000300000008000200c633640708000100c6336407"
    )
    assert parse_ack(bytes.fromhex("2400000002000000010000000000000000000000")) == ""
    assert parse_ack(bytes.fromhex("24000000020000000100000000000000ffffffff")) == "Operation not permitted"
