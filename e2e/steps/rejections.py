"""Check that a server rejects a request, and for the expected reason."""

from collections.abc import Callable

from e2e.lab.http_client import Endpoint
from e2e.runner.scenario import Check, CheckPending, Evidence, ScenarioContext


def rejects(claim: str, endpoint: Callable[[ScenarioContext], Endpoint], code: str = "") -> Check:
    """Return a check that a server rejects a request with the error *code*.

    Without a *code*, the server must reject it by ending the TLS connection.
    """

    def check(run: ScenarioContext) -> Evidence:
        target = endpoint(run)
        response = run.lab.send_inside(target, "POST", "/v1/chat/completions", "{}")
        seen = f"{response.status} {response.code}" if response.status else response.error
        if not (response.code == code if code else is_tls_rejection(response.error)):
            raise CheckPending(f"{claim}: got {seen}, expected {code or 'a TLS rejection'}")
        return Evidence(claim, seen, {"address": target.address})

    return check


def is_tls_rejection(error: str) -> bool:
    """Return whether *error* shows that a server accepted a connection and then ended it.

    That is how a rejected client certificate looks. A timeout or a closed port proves nothing.
    """
    closed = (
        "SSLEOFError",
        "SSLZeroReturnError",
        "RemoteDisconnected",
        "RemoteProtocolError: Server disconnected",
        "ConnectionResetError",
        "BrokenPipeError",
    )
    return error.startswith(closed) or "_ALERT_" in error
