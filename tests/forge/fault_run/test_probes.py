"""Which answers and exit codes fail a sweep's request."""

from contextlib import nullcontext
from dataclasses import replace

import httpx
import pytest

from forge.fault_run.curl_flags import PLAIN_GET
from forge.fault_run.probes import Landing, RequestFailed, _send, hint_for, run_command


@pytest.mark.parametrize("status", [302, 404, 429, 503])
def test_a_status_outside_2xx_fails(status):
    transport = httpx.MockTransport(lambda _: httpx.Response(status))
    with pytest.raises(RequestFailed, match=f"status {status}"):
        _send(transport, httpx.URL("http://web/"), 1, PLAIN_GET, Landing())


@pytest.mark.parametrize("code", [1, 7])
def test_a_command_fails_with_any_exit_code_but_zero(code):
    with pytest.raises(RequestFailed, match=f"exit code {code}"):
        run_command(f"exit {code}", 30)


@pytest.mark.parametrize(("location", "why"), [("/login", "status 503"), ("http://cdn/login", "leads away")])
def test_a_redirect_is_followed_only_within_the_lab(location, why):
    def answer(request):
        return httpx.Response(302 if request.url.path == "/" else 503, headers={"location": location})

    with pytest.raises(RequestFailed, match=why):
        _send(httpx.MockTransport(answer), httpx.URL("http://web/"), 1, PLAIN_GET, Landing())


@pytest.mark.parametrize(
    ("at_first", "later", "fails"),
    [
        ("/cart", "/login", True),
        ("/cart", "/cart?page=login", True),
        ("/en/cart", "/en/login", True),
        ("/en/cart?t=1", "/en/cart?t=2", False),
        ("/starting", "/cart", False),
        ("/orders/1 /orders/2", "/orders/3", False),
        ("/orders/1 /orders/2", "/login", True),
        ("/1 /2", "/login", True),
        ("/users/1 /users/2", "/users/login", True),
        ("/index.php?page=cart", "/index.php?page=login", True),
        ("/done?id=ab /done?id=cd", "/done?id=ef", False),
        ("/done?id=ab /done?id=cd", "/done/login", True),
        ("/post/ab /post/cd", "/post/ef", False),
        ("/post/ab /post/cd", "/poster-login", True),
    ],
)
def test_a_request_must_end_where_it_did_before_the_faults(at_first, later, fails):
    asked = httpx.URL("http://web/cart")
    landing = Landing()
    for path in at_first.split():
        landing.check(asked, asked.join(path))
    landing.is_settled = True
    with pytest.raises(RequestFailed, match="a redirect leads to /") if fails else nullcontext():
        landing.check(asked, asked.join(later))


@pytest.mark.parametrize(
    ("asked", "location", "fails"),
    [
        ("127.0.0.1:8080", "localhost:8080", False),
        ("localhost:8080", "127.0.0.1:8080", False),
        ("127.0.0.1:8080", "localhost:8081", True),
        ("127.0.0.1:8080", "shop.test:8080", True),
    ],
)
def test_both_names_of_this_machine_are_one_server(asked, location, fails):
    def answer(request):
        if request.url.path == "/":
            return httpx.Response(301, headers={"location": f"http://{location}/wiki"})
        return httpx.Response(200 if request.headers.get("authorization") == "Bearer t" else 401)

    shape = replace(PLAIN_GET, headers=(("Authorization", "Bearer t"),))
    with pytest.raises(RequestFailed, match="leads away") if fails else nullcontext():
        _send(httpx.MockTransport(answer), httpx.URL(f"http://{asked}/"), 1, shape, Landing())


@pytest.mark.parametrize(
    ("problem", "flag"),
    [
        ("RequestFailed: status 401", "-H"),
        ("ReadTimeout: timed out", "--rate"),
        ("ConnectError: [SSL: CERTIFICATE_VERIFY_FAILED]", "-k"),
        ("RequestFailed: status 500", "--recovery"),
    ],
)
def test_the_hint_fits_the_failure(problem, flag):
    assert [one for one in ("-H", "--rate", "-k", "--recovery") if f" {one}" in hint_for(problem)] == [flag]
