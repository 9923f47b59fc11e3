"""Links and network faults on the embedded two-clusters lab, where door calls west and west calls east."""

import socket
import time

import psutil
import pytest

from tests.forge.kit.two_clusters import replaced, said
from tests.forge.labs.clusters.test_two_clusters import WHOLE, new_lab, planned
from tests.kit.eventually import eventually

pytestmark = [pytest.mark.slow, pytest.mark.long]

LINKS = """    links:
      - {between: [east, west], delay: 100ms}
      - {from: [west], to: [door], delay: 150ms}
"""
DECLARED_S = 2 * (0.2 + 0.15)
"""Each hop costs a round trip for its handshake, and one for the request."""


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    with new_lab(tmp_path_factory.mktemp("links")) as (forge, port):
        replaced(forge.folder / "forge.yaml", "  network:\n", f"  network:\n{LINKS}")
        replaced(forge.folder / "app/echo.py", "timeout=4", "timeout=300")
        replaced(forge.folder / "forge.yaml", "path: /,", "path: /alive,")
        forge("up")
        yield forge, port


def took(port):
    begun = time.monotonic()
    assert said(port) == WHOLE
    return time.monotonic() - begun


def test_links_hold_after_restarts_and_drift_is_repaired(lab):
    forge, port = lab
    assert (took(port) >= DECLARED_S, planned(forge)) == (True, [])
    forge("stop")
    forge("start")
    assert took(port) >= DECLARED_S
    (forge.folder / ".forge/clusters/east/data/links.json").unlink()
    assert "link/east:west: the relays of cluster east do not apply it" in forge("status", check=6).stdout
    forge("up")
    assert planned(forge) == []


def test_a_fault_ends_by_itself_and_leaves_the_link(lab):
    forge, port = lab
    forge("fault", "delay", "east", "--by=500ms", "--direction=in", "--for=1h")
    assert took(port) >= DECLARED_S + 1
    forge("fault", "delay", "east", "--by=500ms", "--direction=in", "--for=1s")
    forge("fault", "pause", "door", "--for=1s")
    assert eventually(lambda: not forge.data("fault", "list")["faults"])
    assert eventually(lambda: DECLARED_S <= took(port) < DECLARED_S + 1)


def test_a_fault_whose_timer_was_killed_is_still_listed_and_up_ends_it(lab):
    forge, _ = lab
    assert "loss:east, ends in" in forge("fault", "loss", "east", "--percent=1%", "--for=1h").stdout
    state = str(forge.folder / ".forge")
    (timer,) = (
        p for p in psutil.process_iter(["cmdline"]) if (p.info["cmdline"] or [])[-2:] == [state, "loss:east"]
    )
    timer.kill()
    assert " ago, 1% loss, ends in" in forge("fault", "list").stdout
    forge("up")
    assert forge.data("fault", "list")["faults"] == []


def test_only_the_named_sides_are_separated(lab):
    forge, port = lab
    forge("fault", "partition", "door", "--peer=east")
    assert said(port) == WHOLE
    forge("fault", "partition", "east", "--peer=west", "--direction=out")
    with socket.create_connection(("127.0.0.1", port), 2) as client:
        client.sendall(b"GET / HTTP/1.0\r\n\r\n")
        with pytest.raises(TimeoutError):
            client.recv(1)
        forge("fault", "restore", "--all")
        client.settimeout(60)
        with client.makefile() as response:
            assert response.read().strip().endswith(WHOLE)


def test_removing_the_links_from_the_file_removes_them(lab):
    forge, port = lab
    replaced(forge.folder / "forge.yaml", LINKS, "")
    assert planned(forge) == ["remove link/east:west", "remove link/west:door"]
    forge("up")
    assert eventually(lambda: took(port) < 0.3)
