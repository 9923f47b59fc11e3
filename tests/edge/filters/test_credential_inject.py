"""The provider's credential replaces the client's, and shows nowhere else."""

from dataclasses import replace
from pathlib import Path

import pytest

from edge.filters.context import GeneratedRouting
from edge.filters.credential_inject.filter import CredentialInject
from edge.filters.secret_reader import FilterConfigError
from grid.contract.topology import Upstream
from tests.edge.kit.filter_bench import FilterHarness, field_of, on_body, status_of


@pytest.fixture
def token(tmp_path: Path) -> Path:
    made = tmp_path / "token"
    made.write_text("canary-token\n")
    return made


def options(token: Path, **more: object) -> dict[str, object]:
    return {"credentials": [{"name": "sim", "namespace": "grid", "key": "token", "file": str(token), **more}]}


@pytest.mark.parametrize(
    ("credential", "status", "sent"),
    [
        pytest.param("grid/sim/token", None, "Bearer canary-token", id="the one the route named"),
        pytest.param("grid/other/token", 503, None, id="one that is not here"),
        pytest.param(None, None, None, id="none named: none sent, not even the client's"),
    ],
)
def test_injection(token: Path, credential: str | None, status: int | None, sent: str | None) -> None:
    bench = FilterHarness()
    exchange = bench.exchange(
        bench.build(CredentialInject, **options(token)), fields={"Authorization": "Bearer the client's"}
    )
    exchange.credential = credential
    assert status_of(on_body(exchange)) == status
    assert field_of(exchange, "authorization") == sent


def test_a_default_is_for_routes_that_name_none(token: Path) -> None:
    bench = FilterHarness()
    exchange = bench.exchange(bench.build(CredentialInject, default="grid/sim/token", **options(token)))
    assert on_body(exchange) is None
    assert field_of(exchange, "authorization") == "Bearer canary-token"


@pytest.mark.parametrize(
    ("cluster", "named", "status", "sent"),
    [
        ("east", None, None, "Bearer canary-token"),
        ("east", "grid/sim/token", None, "Bearer canary-token"),
        ("west", None, None, None),
        ("west", "grid/sim/token", 503, None),
    ],
)
def test_a_credential_that_lists_clusters_goes_only_to_them(token, cluster, named, status, sent) -> None:
    bench = FilterHarness()
    exchange = bench.exchange(bench.build(CredentialInject, **options(token, clusters=["east"])))
    exchange.cluster, exchange.credential = cluster, named
    assert (status_of(on_body(exchange)), field_of(exchange, "authorization")) == (status, sent)


@pytest.mark.parametrize(
    ("lists", "default", "said"),
    [
        ([["nowhere"]], None, "no cluster 'nowhere'"),
        ([[]], None, "at least 1 item"),
        ([["east"], ["east"]], None, "in two credentials"),
        ([["east"]], "default/0/token", "cannot list clusters"),
    ],
)
def test_an_unclear_list_of_clusters_is_refused(token, lists, default, said) -> None:
    credentials = [{"name": str(n), "file": str(token), "clusters": each} for n, each in enumerate(lists)]
    with pytest.raises((FilterConfigError, ValueError), match=said):
        FilterHarness().build(CredentialInject, credentials=credentials, default=default)


def test_an_api_key_has_its_own_header(token: Path) -> None:
    bench = FilterHarness()
    made = bench.build(CredentialInject, default="grid/sim/token", **options(token, strategy="api_key"))
    exchange = bench.exchange(made)
    on_body(exchange)
    assert (field_of(exchange, "x-api-key"), field_of(exchange, "authorization")) == ("canary-token", None)


@pytest.mark.parametrize("sources", [{}, {"file": "token", "env": "TOKEN"}])
def test_a_credential_has_one_source(sources) -> None:
    with pytest.raises(ValueError, match="exactly one of file, env"):
        FilterHarness().build(CredentialInject, credentials=[{"name": "sim", **sources}])


def test_a_token_can_come_from_the_environment() -> None:
    bench = FilterHarness()
    given = {"credentials": [{"name": "sim", "env": "TOKEN"}], "default": "default/sim/token"}
    context = replace(bench.setup(), environ={"TOKEN": "canary-token\n"})
    exchange = bench.exchange(CredentialInject.build(CredentialInject.config.model_validate(given), context))
    on_body(exchange)
    assert field_of(exchange, "authorization") == "Bearer canary-token"
    assert "canary" not in repr(context)


def test_the_credential_is_not_in_the_repr(token: Path) -> None:
    assert "canary" not in repr(FilterHarness().build(CredentialInject, **options(token)))


@pytest.mark.parametrize(
    ("content", "said"),
    [
        pytest.param(None, "cannot be read", id="no file"),
        pytest.param(b" \n", "must contain 1 byte", id="an empty one"),
        pytest.param(b"canary\r\nX-Admin: 1", "invalid in a header", id="a header in it"),
        pytest.param(b"canary" * 5000, "16 KiB", id="a huge one"),
        pytest.param(b"canary" * 50000, "larger than", id="a file that is none"),
    ],
)
def test_invalid_credentials(tmp_path: Path, content: bytes | None, said: str) -> None:
    file = tmp_path / "token"
    if content is not None:
        file.write_bytes(content)
    with pytest.raises(FilterConfigError, match=said) as unusable:
        FilterHarness().build(CredentialInject, **options(file))
    assert "canary" not in str(unusable.value)
    assert unusable.value.path == ("credentials", 0, "file")


@pytest.mark.parametrize(("cluster", "sent"), [("east", "Bearer canary-token"), ("west", None)])
def test_a_generated_cluster_never_gets_the_default(token, cluster, sent):
    bench = FilterHarness()
    topology = GeneratedRouting({"west": Upstream("west", "127.0.0.1:1", "plaintext")}, (), token.parent)
    config = CredentialInject.config.model_validate({"default": "grid/sim/token", **options(token)})
    exchange = bench.exchange(CredentialInject.build(config, replace(bench.setup(), topology=topology)))
    exchange.cluster = cluster
    assert on_body(exchange) is None
    assert field_of(exchange, "authorization") == sent
