"""Check that a server rejects a request, and for the expected reason."""

from __future__ import annotations

from collections.abc import Callable

from e2e.lab.http_client import Endpoint
from e2e.runner.scenario import Evidence, NotYet, Run, Show


def refused(claim: str, endpoint: Callable[[Run], Endpoint], code: str = "") -> Show:
    """The server rejects a request: with the error *code*, or without one by ending the TLS connection."""

    def show(run: Run) -> Evidence:
        place = endpoint(run)
        answer = run.lab.send_inside(place, "POST", "/v1/chat/completions", "{}")
        seen = f"{answer.status} {answer.code}" if answer.status else answer.error
        if not (answer.code == code if code else is_tls_rejection(answer.error)):
            raise NotYet(f"{claim}: got {seen}, wanted {code or 'a TLS rejection'}")
        return Evidence(claim, seen, {"address": place.address})

    return show


def is_tls_rejection(error: str) -> bool:
    """Whether a server accepted the connection and then ended it. A timeout or closed port proves nothing."""
    closed = (
        "SSLEOFError",
        "SSLZeroReturnError",
        "RemoteDisconnected",
        "RemoteProtocolError: Server disconnected",
        "ConnectionResetError",
        "BrokenPipeError",
    )
    return error.startswith(closed) or "_ALERT_" in error
