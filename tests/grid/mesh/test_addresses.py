"""Address parsing and cached DNS resolution."""

import pytest

from grid.mesh.addresses import AddressResolver, HostPort, split, split_url


@pytest.mark.parametrize(
    ("address", "place"),
    [
        pytest.param("127.0.0.1:7946", ("127.0.0.1", 7946), id="v4"),
        pytest.param("[::1]:7946", ("::1", 7946), id="v6"),
        pytest.param("swim.grid.test:1", ("swim.grid.test", 1), id="a name"),
        pytest.param("127.0.0.1", None, id="no port"),
        pytest.param("fd00::1:7946", ("fd00::1", 7946), id="v6 as a pod's variable gives it"),
        pytest.param("fd00::1", None, id="v6 without a port"),
        pytest.param(":7946", None, id="no host"),
        pytest.param("a:0", None, id="port nought"),
        pytest.param("a:65536", None, id="a port too large"),
        pytest.param("a:x", None, id="a port that is none"),
        pytest.param("a:²", None, id="a digit that is none"),
        pytest.param(f"a:{'9' * 5000}", None, id="digits beyond any port"),
    ],
)
def test_address_parsing(address: str, place: HostPort | None) -> None:
    assert split(address) == place


@pytest.mark.parametrize(
    ("url", "found"),
    [
        pytest.param("https://edge.test:9901/status", (("edge.test", 9901), "/status"), id="all of it"),
        pytest.param("https://edge.test", (("edge.test", 443), "/"), id="a name alone"),
        pytest.param("https://[::1]/a/b", (("::1", 443), "/a/b"), id="v6 without a port"),
        pytest.param("https://edge.test:99901/status", None, id="a port too large"),
        pytest.param("https://edge.test:²/status", None, id="a digit that is none"),
        pytest.param("https://edge.test:/status", None, id="an empty port"),
        pytest.param("https:///status", None, id="no host"),
        pytest.param("http://edge.test/status", None, id="no https"),
        pytest.param("https://edge.test/a\r\nX: y", None, id="a line end in its path"),
    ],
)
def test_https_url_parsing(url: str, found: tuple[HostPort, str] | None) -> None:
    assert split_url(url) == found


async def test_an_ip_resolves_immediately_and_a_name_after_lookup() -> None:
    now = 0.0
    addresses = AddressResolver(lambda: now)
    assert addresses.cached("127.0.0.1:5") == (("127.0.0.1", 5),)
    assert addresses.cached("localhost:5") == ()
    found = await addresses.resolve_all("localhost:5")
    assert ("127.0.0.1", 5) in found
    assert addresses.cached("localhost:5") == found
    now = 60.0
    assert addresses.cached("localhost:5") == ()


async def test_an_invalid_address_does_not_resolve() -> None:
    addresses = AddressResolver(lambda: 0.0)
    assert await addresses.resolve_all("nonsense") == ()
    assert await addresses.resolve_all("x" * 90 + "\u2028:5") == ()
