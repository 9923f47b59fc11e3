"""Async probes respect their timeout and leave nothing running."""

import asyncio
import contextlib
import datetime as dt
import itertools
import os
import socket
import ssl
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID

from forge.embedded.process.lifecycle import execute, probes
from forge.embedded.process.lifecycle.supervised import ResolvedCommand
from forge.errors import OperationFailed
from forge.probes import network
from forge.probes.result import ProbeResult
from tests.forge.kit.processes import is_gone, python
from tests.kit.eventually import soon


@contextlib.asynccontextmanager
async def server(
    answer: bytes | None, tls: ssl.SSLContext | None = None
) -> AsyncIterator[tuple[int, list[bytes]]]:
    """Reply with *answer* and close, or stay silent if it is None. Provide the port and the requests."""
    asked: list[bytes] = []

    talking: set[asyncio.StreamWriter] = set()

    async def talk(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        talking.add(writer)
        with contextlib.suppress(ConnectionError, asyncio.IncompleteReadError):
            asked.append(await reader.readuntil(b"\r\n\r\n"))
            if answer is None:
                await reader.read()
            else:
                writer.write(answer)
                await writer.drain()
        writer.close()
        with contextlib.suppress(ConnectionError):
            await writer.wait_closed()
        talking.discard(writer)

    running = await asyncio.start_server(talk, "127.0.0.1", 0, ssl=tls)
    yield running.sockets[0].getsockname()[1], asked
    running.close()
    await running.wait_closed()
    await soon(lambda: not talking)


def command(*argv: str) -> ResolvedCommand:
    return ResolvedCommand(argv, {"PATH": os.environ["PATH"]}, "/")


async def test_http_sends_the_headers_it_is_given() -> None:
    async with server(b"HTTP/1.1 200 OK\r\n\r\n") as (port, asked):
        await network.http("127.0.0.1", port, "/ready", 20, headers={"X-A": "b", "Host": "lab"})
    assert asked[0].startswith(b"GET /ready HTTP/1.1\r\nHost: lab\r\n")
    assert b"\r\nX-A: b\r\n" in asked[0]


async def test_https_skips_certificate_verification(tmp_path: Path) -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "nobody")])
    day = dt.datetime(2020, 1, 1, tzinfo=dt.UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, day, day)
    (tmp_path / "crt").write_bytes(builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM))
    secret = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (tmp_path / "key").write_bytes(secret)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "crt", tmp_path / "key")
    async with server(b"HTTP/1.1 200 OK\r\n\r\n", context) as (port, _):
        assert await network.http("127.0.0.1", port, "/", 20, tls=True) == ProbeResult(
            ok=True, detail="HTTP 200"
        )
        assert not (await network.http("127.0.0.1", port, "/", 20)).ok


@pytest.mark.parametrize(
    ("argv", "ok", "detail"),
    [
        pytest.param(("true",), True, "exit code 0", id="a success passes"),
        pytest.param(
            ("sh", "-c", "echo no file; echo x; exit 3"), False, "exit code 3: no file", id="a failure"
        ),
        pytest.param(("sh", "-c", "echo bad >&2; exit 1"), False, "exit code 1: bad", id="its error output"),
        pytest.param(("sh", "-c", "kill -9 $$"), False, "exit code 137", id="a signal"),
        pytest.param(
            ("nothing-there",), False, "program 'nothing-there' was not found on its PATH", id="no program"
        ),
    ],
)
async def test_a_command_is_judged_by_its_exit_code(argv: tuple[str, ...], ok: bool, detail: str) -> None:
    assert await probes.command(execute.run("web", command(*argv), 20), 20) == ProbeResult(ok, detail)


@pytest.mark.slow
async def test_a_hung_command_is_killed_with_its_descendants(tmp_path: Path) -> None:
    script = f"sleep 600 & echo $! > {tmp_path}/pid; sleep 600"
    running = asyncio.ensure_future(probes.command(execute.run("web", command("sh", "-c", script), 2), 2))
    await soon(lambda: (tmp_path / "pid").exists() and (tmp_path / "pid").read_text())
    assert (await running).detail == "timed out after 2 s"
    pid = int((tmp_path / "pid").read_text())
    await soon(lambda: is_gone(pid))


async def test_output_is_truncated_at_the_limit() -> None:
    script = "import os; os.write(2, b'e'); [os.write(1, b'x' * 9999) for _ in range(100)]"
    ended = await execute.run("web", command(*python(script)), 20)
    assert (ended.code, ended.stdout, ended.stderr) == (0, b"x" * execute.MAX_OUTPUT, b"e")


async def test_a_cancelled_command_leaves_nothing(tmp_path: Path) -> None:
    script = f"echo $$ > {tmp_path}/pid; exec sleep 600"
    running = asyncio.ensure_future(execute.run("web", command("sh", "-c", script), 600))
    await soon(lambda: (tmp_path / "pid").exists() and (tmp_path / "pid").read_text())
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running
    assert is_gone(int((tmp_path / "pid").read_text()))


async def test_an_unstartable_command_is_rejected() -> None:
    with pytest.raises(OperationFailed, match="FG0503"):
        await execute.run("web", command("nothing-there"), 20)


@pytest.mark.parametrize(
    "check", [partial(network.http, path="/"), partial(network.tcp, proxied=True)], ids=["http", "tcp"]
)
async def test_a_probe_that_is_cancelled_at_any_moment_ends(check):
    """Otherwise its loop would go on probing, and the cluster could not stop."""
    for turns in itertools.count(1):
        with socket.create_server(("127.0.0.1", 0)) as server, contextlib.ExitStack() as peers:
            server.setblocking(False)
            probe = asyncio.ensure_future(check(*server.getsockname(), timeout_s=60))
            for _ in range(turns):
                await asyncio.sleep(0)
                with contextlib.suppress(BlockingIOError):
                    peer = peers.enter_context(server.accept()[0])
                    peer.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
                    peer.shutdown(socket.SHUT_WR)
            was_running = probe.cancel()
            await asyncio.wait([probe])
        if not was_running:
            break
        assert probe.cancelled(), f"after {turns} turns"
    assert probe.result().ok
