"""The server answers only its own page, and says why it shows no lab."""

import asyncio
import signal
import socket
import stat
from pathlib import Path
from urllib.parse import urlsplit

import aiohttp
import pytest

from forge.api import open_lab
from forge.cli.main import run
from forge.ui.server import serving
from tests.forge.kit.praxis_forge import Forge, processes_with
from tests.kit.eventually import eventually
from tests.kit.ports import sockets_of

pytestmark = pytest.mark.slow

LAB = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: shop}
spec:
  runtime: {provider: embedded}
  clusters: [{name: east}]
  services: [{name: web, image: "app:1", env: {PASSWORD: correct-horse}}]
"""
ROUTES = ["GET /api/lab", "GET /api/details", "GET /api/log", "GET /api/offers", "POST /api/fault"]


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "forge.yaml").write_text(LAB)
    return tmp_path


class Client:
    def __init__(self, session, url):
        self.session = session
        self.origin, self.token = url.split("/#token=")
        self.port = urlsplit(url).port

    async def __call__(self, route, data=None, **changes):
        """Send what the page would, with these headers changed or, for None, left out."""
        method, path = route.split()
        headers = {"Authorization": f"Bearer {self.token}", "Origin": self.origin, **changes}
        sent = {name: value.format(**vars(self)) for name, value in headers.items() if value is not None}
        response = await self.session.request(method, self.origin + path, headers=sent, data=data)
        await response.read()
        return response


@pytest.fixture
async def ask(folder):
    with open_lab(folder) as lab:
        async with serving(lab) as url, aiohttp.ClientSession() as session:
            yield Client(session, url)


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Authorization": None}, 401),
        ({"Authorization": "Bearer "}, 401),
        ({"Authorization": "Bearer {token}x"}, 401),
        ({"Authorization": "Bearer é"}, 401),
        ({"Authorization": None, "Cookie": "token={token}"}, 401),
        ({"Host": "other.test:{port}"}, 403),
        ({"Host": "other.test:{port}", "Origin": "http://other.test:{port}"}, 403),
        ({"Host": "127.0.0.1.other.test:{port}", "Origin": None}, 403),
        ({"Host": "127.0.0.1", "Origin": None}, 403),
        ({"Origin": "http://other.test"}, 403),
        ({"Origin": "http://127.0.0.1:1"}, 403),
        ({"Origin": "https://127.0.0.1:{port}"}, 403),
        ({"Origin": "null"}, 403),
    ],
    ids=str,
)
async def test_every_route_refuses_a_stranger(ask, headers, status):
    for route in ROUTES:
        response = await ask(route, **headers)
        assert response.status == status
        assert "shop" not in await response.text()


async def test_the_page_is_answered_by_either_name(ask):
    assert (await ask("GET /api/lab", Origin=None)).status == 200
    assert (
        await ask("GET /api/lab", Host="localhost:{port}", Origin="http://localhost:{port}")
    ).status == 200
    assert (await ask("POST /api/fault", Origin=None)).status == 403
    assert (await ask("OPTIONS /api/fault", Origin="http://other.test")).status == 403
    assert (await ask(f"GET /api/lab?token={ask.token}", Authorization=None)).status == 401


async def test_only_the_pages_files_need_no_token(ask):
    for route, status in {"GET /": 200, "GET /main.js": 200, "GET /server.py": 401, "POST /": 405}.items():
        response = await ask(route, Authorization=None)
        assert response.status == status
        assert "default-src 'none'" in response.headers["Content-Security-Policy"]
        assert "unsafe" not in response.headers["Content-Security-Policy"]
        assert "Access-Control-Allow-Origin" not in response.headers
        assert ask.token not in await response.text()
    assert (await ask("GET /..%2Fserver.py")).status == 404
    assert (await ask("GET /", Host="other.test:{port}", Origin=None)).status == 403


@pytest.mark.parametrize(
    ("body", "status"),
    [
        (b"", 400),
        (b"\xff", 400),
        (b'{"id": 1, "command": ""}', 400),
        (b'{"x": ' + b"[" * 9000, 400),
        (b" " * 20_000, 413),
        (b'{"id": "service/web", "command": "praxis-forge down"}', 409),
    ],
    ids=["empty", "binary", "mistyped", "deep", "large", "not-offered"],
)
async def test_a_bad_fault_request_is_refused(ask, folder, body, status):
    assert (await ask("POST /api/fault", body)).status == status
    assert not (folder / ".forge").exists()


async def test_a_malformed_request_does_not_log_its_token(ask, caplog):
    reader, writer = await asyncio.open_connection("127.0.0.1", ask.port)
    writer.write(f"GET / HTTP/1.1\r\nAuthorization: Bearer {ask.token}\0\r\n\r\n".encode())
    assert b" 400 " in await reader.read()
    writer.close()
    await writer.wait_closed()
    assert ask.token not in caplog.text


async def test_a_lab_that_is_down_invalid_or_damaged_says_so(ask, folder):
    async def look():
        response = await ask("GET /api/lab")
        assert "correct-horse" not in await response.text()
        lab = await response.json()
        return [notice["title"] for notice in lab["notices"]], {i["id"]: i["health"] for i in lab["items"]}

    assert await look() == (["The lab is down"], {"cluster/east": "absent", "service/web": "absent"})
    assert await (await ask("GET /api/offers?id=service/web")).json() == []
    assert not (folder / ".forge").exists()
    (folder / "forge.yaml").write_text(LAB.replace("image:", "imaeg:"))
    assert await look() == (["The lab is down", "forge.yaml cannot be loaded"], {})
    (folder / "forge.yaml").write_text(LAB)
    (folder / ".forge").mkdir()
    (folder / ".forge/state.json").write_text("{")
    assert (await look())[0] == ["The lab's state cannot be read"]


def test_a_port_in_use_is_an_error(folder, capsys):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        assert run(["ui", "-c", str(folder), "--port", str(taken.getsockname()[1])]) == 1
    assert "FG0950" in capsys.readouterr().err


def test_the_command_listens_on_loopback_and_gives_the_browser_a_private_file(folder):
    browser, noted = folder / "browser", folder / "arguments"
    browser.write_text(f'#!/bin/sh\necho "$@" > {noted}.tmp && mv {noted}.tmp {noted}\n')
    browser.chmod(0o700)
    with Forge(folder, {"BROWSER": str(browser)}).running("ui", "--open") as process:
        url = process.stdout.readline().strip()
        token = url.partition("#token=")[2]
        assert len(token) >= 43
        # Until the browser has started, its fork shares the socket, and psutil names only one owner.
        eventually(noted.exists, bool)
        listening = sockets_of(process.pid)
        assert [tuple(one.laddr) for one in listening] == [("127.0.0.1", urlsplit(url).port)]
        page = Path(noted.read_text().strip().removeprefix("file://"))
        assert url in page.read_text()
        assert stat.S_IMODE(page.stat().st_mode) == 0o600
        assert processes_with(token) == {}
        process.send_signal(signal.SIGINT)
        assert process.wait(60) == 0
        assert token not in process.stderr.read()
    assert not page.exists()
