"""Which answers and exit codes fail a sweep's request."""

import httpx
import pytest

from forge.sweep.curl_flags import PLAIN_GET
from forge.sweep.probes import RequestFailed, _send, run_command


@pytest.mark.parametrize("status", [302, 404, 429, 503])
def test_a_status_outside_2xx_fails(status):
    transport = httpx.MockTransport(lambda _: httpx.Response(status))
    with pytest.raises(RequestFailed, match=f"status {status}"):
        _send(transport, httpx.URL("http://web/"), 1, PLAIN_GET)


@pytest.mark.parametrize("code", [1, 7])
def test_a_command_fails_with_any_exit_code_but_zero(code):
    with pytest.raises(RequestFailed, match=f"exit code {code}"):
        run_command(f"exit {code}", 30)


@pytest.mark.parametrize(("location", "why"), [("/login", "status 503"), ("http://cdn/login", "leads away")])
def test_a_redirect_is_followed_only_within_the_lab(location, why):
    def answer(request):
        return httpx.Response(302 if request.url.path == "/" else 503, headers={"location": location})

    with pytest.raises(RequestFailed, match=why):
        _send(httpx.MockTransport(answer), httpx.URL("http://web/"), 1, PLAIN_GET)
