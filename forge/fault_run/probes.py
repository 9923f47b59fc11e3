"""Send the request that a fault sweep repeats: an HTTP request for `--url`, or a shell `--command`.

Such a function is called a probe, and raises an error if the request fails.
"""

import os
import posixpath
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http import HTTPStatus
from pathlib import PurePosixPath

import httpx

from forge.api import Lab
from forge.errors import UsageError
from forge.fault_run.curl_flags import PLAIN_GET, RequestShape
from forge.host import command
from forge.plan.network.no_proxy import exemptions
from forge.tls import httpx_context

Probe = Callable[[], None]
TIMEOUT_S = 2.0
"""The default of `--request-timeout`."""
_MAX_REDIRECTS = 10
_THIS_MACHINE = ("127.0.0.1", "localhost", "::1")
_STATUS = r"(?i)\b(?:status|error|code|HTTP[/\d.]*)\W{{1,3}}{0}\b|\b{0}\W{{1,3}}(?:{1}|Client Error)"
"""An HTTP status with its phrase, as `--url`, curl, wget or an HTTP library reports it."""
_HINTS = {
    "CERTIFICATE_VERIFY_FAILED": "to accept a certificate that this machine does not trust, pass -k",
    r"status 40[137]\b": "the page needs credentials; pass a header, as in -H @headers.txt",
    r"status 429\b|could not keep up": "pass a lower --rate",
    "a redirect leads away": "request the page to which it leads, or use --command",
    "(?i)timed out|timeout": "a slow page needs a lower --rate, or a longer --request-timeout",
}


class RequestFailed(Exception):
    """A sweep's request got a status other than 2xx or an unexpected redirect, or its command failed.

    Attributes:
        status: The HTTP status, or 0 if the failure is of another kind.
    """

    def __init__(self, message: str, status: int = 0) -> None:
        super().__init__(message)
        self.status = status


def hint_for(problem: str) -> str:
    """Return advice that fits the report of failed requests before any fault."""
    for pattern, hint in _HINTS.items():
        if re.search(pattern, problem):
            return hint
    return "try the request by hand; a lab that starts slowly needs a longer --recovery"


def has_status(failure: str, status: HTTPStatus) -> bool:
    """Whether the text of a failed request, or the last line of a failed command, names this status."""
    return re.search(_STATUS.format(status.value, status.phrase), failure) is not None


class Landing:
    """Remembers the page at which requests end before any fault, after following redirects.

    If a later request is redirected somewhere else, such as to a login form, it counts as failed.

    Attributes:
        paths: The paths to which the first requests were redirected.
        is_settled: True once the sweep's baseline is over, so that no further path is learned as normal.
    """

    def __init__(self) -> None:
        self.paths: set[str] = set()
        self.is_settled = False
        self._is_direct = False
        self._pages: set[bytes] = set()

    def check(self, asked: httpx.URL, answered: httpx.URL) -> None:
        """Check where a request ended after its redirects, against where the baseline's requests ended.

        *asked* is the requested URL, and *answered* is the final one. A request that ends at its own URL
        always passes. During the baseline, redirect targets are learned as normal, unless the first request
        was not redirected. Any other redirect raises RequestFailed, unless its target resembles the learned
        ones.
        """
        if answered.raw_path == asked.raw_path:
            self._is_direct = self._is_direct or not self.paths
            return
        # A POST may redirect to /orders/1, then /orders/2, and so on. Those count as the same page.
        page = re.sub(rb"\d+", b"0", answered.raw_path)
        if not self.is_settled and not self._is_direct:
            self.paths.add(answered.path)
            self._pages.add(page)
        elif not self._is_as_before(answered.path, page):
            raise RequestFailed(f"a redirect leads to {answered.path}, unlike at first")

    def _is_as_before(self, path: str, page: bytes) -> bool:
        if len(self._pages) < 2:
            return page in self._pages
        if len(self.paths) < 2:  # only the query varies
            return path in self.paths
        return PurePosixPath(path).is_relative_to(posixpath.commonpath(self.paths))


def parse_url(text: str) -> httpx.URL:
    """Parse the value of `--url`.

    Raises UsageError FG0941, without quoting the URL, which may have a password.
    """
    try:
        url = httpx.URL(text)
    except httpx.InvalidURL:
        url = httpx.URL()
    if url.scheme not in ("http", "https") or not url.host:
        hint = "write a URL such as http://127.0.0.1:8080/, or use --command for another protocol"
        raise UsageError("FG0941", "--url is not an HTTP URL", hint=hint, changed=False)
    return url


@contextmanager
def url_probe(
    lab: Lab,
    url: httpx.URL,
    timeout_s: float | Callable[[], float],
    shape: RequestShape = PLAIN_GET,
    landing: Landing | None = None,
    *,
    may_move: bool = False,
) -> Iterator[Probe]:
    """Yield a function that sends the request on a new connection, and raises an error if it fails.

    If the URL's host is the name of a service or a forward, the request goes to its published port. With
    *may_move*, it follows a port that changes when its container starts again.
    """
    spec = lab.spec()
    names = {forward.name: forward.name for forward in spec.forwards}
    for service in spec.services:
        names[service.name] = service.name
        for alias in service.aliases or ():
            if "." not in alias and alias != "localhost":  # such a name may resolve on this machine too
                names.setdefault(alias.lower(), service.name)
    if url.host in names:
        address = lab.address(names[url.host], url.port)
        url = url.copy_with(host=address.host, port=address.port)
    # A transport of its own also keeps the client from using a proxy.
    limits = httpx.Limits(max_connections=None, max_keepalive_connections=0)
    with httpx.HTTPTransport(limits=limits, verify=shape.is_verified and httpx_context()) as transport:
        current_url = _following_port(lab, url) if may_move else lambda: url
        where = landing or Landing()
        current_timeout_s = timeout_s if callable(timeout_s) else lambda: timeout_s
        yield lambda: _send(transport, current_url(), current_timeout_s(), shape, where)


def _following_port(lab: Lab, url: httpx.URL) -> Callable[[], httpx.URL]:
    """Return a function that returns *url*, updated to the current host port of the container it reaches.

    The engine picks a new automatic host port each time that a container starts. A URL that is not a
    container's published port on localhost stays unchanged.
    """

    def host_ports() -> dict[tuple[str, int], int]:
        ports = {}
        for service in lab.spec().services:
            for port in reversed(service.ports):
                ports[service.name, port.container] = port.host
        return ports

    is_local = url.host in _THIS_MACHINE
    target = next((target for target, port in host_ports().items() if is_local and port == url.port), None)
    if target is None:
        return lambda: url
    return lambda: url.copy_with(port=host_ports().get(target) or url.port)


def _send(
    transport: httpx.HTTPTransport, url: httpx.URL, timeout_s: float, shape: RequestShape, landing: Landing
) -> None:
    # A shared client would keep a cookie that ties every request to one server.
    client = httpx.Client(transport=transport, timeout=timeout_s)
    for name in shape.removed:
        client.headers.pop(name, None)
    response = client.request(shape.method, url, headers=shape.headers, content=shape.body)
    for _ in range(_MAX_REDIRECTS):
        following = response.next_request
        if following is None:
            break
        if not _is_same_server(following.url, url):
            raise RequestFailed(f"a redirect leads away, to {following.url.netloc.decode()}")
        # httpx drops these when the host's name changes.
        for name in ("Authorization", "Cookie"):
            if name in response.request.headers and following.url.host != response.url.host:
                following.headers.setdefault(name, response.request.headers[name])
        response = client.send(following)
    if not response.is_success:
        raise RequestFailed(f"status {response.status_code}", response.status_code)
    landing.check(url, response.url)


def _is_same_server(first: httpx.URL, second: httpx.URL) -> bool:
    are_local = first.host in _THIS_MACHINE and second.host in _THIS_MACHINE
    return first.port == second.port and (are_local or first.host == second.host)


def run_command(line: str, timeout_s: float) -> None:
    """Run the sweep's `--command` in a shell, and raise RequestFailed if it does not exit with 0.

    Localhost is added to its `no_proxy`, so that its requests to this machine bypass any HTTP proxy.
    """
    env = {**os.environ, **exemptions(os.environ, hosts=())}
    with command.start(("/bin/sh", "-c", line), env) as running:
        output = running.output(timeout_s=timeout_s)
    if output.code != 0:
        last_line = output.text.rpartition("\n")[2]
        raise RequestFailed(f"exit code {output.code} {last_line}")
