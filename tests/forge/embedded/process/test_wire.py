"""The supervisor socket: long paths, error encoding and peer credentials."""

import json
import os
import socket
from pathlib import Path

import pytest

from forge.embedded.process import wire
from forge.errors import ForgeError, NotOurs, OperationFailed


@pytest.fixture
def files(tmp_path: Path) -> wire.SupervisorPaths:
    folder = tmp_path / ("deep" * 30)
    folder.mkdir()
    return wire.SupervisorPaths(folder)


@pytest.mark.parametrize(
    "error",
    [
        pytest.param(
            OperationFailed("FG0503", "what", why="why", hint="hint", changed=False, detail=("a", "b")),
            id="all of its parts",
        ),
        pytest.param(NotOurs("FG0508", "what"), id="its class"),
    ],
)
def test_an_error_round_trips(error: ForgeError) -> None:
    crossed = wire.decode_error(json.loads(json.dumps(wire.encode_error(error))))
    assert type(crossed) is type(error)
    assert vars(crossed) == vars(error)
    assert str(crossed) == str(error)


def test_connecting_works_beyond_the_socket_path_limit(files: wire.SupervisorPaths) -> None:
    assert len(str(files.socket)) > 107
    with wire.listen(files) as server:
        peer = wire.connect(files, 5)
        assert peer is not None
        with peer, server.accept()[0] as other:
            assert wire.peer_of(other) == wire.peer_of(peer) == (os.getpid(), os.geteuid())
        assert wire.listener_pid(files) == os.getpid()
        assert files.socket.stat().st_mode & 0o077 == 0


@pytest.mark.parametrize("left", ["nothing", "a dead socket", "no folder"])
def test_connecting_without_a_listener_returns_none(files: wire.SupervisorPaths, left: str) -> None:
    if left == "a dead socket":
        wire.listen(files).close()
    if left == "no folder":
        files.folder.rmdir()
    assert wire.connect(files, 5) is None
    assert wire.listener_pid(files) is None


def test_a_dead_socket_is_replaced(files: wire.SupervisorPaths) -> None:
    wire.listen(files).close()
    with wire.listen(files):
        peer = wire.connect(files, 5)
        assert isinstance(peer, socket.socket)
        peer.close()


def test_no_descriptor_is_left_open(files: wire.SupervisorPaths) -> None:
    before = len(list(Path("/proc/self/fd").iterdir()))
    with wire.listen(files):
        assert wire.listener_pid(files) == os.getpid()
    assert wire.connect(files, 5) is None
    assert len(list(Path("/proc/self/fd").iterdir())) == before
