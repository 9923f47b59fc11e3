"""`grid-admin status --probe`: send the edge a request for a model, as a client does."""

import json
import re
import ssl
import time
from contextlib import closing, suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import NamedTuple, cast
from urllib.parse import urlsplit

from grid.admin.affinity_keys import read_held
from grid.admin.folder import AdminError, GridFolder
from grid.contract import probe_ticket
from grid.contract.text import text_of
from grid.tls import system_context
from praxis_frozen import Frozen

_TIMEOUT_S = 120.0  # a server may first have to load the model
_CONNECT_S = 10.0
_MAX_BYTES = 1 << 22
_MAX_MESSAGE = 160
_REQUESTS: dict[str, dict[str, object]] = {
    "/v1/chat/completions": {"messages": [{"role": "user", "content": "hi"}], "max_tokens": 1},
    "/v1/embeddings": {"input": "hi"},
    "/v1/rerank": {"query": "hi", "documents": ["hi"]},
    "/v1/completions": {"prompt": "hi", "max_tokens": 1},
}
_MEDIA_PATHS = ("/v1/audio/speech", "/v1/audio/transcriptions", "/v1/images/generations")
"""The paths of the audio and image APIs, to which `--probe` sends a request without any input.

The kind of refusal shows whether the model has that API. A valid request would need a voice or a recording,
or be expensive.
"""
_INPUT_MISSED = (400, 415, 422)
_OTHER_API = (400, 404, 405, 501)
"""The HTTP statuses with which servers refuse a request for an API that the model does not have."""
_CANNOT_SERVE = re.compile(
    r"model.*(not found|not exist|not loaded|deprecated|decommissioned)|(invalid|unknown|no such) model"
    r"|api.key|budget|credit|billing",
    re.IGNORECASE,
)
"""Matches a server's error messages that show that it cannot serve the model through any API.

Examples are an unknown model and a bad API key. After such an error, `--probe` does not try the audio and
image APIs. They check their input first, and so would hide the error.
"""
_ABOUT_THE_CALLER = (
    "address_not_allowed",
    "budget_exhausted",
    "concurrency_limit_exceeded",
    "model_not_allowed",
    "quota_exceeded",
    "rate_limit_exceeded",
    "unauthorized",
)
"""The edge's error codes that blame the caller's API key or address, and say nothing about the model.

They mean that the key is invalid, is not allowed this address or model, or has reached one of its limits. If
a model server sends one of these codes, the edge's own status reports that failure.
"""
_HELD_BACK = ("probe_refused", "upstream_spending_cap")
_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.DOTALL)


class ProbeFailure(NamedTuple):
    """Why a `grid-admin status --probe` request for a model failed.

    Attributes:
        text: The HTTP status and the error's message, or a description of a timeout or broken connection.
        is_callers_fault: True if the edge refused the probe's API key or address, or the key is at a limit.
            That says nothing about the model.
        is_held_back: True if the probe named one provider, and the edge did not ask that provider because of
            a spending cap or a routing rule.
        other_api: The path of an audio or image API that the model has and that cannot be probed, or "".
    """

    text: str
    is_callers_fault: bool = False
    is_held_back: bool = False
    other_api: str = ""


type OfferKey = tuple[str, str, str]
"""The key of one provider's offer of a model: the model's name, the site and the cluster."""


@dataclass(slots=True)
class ProbeResults:
    """The results of all probe requests. A result of None means that the request succeeded.

    Attributes:
        models: By model, the result of a request for which the edge chose the provider, as for any client.
        offers: By model, site and upstream cluster, the result for each provider that was asked.
        skipped: By the same key, why a provider that takes new sessions was not asked.
        first_names: For each `MODEL:latest` alias that was skipped, the name that was probed instead.
    """

    models: dict[str, ProbeFailure | None] = field(default_factory=dict)
    offers: dict[OfferKey, ProbeFailure | None] = field(default_factory=dict)
    skipped: dict[OfferKey, str] = field(default_factory=dict)
    first_names: dict[str, str] = field(default_factory=dict)


class EdgeClient(Frozen):
    """An HTTP client that sends the requests of `grid-admin status --probe` to one edge gateway.

    Attributes:
        certificate: The edge's own certificate in DER, which is trusted under any host name.
        affinity_key: The key that signs probe tickets, which are headers that make the edge use one given
            provider. It is empty if the site's folder has no readable key.
    """

    url: str
    key: str = field(repr=False)
    certificate: bytes = b""
    affinity_key: bytes = field(default=b"", repr=False)

    def failure(self, model: str, candidate: str = "") -> ProbeFailure | None:
        """Probe *model* with a minimal request through the edge, and return the failure, or None on success.

        A chat request is tried first. While the server says that the model lacks that API, others such as
        embeddings are tried. If all fail, the chat request's failure is normally the one returned.

        *candidate* is the stable ID of the provider to ask. Without it, the edge chooses. Raises AdminError
        if no request can be sent.
        """
        failures = []
        # Nothing tells which API a model serves, and an embedding model refuses a chat request. The APIs are
        # tried in turn for as long as the server answers that it lacks the API.
        for path, request in _REQUESTS.items():
            status, failure = self._post(path, {"model": model, **request}, candidate)
            if failure is None or failure.is_callers_fault or failure.is_held_back:
                return failure
            failures.append(failure)
            if status not in _OTHER_API:
                return failures[0]
        if _CANNOT_SERVE.search(failures[0].text):
            return failures[0]
        for path in _MEDIA_PATHS:
            status, failure = self._post(path, {"model": model}, candidate)
            if failure is None or (status in _INPUT_MISSED and failure not in failures):
                return failures[0]._replace(other_api=path)
        return failures[0]

    def check_key(self) -> None:
        """Raise AdminError if the edge refuses the key, which would look like a fault of every model."""
        if self._list_models() == HTTPStatus.UNAUTHORIZED:
            raise AdminError(f"the edge at {self.url} needs a valid API key; pass one with --key-file")

    def ticket_obstacle(self) -> str:
        """Return why probes cannot make this edge use one given provider, or "" if they can.

        A probe chooses its provider with a ticket, a header that is signed with the site's affinity key. This
        sends the edge a test ticket. Raises AdminError if the edge is unreachable.
        """
        if not self.affinity_key:
            return "no folder under --dir has the site's affinity key"
        status = self._list_models(candidate="none")
        if status == HTTPStatus.NO_CONTENT:
            return ""
        return f"it answered {status} to a ticket signed with the folder's affinity key"

    def _list_models(self, candidate: str = "") -> int:
        """Send `GET /v1/models`, which costs nothing, and return the HTTP status."""
        with closing(self._connect()) as connection:
            try:
                connection.request("GET", self._path("/v1/models"), headers=self._headers(candidate))
                return connection.getresponse().status
            except (OSError, HTTPException) as error:
                raise self._unreachable(error) from None

    def _post(self, path: str, request: dict[str, object], candidate: str) -> tuple[int, ProbeFailure | None]:
        with closing(self._connect()) as connection:
            try:
                connection.sock.settimeout(_TIMEOUT_S)
                connection.request("POST", self._path(path), json.dumps(request), self._headers(candidate))
                response = connection.getresponse()
                code, message = _read_error(response.read(_MAX_BYTES))
            except TimeoutError:
                return 0, ProbeFailure(f"no answer within {_TIMEOUT_S:g} s")
            except OSError, HTTPException:
                return 0, ProbeFailure("a broken connection")
        if response.status == HTTPStatus.OK and not message:
            return response.status, None
        text = f"status {response.status}" + (f" ({message})" if message else "")
        is_held_back = bool(candidate) and code in _HELD_BACK
        return response.status, ProbeFailure(text, code in _ABOUT_THE_CALLER, is_held_back)

    def _path(self, path: str) -> str:
        return urlsplit(self.url).path.rstrip("/").removesuffix("/v1") + path

    def _headers(self, candidate: str) -> dict[str, str]:
        headers = {"Content-Type": "application/json", "User-Agent": "grid-admin-probe"}
        if self.key:
            headers["Authorization"] = f"Bearer {self.key}"
        if candidate:
            ticket = probe_ticket.write_ticket(self.affinity_key, candidate, time.time())
            headers[probe_ticket.HEADER.decode()] = ticket.decode()
        return headers

    def _connect(self) -> HTTPConnection:
        """Open a connection to the edge.

        Over HTTPS, the server must have the pinned certificate or one that is valid for its name. Raises
        AdminError.
        """
        parts = urlsplit(self.url)
        try:
            if parts.scheme == "http":
                return _opened(HTTPConnection(parts.netloc, timeout=_CONNECT_S))
            if self.certificate:
                connection = _opened(HTTPSConnection(parts.netloc, timeout=_CONNECT_S, context=_unverified()))
                if cast("ssl.SSLSocket", connection.sock).getpeercert(binary_form=True) == self.certificate:
                    return connection
                connection.close()
            return _opened(HTTPSConnection(parts.netloc, timeout=_CONNECT_S, context=system_context()))
        except (OSError, HTTPException) as error:
            raise self._unreachable(error) from None

    def _unreachable(self, error: Exception) -> AdminError:
        if isinstance(error, ssl.SSLCertVerificationError):
            why = "its certificate is neither the site's public.crt nor valid for that name"
        else:
            why = getattr(error, "strerror", None) or "no answer"
        return AdminError(f"cannot use the edge at {self.url}: {why}; pass its address with --url")


def edge_client(url: str, site_folder: Path | None, key_file: Path | None) -> EdgeClient:
    """Build a client for the edge at *url*, with the keys and certificate found in the site's folder.

    Raises AdminError if the API key cannot be read.
    """
    certificate = b""
    if site_folder is not None:
        with suppress(OSError, ValueError):
            found = _CERTIFICATE.search((site_folder / "public.crt").read_text())
            certificate = ssl.PEM_cert_to_DER_cert(found[0]) if found else b""
        first_key = site_folder / "secrets/api-key.header"
        if key_file is None and first_key.exists():
            key_file = first_key
    return EdgeClient(url, _read_key(key_file) if key_file else "", certificate, _affinity_key(site_folder))


def _affinity_key(site_folder: Path | None) -> bytes:
    if site_folder is None:
        return b""
    try:
        held = read_held(GridFolder(site_folder, report=lambda _: None, warn=lambda _: None), ".")
    except AdminError:  # its Secret may be encrypted
        return b""
    return held.in_use if held else b""


def _read_key(path: Path) -> str:
    """Read an API key from a file that holds the key or a whole `Authorization` header."""
    try:
        words = text_of(path.read_bytes(), "replace").split()
    except OSError as error:
        raise AdminError(f"cannot read the API key in {path}: {error.strerror}; pass --key-file") from None
    if not words or not re.fullmatch(r"[!-~]+", words[-1]):
        raise AdminError(f"{path} holds no API key; pass --key-file a UTF-8 file with one")
    return words[-1]


def _opened(connection: HTTPConnection) -> HTTPConnection:
    try:
        connection.connect()
    except OSError:
        connection.close()
        raise
    return connection


def _unverified() -> ssl.SSLContext:
    """Return a TLS context that verifies nothing, for a caller that pins the server's certificate.

    The caller compares the whole certificate before it sends anything.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def _read_error(body: bytes) -> tuple[str, str]:
    """Return the code and the message of the error in a JSON body; empty if it has none."""
    try:
        document = json.loads(body)
    except ValueError, RecursionError:
        return "", ""
    code = ""
    if not isinstance(document, dict):
        return "", ""
    error = document if document.get("object") == "error" else document.get("error")  # as older vLLM has it
    if isinstance(error, dict):
        code = str(error.get("code") or "")
        error = error.get("message") or error
    return code, str(error or "")[:_MAX_MESSAGE]
