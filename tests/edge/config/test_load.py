"""Configuration errors with their positions and spelling suggestions."""

import random
from pathlib import Path

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from edge.config import load
from edge.config.expand import LoadContext, expand
from edge.config.load import LoadedConfig
from edge.config.problems import ConfigRejected

GOOD = """
listeners:
  - name: main
    address: 127.0.0.1:8080
    filter_chains: [main]
filter_chains:
  - name: main
    filters:
      - filter: static_response
        status: 200
"""


_WORDS = (
    "listeners",
    "filter_chains",
    "clusters",
    "filters",
    "filter",
    "name",
    "address",
    "tls",
    "when",
    "x",
)
_SCALARS = (
    st.none() | st.booleans() | st.integers() | st.floats() | st.sampled_from(_WORDS) | st.text(max_size=8)
)


def _nested(inner: st.SearchStrategy[object]) -> st.SearchStrategy[object]:
    return st.lists(inner, max_size=4) | st.dictionaries(st.sampled_from(_WORDS), inner, max_size=5)


def parsed(text: str, **environ: str) -> LoadedConfig:
    return load.parse("f.yaml", text, LoadContext(environ, Path("/etc/praxis")))


def problems(text: str, **environ: str) -> list[str]:
    with pytest.raises(ConfigRejected) as rejected:
        parsed(text, **environ)
    return str(rejected.value).splitlines()


def test_a_small_file_has_its_defaults() -> None:
    gateway = parsed(GOOD).gateway
    assert gateway.shutdown_timeout_secs == 30
    assert gateway.filter_chains[0].filters[0].options == {"status": 200}


def test_all_problems_are_reported_with_positions() -> None:
    text = """
listenrs: []
listeners:
  - name: main
    adress: 127.0.0.1:8080
    filter_chains: [main]
    tls:
      certificates: [{cert_path: a.crt}]
      client_cert_mode: requre
shutdown_timeout_secs: soon
"""
    assert problems(text) == [
        "f.yaml:2:1: listenrs: unknown key (did you mean 'listeners'?)",
        "f.yaml:4:5: listeners[0].address: is required",
        "f.yaml:5:5: listeners[0].adress: unknown key (did you mean 'address'?)",
        "f.yaml:6:21: listeners[0].filter_chains[0]: no chain 'main'",
        "f.yaml:8:22: listeners[0].tls.certificates[0].key_path: is required",
        (
            "f.yaml:9:7: listeners[0].tls.client_cert_mode: 'requre' is not 'none', 'request' or 'require' "
            "(did you mean 'require'?)"
        ),
        "f.yaml:10:1: shutdown_timeout_secs: should be a valid integer",
    ]


@pytest.mark.parametrize(
    ("change", "said"),
    [
        pytest.param(
            ("filter_chains: [main]", "filter_chains: [mian]"), "no chain 'mian' (did you mean", id="no chain"
        ),
        pytest.param(("127.0.0.1:8080", "localhost:8080"), "'localhost' is not an IP address", id="a name"),
        pytest.param(("127.0.0.1:8080", "127.0.0.1"), "is not host:port", id="no port"),
        pytest.param(("127.0.0.1:8080", '":8080"'), "':8080' has no host: use 127.0.0.1", id="no host"),
        pytest.param(("127.0.0.1:8080", "http://127.0.0.1:8080"), "is a URL; use host:port", id="a URL"),
        pytest.param(
            ("filter_chains: [main]", "filter_chains: []"), "needs at least one", id="an empty list"
        ),
        pytest.param(("127.0.0.1:8080", '"::1:80"'), "needs brackets", id="an IPv6 address without brackets"),
        pytest.param(
            ("127.0.0.1:8080", "${HERE}:80"), "the variable HERE is not set", id="an unset variable"
        ),
        pytest.param(("127.0.0.1:8080", "${HE RE}:80"), "is not ${NAME}", id="not a reference"),
        pytest.param(
            ("\nlisteners:", "\nadmin: {address: 0.0.0.0:1}\nlisteners:"), "is not loopback", id="open admin"
        ),
        pytest.param(
            ("\nlisteners:", "\nadmin: {address: 8.8.8.8:1}\nlisteners:"),
            "is not loopback",
            id="public admin",
        ),
        pytest.param(
            ("\nlisteners:", "\nclusters: [{name: a, endpoints: [h:1], tls: {}}]\nlisteners:"),
            "clusters[0].tls: sni is required unless verify is false",
            id="TLS without a name to check",
        ),
        pytest.param(
            ("\nlisteners:", "\nclusters: [{name: a, endpoints: [h:1, h:1]}]\nlisteners:"),
            "clusters[0].endpoints: an endpoint appears twice",
            id="an endpoint twice",
        ),
        pytest.param(
            ("\nlisteners:", "\nclusters: [{name: a, endpoints: ['{{ x }}:1']}]\nlisteners:"),
            "is not a valid upstream host:port",
            id="a placeholder",
        ),
        pytest.param(
            ("\nlisteners:", "\nclusters: [{name: a, endpoints: ['a..b:1']}]\nlisteners:"),
            "is not a valid upstream host:port",
            id="a name with a part that is empty",
        ),
        pytest.param(
            ("\nlisteners:", f"\nclusters: [{{name: a, endpoints: ['{'a' * 64}.b:1']}}]\nlisteners:"),
            "is not a valid upstream host:port",
            id="a name with a part nobody can look up",
        ),
        pytest.param(
            ("\nlisteners:", '\nclusters: [{name: a, endpoints: [h:1], host: "h\\r\\nX-A: 1"}]\nlisteners:'),
            "clusters[0].host: is not a host name",
            id="a host that would write a field of its own",
        ),
        pytest.param(
            ("\nlisteners:", "\nclusters: [{name: a, endpoints: [h:1], host: bücher.de}]\nlisteners:"),
            "clusters[0].host: is not a host name",
            id="a host in another alphabet",
        ),
        pytest.param(
            (
                "\nlisteners:",
                "\nclusters: [{name: a, endpoints: [h:1], health_check: {type: http, path: health}}]\nlisteners:",
            ),
            "clusters[0].health_check.path: must begin with '/'",
            id="a path to probe that is none",
        ),
        pytest.param(
            (
                "\nlisteners:",
                "\nclusters: [{name: a, endpoints: [h:1], health_check: {type: http, path: /ü}}]\nlisteners:",
            ),
            "clusters[0].health_check.path: must begin with '/'",
            id="a path to probe that cannot be sent",
        ),
        pytest.param(
            (
                "filter_chains: [main]",
                "filter_chains: [main]\n    tls: {certificates: [{cert_path: ../a, key_path: b}]}",
            ),
            "must not contain '..'",
            id="a path that climbs",
        ),
        pytest.param(
            (
                "filter_chains: [main]",
                "filter_chains: [main]\n    tls: {certificates: [{cert_path: a, key_path: b}], client_cert_mode: require}",
            ),
            "client_cert_mode require needs client_ca",
            id="a required certificate nobody can check",
        ),
    ],
)
def test_invalid_configurations(change: tuple[str, str], said: str) -> None:
    found = problems(GOOD.replace(*change))
    assert len(found) == 1
    assert said in found[0]


def test_names_and_addresses_are_unique() -> None:
    listener = "  - {name: main, address: '127.0.0.1:8080', filter_chains: [main]}\n"
    found = problems(GOOD.replace("filter_chains:\n  - name", f"{listener}filter_chains:\n  - name", 1))
    assert [line.partition(": ")[2] for line in found] == [
        "listeners[1].name: 'main' appears twice",
        "listeners[1].address: main already listens on this address",
    ]


@pytest.mark.parametrize(
    ("admin", "said"),
    [
        pytest.param(
            "address: 127.0.0.1:8080", ["admin.address: main already listens on this address"], id="the same"
        ),
        pytest.param("address: 127.0.0.1:0, readiness_address: 127.0.0.1:0", None, id="any port, twice"),
        pytest.param(
            "address: 127.0.0.1:1, readiness_address: 0.0.0.0:1",
            ["admin.readiness_address: admin already listens on this address"],
            id="every address beside one",
        ),
        pytest.param("address: '[::1]:8080', readiness_address: '[::]:1'", None, id="the other family"),
    ],
)
def test_overlapping_listen_addresses_are_rejected(admin: str, said: list[str] | None) -> None:
    found = _refusals(f"admin: {{{admin}}}{GOOD}")
    assert (found and [line.partition(": ")[2] for line in found]) == said


@pytest.mark.parametrize("address", ["${POD_IP}:8080", "[${POD_IP}]:8080", "${UNSET:-fd00::7}:8080"])
def test_an_ipv6_variable_gets_its_brackets(address):
    gateway = parsed(GOOD.replace("127.0.0.1:8080", f"'{address}'"), POD_IP="fd00::7").gateway
    assert gateway.listeners[0].address == "[fd00::7]:8080"


def test_admin_may_have_a_public_address_only_if_it_is_the_pods():
    text = f"admin: {{address: '[2000::7]:9901'}}{GOOD}"
    assert parsed(text, POD_IP="2000::7").gateway.admin.address == "[2000::7]:9901"
    assert "not loopback or private" in problems(text, POD_IP="2000::8")[0]


def test_variables_are_expanded_in_addresses_and_paths_only() -> None:
    text = GOOD.replace("127.0.0.1:8080", "${POD_IP:-127.0.0.1}:8080").replace(
        "status: 200", "status: 200\n        body: ${POD_IP}"
    )
    gateway = parsed(text, POD_IP="127.4.0.1").gateway
    assert gateway.listeners[0].address == "127.4.0.1:8080"
    assert gateway.filter_chains[0].filters[0].options["body"] == "${POD_IP}"
    assert parsed(text).gateway.listeners[0].address == "127.0.0.1:8080"


def test_paths_are_relative_to_the_file() -> None:
    text = GOOD.replace(
        "filter_chains: [main]",
        "filter_chains: [main]\n    tls: {certificates: [{cert_path: tls/a.crt, key_path: '${GRID_DIR:-/etc/grid}/k'}]}",
    )
    tls = parsed(text).gateway.listeners[0].tls
    assert tls is not None
    assert (tls.certificates[0].cert_path, tls.certificates[0].key_path) == (
        "/etc/praxis/tls/a.crt",
        "/etc/grid/k",
    )


def test_a_missing_file_is_a_problem_like_another(tmp_path: Path) -> None:
    with pytest.raises(ConfigRejected, match="cannot be read: No such file"):
        load.load(tmp_path / "none.yaml", {})


def test_an_empty_variable_counts_as_unset() -> None:
    assert expand("${A:-b}", {"A": ""}) == "b"


def _refusals(text: str) -> tuple[str, ...] | None:
    """Return all validation problems, or None. Any other exception fails the test."""
    try:
        parsed(text)
    except ConfigRejected as rejected:
        return tuple(map(str, rejected.problems))
    return None


@pytest.mark.slow
@given(st.text(max_size=200) | st.recursive(_SCALARS, _nested, max_leaves=12).map(yaml.safe_dump))
def test_any_text_is_a_configuration_or_refused(text: str) -> None:
    assert _refusals(text) != ()


def _mutated(text: str, source: random.Random) -> str:
    """A valid file with some lines deleted, duplicated or truncated."""
    lines = text.splitlines()
    for _ in range(source.randint(1, 4)):
        at = source.randrange(len(lines))
        match source.randrange(3):
            case 0:
                lines[at] = lines[at][: source.randint(0, len(lines[at]))]
            case 1:
                lines.insert(at, lines[source.randrange(len(lines))])
            case _:
                lines[at] = lines[at].replace(source.choice(":-[]{}1 "), source.choice("xX0:[\t"))
    return "\n".join(lines)


@given(st.randoms(use_true_random=False))
def test_a_damaged_file_is_a_configuration_or_refused(source: random.Random) -> None:
    refusals = _refusals(_mutated(GOOD, source))
    assert refusals is None or all(refusal.startswith("f.yaml") for refusal in refusals)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        pytest.param("- a\n- b\n", ["f.yaml:1:1: should be a mapping"], id="a list"),
        pytest.param("hello", ["f.yaml:1:1: should be a mapping"], id="a word"),
        pytest.param(
            GOOD + '"k\\nlisteners: x\\u202e": 1\n',
            [r"f.yaml:11:1: 'k\nlisteners: x\u202e': unknown key (did you mean 'listeners'?)"],
            id="a key that would write a line of its own",
        ),
        pytest.param(
            GOOD.replace("address: 127", "address: &a [*a]\n    x: 127"),
            ["f.yaml: nested too deeply"],
            id="an alias of itself",
        ),
        pytest.param(
            GOOD.replace("name: main\n    address", "name: !!int " + "9" * 9999 + "\n    address"),
            ["f.yaml:3:11: listeners[0].name: cannot be read as int"],
            id="a number nobody can hold, told once",
        ),
    ],
)
def test_odd_files(text: str, expected: list[str]) -> None:
    assert problems(text) == expected


def test_a_byte_order_mark_and_carriage_returns_are_no_problem() -> None:
    assert parsed("\ufeff" + GOOD.replace("\n", "\r\n")).gateway == parsed(GOOD).gateway


def test_of_very_many_problems_the_first_are_shown_and_the_rest_are_counted() -> None:
    found = problems(GOOD + "".join(f"k{n}: 1\n" for n in range(3000)))
    assert found[0] == "f.yaml:2:1: 2500 more problems are not shown"
    assert len(found) == 501
    assert found[1].endswith("k0: unknown key")


def test_reading_an_endless_file_is_bounded() -> None:
    with pytest.raises(ConfigRejected, match="larger than"):
        load.load(Path("/dev/zero"), {})
