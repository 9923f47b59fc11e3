"""A pull-only image registry on loopback with one small image, and any that a test publishes.

Serves the read side of the OCI distribution API: `/v2/`, manifests by tag or digest, and blobs. A login
enables HTTP Basic auth. With `hold` set, it sends half of the layer and then trickles data.
"""

import base64
import gzip
import hashlib
import io
import json
import os
import socket
import tarfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.kit.images import tar

_MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
_INDEX = "application/vnd.docker.distribution.manifest.list.v2+json"
_CONFIG = "application/vnd.docker.container.image.v1+json"
_LAYER = "application/vnd.docker.image.rootfs.diff.tar.gzip"
_OCI = "application/vnd.oci.image"
_NOISE = 3 * 1024 * 1024
_DRIP = 48 * 1024


class Registry:
    """A running registry.

    reference: its image, whose tag `multi` has two platforms. refusal: if set, the status that a client
    without the login gets for an image, once it has a token.
    hold: while set, layer downloads never finish. sending: downloads in progress.
    """

    def __init__(self, login: str | None) -> None:
        layer, content = _layer()
        self.blobs = {_digest(content): content}
        self.manifests = {}
        entries = []
        for architecture in ("arm64", "amd64"):
            config = _config(layer, architecture)
            manifest = _manifest(config, content)
            self.blobs[_digest(config)] = config
            self.manifests |= {"v1": manifest, _digest(manifest): manifest}
            platform = {"os": "linux", "architecture": architecture}
            entries.append(_descriptor(_MANIFEST, manifest) | {"platform": platform})
        index = json.dumps({"schemaVersion": 2, "mediaType": _INDEX, "manifests": entries}).encode()
        self.manifests |= {"multi": index, _digest(index): index}
        self.refusal: int | None = None
        self.login = login
        self.port = 0
        self.hold = threading.Event()
        self.ended = threading.Event()
        self._sending = 0
        self._lock = threading.Lock()

    def publish(self, name: str, tree: bytes, settings: dict[str, object]) -> str:
        """Add an image as Docker Hub serves official ones: an OCI index with an attestation for each platform.

        Every platform has this machine's programs, so all of them run. The file /platform names each.
        """
        entries = []
        for architecture in ("arm64", "amd64"):
            layers = [tree, tar({"/platform": architecture.encode()})]
            stored = [
                self._add_blob(f"{_OCI}.layer.v1.tar+gzip", gzip.compress(one, 0, mtime=0)) for one in layers
            ]
            image = self._add_manifest(
                {"os": "linux", "architecture": architecture}, settings, layers, stored
            )
            statement = json.dumps({"subject": image["digest"]}).encode()
            stored = [self._add_blob("application/vnd.in-toto+json", statement)]
            attestation = self._add_manifest(
                {"os": "unknown", "architecture": "unknown"}, {}, [statement], stored
            )
            attestation["annotations"] = {
                "vnd.docker.reference.type": "attestation-manifest",
                "vnd.docker.reference.digest": image["digest"],
            }
            entries += [image, attestation]
        index = json.dumps(
            {"schemaVersion": 2, "mediaType": f"{_OCI}.index.v1+json", "manifests": entries}
        ).encode()
        self.manifests |= {name: index, _digest(index): index}
        return f"127.0.0.1:{self.port}/official:{name}"

    def _add_blob(self, kind: str, content: bytes) -> dict[str, object]:
        self.blobs[_digest(content)] = content
        return _descriptor(kind, content)

    def _add_manifest(self, platform: dict, settings: dict, layers: list[bytes], stored: list[dict]) -> dict:
        rootfs = {"type": "layers", "diff_ids": [_digest(layer) for layer in layers]}
        config = json.dumps({**platform, "config": settings, "rootfs": rootfs}).encode()
        kind = f"{_OCI}.manifest.v1+json"
        parts = {"config": self._add_blob(f"{_OCI}.config.v1+json", config), "layers": stored}
        manifest = json.dumps({"schemaVersion": 2, "mediaType": kind, **parts}).encode()
        self.manifests[_digest(manifest)] = manifest
        return _descriptor(kind, manifest) | {"platform": platform}

    @property
    def sending(self) -> int:
        return self._sending

    @contextmanager
    def on_its_way(self) -> Iterator[None]:
        """Count a layer download for the duration of the block, suppressing client disconnect errors."""
        with self._lock:
            self._sending += 1
        try:
            with suppress(ConnectionError):
                yield
        finally:
            with self._lock:
                self._sending -= 1

    @property
    def reference(self) -> str:
        return f"127.0.0.1:{self.port}/lab/app:v1"

    @property
    def digest(self) -> str:
        return _digest(self.manifests["v1"])

    @property
    def challenge(self) -> str:
        return f'Bearer realm="http://127.0.0.1:{self.port}/token"' if self.refusal else 'Basic realm="lab"'

    def lets_in(self, header: str | None) -> bool:
        if self.login is None:
            return True
        return header == "Basic " + base64.b64encode(self.login.encode()).decode()


@contextmanager
def registry(login: str | None = None) -> Iterator[Registry]:
    """Run a registry. login: `user:password`, or None for anonymous access."""
    it = Registry(login)
    server = ThreadingHTTPServer(("127.0.0.1", 0), _handler(it))
    server.daemon_threads = True
    it.port = server.server_address[1]
    thread = threading.Thread(target=server.serve_forever, args=(0.05,))
    thread.start()
    try:
        yield it
    finally:
        it.ended.set()
        server.shutdown()
        thread.join()
        server.server_close()


def _login_answer(it: Registry, path: str, authorization: str | None) -> tuple[int, bytes] | None:
    """Return a token or a refusal; None if the request may go on."""
    if path.startswith("/token"):
        return 200, json.dumps({"token": "member" if it.lets_in(authorization) else "guest"}).encode()
    if it.refusal and authorization == "Bearer guest":
        return it.refusal, b'{"errors":[{"code":"DENIED","message":"not for you"}]}'
    if authorization != "Bearer member" and not it.lets_in(authorization):
        return 401, b'{"errors":[{"code":"UNAUTHORIZED","message":"authentication required"}]}'
    return None


def _handler(it: Registry) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        default_request_version = "HTTP/1.0"  # containerd tries TLS first, and needs a status line to give up

        def do_HEAD(self) -> None:
            self.do_GET()

        def do_POST(self) -> None:
            self._answer(404, b"{}")  # containerd then asks for its token with GET

        def do_GET(self) -> None:
            if early := _login_answer(it, self.path, self.headers.get("Authorization")):
                self._answer(*early)
                return
            name = self.path.rpartition("/")[2]
            if "/manifests/" in self.path and name in it.manifests:
                self._answer(200, it.manifests[name], json.loads(it.manifests[name])["mediaType"])
            elif "/blobs/" in self.path and name in it.blobs:
                self._answer(200, it.blobs[name], "application/octet-stream")
            else:
                self._answer(200 if self.path == "/v2/" else 404, b"{}")

        def _answer(self, status: int, body: bytes, kind: str = "application/json") -> None:
            self.send_response(status)
            self.send_header("Docker-Distribution-Api-Version", "registry/2.0")
            if status == 401:
                self.send_header("WWW-Authenticate", it.challenge)
            if status == 200 and "/manifests/" in self.path:
                self.send_header("Docker-Content-Digest", _digest(body))
            self.send_header("Content-Type", kind)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            if self.command == "GET":
                self._send(body)

        def _send(self, body: bytes) -> None:
            sent = len(body) // 2 if it.hold.is_set() and len(body) >= _NOISE else 0
            with it.on_its_way():
                self.wfile.write(body[:sent])
                if sent:
                    sent = _drip_while_held(it, self.connection, body, sent)
                self.wfile.write(body[sent:])

        def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - the base class's name
            """Suppress request logging."""

    return Handler


def _drip_while_held(it: Registry, peer: socket.socket, body: bytes, sent: int) -> int:
    """Trickle data and return the bytes sent. Raises ConnectionError if the client disconnects.

    An engine reports progress only as bytes arrive, at most ten times a second.
    """
    peer.settimeout(0.15)
    while it.hold.is_set() and not it.ended.is_set():
        with suppress(TimeoutError):
            if peer.recv(1) == b"":
                raise ConnectionAbortedError
        drip = body[sent : min(sent + _DRIP, len(body) - 1)]
        peer.sendall(drip)
        sent += len(drip)
    peer.settimeout(None)
    return sent


def _layer() -> tuple[bytes, bytes]:
    """Return a tar archive of one incompressible file, both plain and gzipped."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as archive:
        entry = tarfile.TarInfo("noise")
        entry.size = _NOISE
        archive.addfile(entry, io.BytesIO(os.urandom(_NOISE)))
    return out.getvalue(), gzip.compress(out.getvalue(), 1)


def _config(layer: bytes, architecture: str) -> bytes:
    rootfs = {"type": "layers", "diff_ids": [_digest(layer)]}
    config = {"architecture": architecture, "os": "linux", "config": {"Cmd": ["x"]}, "rootfs": rootfs}
    return json.dumps(config).encode()


def _descriptor(kind: str, content: bytes) -> dict[str, object]:
    return {"mediaType": kind, "size": len(content), "digest": _digest(content)}


def _manifest(config: bytes, layer: bytes) -> bytes:
    parts = {"config": _descriptor(_CONFIG, config), "layers": [_descriptor(_LAYER, layer)]}
    return json.dumps({"schemaVersion": 2, "mediaType": _MANIFEST, **parts}).encode()


def _digest(content: bytes) -> str:
    return "sha256:" + hashlib.sha256(content).hexdigest()
