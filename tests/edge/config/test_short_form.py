"""The short form expands to a configuration that loads, and its problems point at the short file."""

from pathlib import Path

import pytest

from edge.config.base_url import parse_base_url
from edge.config.load import load
from edge.config.problems import ConfigRejected
from edge.server.config_dump import dump_expansion
from tests.edge.kit.in_process_gateway import built, write
from tests.kit.certs import Authority

MODEL = "models:\n  - name: m\n    servers:\n      - url: http://127.0.0.1:1\n"
ENVIRON = {"PAID_KEY": "canary", "EMPTY": "", "GPU": "127.0.0.2"}


@pytest.mark.parametrize(
    ("url", "address", "host", "path"),
    [
        ("http://gpu-1:8000", "gpu-1:8000", "gpu-1:8000", "/v1"),
        ("http://gpu-1:8000/v1/", "gpu-1:8000", "gpu-1:8000", "/v1"),
        ("HTTP://GPU/", "gpu:80", "gpu", "/v1"),
        ("http://[::1]:8000", "[::1]:8000", "[::1]:8000", "/v1"),
        ("https://a.test/api/v1", "a.test:443", "a.test", "/api/v1"),
        ("https://a.test:443/openai", "a.test:443", "a.test", "/openai/v1"),
        ("https://a.test:8443/v1beta/openai/", "a.test:8443", "a.test:8443", "/v1beta/openai"),
        ("https://a.test/vllm", "a.test:443", "a.test", "/vllm/v1"),
        ("https://a.test/v1/chat/completions", "a.test:443", "a.test", "/v1"),
        ("https://r.openai.azure.com/", "r.openai.azure.com:443", "r.openai.azure.com", "/openai/v1"),
        (
            "https://a.test/openai/deployments/d?api-version=1",
            "a.test:443",
            "a.test",
            "/openai/deployments/d",
        ),
        ("https://a.test/chat/completions", "a.test:443", "a.test", ""),
        ("https://a.test/v1/rerank", "a.test:443", "a.test", "/v1"),
        ("https://a.test/v2/rerank", "a.test:443", "a.test", "/v2"),
        ("https://a.test/rerank", "a.test:443", "a.test", ""),
        ("https://a.test/rerank/v1", "a.test:443", "a.test", "/rerank/v1"),
    ],
)
def test_urls(url, address, host, path):
    found = parse_base_url(url)
    assert (found.address, found.authority, found.path) == (address, host, path)
    assert found.is_tls == url.startswith("https")


@pytest.mark.parametrize(
    "url",
    [
        "canary:8000",
        "ftp://canary",
        "http://",
        "http://canary:0",
        "http://canary:x",
        "http://[canary",
        "http://me:canary@a",
        "http://a/v1?key=canary",
        "http://a/v1?api-version=1&key=canary",
        "http://a/openai/deployments/canary",
        "http://a/../canary",
        "https://[::1]",
    ],
)
def test_a_bad_url_is_refused_and_not_quoted(url):
    with pytest.raises(ValueError, match=r"^(must|https needs)") as refused:
        parse_base_url(url)
    assert "canary" not in str(refused.value)


SERVER = "models[0].servers[0]"


@pytest.mark.parametrize(
    ("more", "line", "said"),
    [
        ("listen: 0.0.0.0:4000", 5, "listen: is open to other machines"),
        ("listen: '[::]:4000'", 5, "listen: is open to other machines"),
        ("listen: localhost:4000", 5, "listen: 'localhost' is not an IP address"),
        ("keys_file:", 5, "keys_file: needs a value"),
        ("key_file: keys.json", 5, "key_file: unknown key (did you mean 'keys_file'?)"),
        ("keys_file: absent.json", 5, "keys_file: ./absent.json cannot be read: No such file or directory; `praxis-edge key create NAME`"),
        ("keys_file: keys.json\nallow_anonymous: true", 6, "allow_anonymous: cannot be combined"),
        ("tokens_per_day: 5", 5, "tokens_per_day: needs keys_file"),
        ("keys_file: keys.json\ntokens_per_day: 1M", 6, "tokens_per_day: must be a whole number"),
        ("keys_file: keys.json\ntokens_per_day:\n  alice: 5", 6, "tokens_per_day: needs a default"),
        ("fallback_when_busy: true", 5, "fallback_when_busy: needs a model with a fallback"),
        ("admin:\n  address: 0.0.0.0:9901", 6, "admin.address: 0.0.0.0 is not loopback or private"),
        ("tls:\n  certificates: [{cert_path: c, key_path: k}]", 5, "tls: ./c"),
        ("        api_key: canary", 4, f"{SERVER}: must not contain api_key"),
        ("        api_key_env: gsk_canary", 5, f"{SERVER}.api_key_env: must be the name of"),
        ("        api_key_env:", 5, f"{SERVER}.api_key_env: needs a value"),
        ("        api_key_env: UNSET", 5, f"{SERVER}.api_key_env: the variable UNSET is not set"),
        ("        api_key_env: EMPTY", 5, f"{SERVER}.api_key_env: the variable EMPTY must contain"),
        ("        api_key_file: absent", 5, f"{SERVER}.api_key_file: ./absent cannot be read"),
        ("        api_key_file: a\n        api_key_env: A", 4, f"{SERVER}: takes only one of"),
        ("        api_key_header: x-api-key", 4, f"{SERVER}: api_key_header needs"),
        ("        ca_file: ca.crt", 4, f"{SERVER}: ca_file needs an https:// URL"),
        ("        proxy: http://p:3128", 4, f"{SERVER}: proxy needs an https:// URL"),
        ("        proxy: http://me:canary@p", 5, f"{SERVER}.proxy: must have no user or password"),
        ("        drop_params: [model]", 5, f"{SERVER}.drop_params[0]: model cannot be set or dropped"),
        ("    fallback: {url: 'https://a.test', spending: {output_price: 1, usd_per_day: 5}}", 5, "models[0].fallback.spending"),
        ("    fallback: {url: 'https://a.test', spending: {input_price: 1, output_price: 1}}\nusage_file:", 6, "usage_file: is needed"),
        ("      - gpu-2:8000", 5, "models[0].servers[1]: must be a URL"),
        ("      - http://127.0.0.1:1/v1", 5, "models[0].servers[1]: appears twice"),
        ("    fallback:\n      url: https://a.test\n      ca_file: absent", 7, "models[0].fallback.ca_file: ./absent"),
        ("    fallback:\n      - https://a.test", 5, "models[0].fallback: must be one URL"),
        ("  - name: m\n    servers: [http://127.0.0.1:2]", 5, "models[1].name: 'm' appears twice"),
        ("  - name: '*'\n    servers: [http://127.0.0.1:2]", 5, "models[1].name: '*' is not a wildcard"),
        ("      - http://bad..host", 5, "models[0].servers[1]: must be a URL"),
    ],
)  # fmt: skip
def test_a_problem_is_reported_once_at_its_line(tmp_path, more, line, said):
    (tmp_path / "keys.json").write_text('{"keys": []}')
    with pytest.raises(ConfigRejected) as rejected:
        built(write(tmp_path, f"{MODEL}{more}\n"), ENVIRON)
    (problem,) = rejected.value.problems
    assert problem.line == line
    assert f"{problem.path}: {problem.why}".replace(str(tmp_path), ".").startswith(said)
    assert "canary" not in str(problem)


def test_a_litellm_file_is_pointed_to_models(tmp_path):
    with pytest.raises(ConfigRejected, match=r"model_list: unknown key \(did you mean 'models'"):
        built(write(tmp_path, "model_list:\n  - model_name: m\n"))


@pytest.mark.parametrize("more", ["", "listen: '[::1]:4000'", "listen: 0.0.0.0:4000\nallow_anonymous: true"])
def test_keys_are_optional_on_loopback_or_by_choice(tmp_path, more):
    assert built(write(tmp_path, MODEL + more)).chains.keys() == {"main"}


EVERYTHING = """
    listen: 0.0.0.0:4443
    keys_file: keys.json
    tokens_per_minute: 10
    tokens_per_day: {default: 100, "1e3": null}
    fallback_when_busy: true
    prefix_affinity: true
    timeout_secs: 900
    tls: {certificates: [{cert_path: localhost.crt, key_path: localhost.key}]}
    admin: {address: "127.0.0.1:9901"}
    store: {url: "redis://127.0.0.1:1", password_file: token}
    runtime: {log_level: DEBUG}
    models:
      - name: "1e3"
        model: theirs
        servers:
          - "http://${GPU}:8000"
          - {url: "http://[::1]:8000", weight: 2, max_concurrency: 4, api_key_file: token, api_key_header: api-key}
        fallback: {url: "https://a.test/api", api_key_env: PAID_KEY, model: large, ca_file: test-ca.crt}
      - name: other
        servers: ["http://${GPU}:8000/v1"]
        fallback: {url: "http://${GPU}:8000", model: small}
"""


@pytest.mark.parametrize("given", ["conf/praxis.yaml", "elsewhere/../conf/praxis.yaml"])
def test_the_printed_expansion_is_the_same_configuration_in_any_directory(tmp_path, monkeypatch, given):
    folder = write(tmp_path / "conf", EVERYTHING).parent
    (tmp_path / "elsewhere").mkdir()
    (folder / "keys.json").write_text('{"keys": []}')
    (folder / "token").write_text("canary")
    Authority(folder).leaf()
    monkeypatch.chdir(tmp_path)
    printed = dump_expansion(load(Path(given), ENVIRON))
    assert "canary" not in printed
    short, full = built(Path(given), ENVIRON), built(write(tmp_path / "elsewhere", printed), ENVIRON)
    assert short.effective() == full.effective()
    assert short.secrets == full.secrets == {folder / "keys.json", folder / "token"}
    assert list(short.clusters) == ["127.0.0.2-8000", "___1_-8000", "a.test-443", "127.0.0.2-8000.2"]


def test_https_implies_verified_tls_and_slow_servers_have_time(tmp_path):
    text = MODEL.replace("http://127.0.0.1:1", "https://a.test")
    (cluster,) = load(write(tmp_path, text), {}).gateway.clusters
    assert (cluster.host, cluster.tls.sni, cluster.tls.verify, cluster.tls.ca) == (
        "a.test",
        "a.test",
        True,
        None,
    )
    assert (cluster.first_byte_timeout_ms, cluster.read_timeout_ms) == (600_000, 600_000)
    assert cluster.health_check is None


def test_a_full_configuration_has_no_expansion(tmp_path):
    full = write(tmp_path, dump_expansion(load(write(tmp_path, MODEL), {})))
    with pytest.raises(ConfigRejected, match="is a full configuration already"):
        dump_expansion(load(full, {}))
