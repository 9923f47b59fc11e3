"""No paid upstream passes the cap of an account unnoticed, and removing one is never refused."""

import json

import pytest

from edge.config.load import load_partial
from edge.config.problems import ConfigRejected
from edge.server.build import build
from tests.edge.kit.in_process_gateway import outside, write

KEYS = {"ONE": "first", "SAME": "first", "TWO": "second"}
PRICES = {"input_price": 1, "output_price": 1}
PAID = {"url": "http://127.0.0.1:1", "api_key_env": "ONE", "spending": PRICES}
CAPPED = PAID | {"spending": PRICES | {"account": "capped"}}
OTHER = PAID | {"url": "http://127.0.0.1:2"}
OWN = {"url": "http://127.0.0.1:3"}
SHARES, UNUSED = "the same URL and key", "limits nothing"


def load(folder, servers, previous=None, accounts=("capped",)):
    config = {
        "accounts": {"open": {}} | {name: {"usd_per_day": 3} for name in accounts},
        "models": [{"name": f"m{at}", "servers": [server]} for at, server in enumerate(servers)],
    }
    return build(load_partial(write(folder, json.dumps(config)), KEYS), outside([]), previous)


@pytest.mark.parametrize(
    ("servers", "error"),
    [
        pytest.param([CAPPED, PAID], SHARES, id="a second model on the key"),
        pytest.param([CAPPED, {"url": PAID["url"], "api_key_env": "ONE"}], SHARES, id="without any spending"),
        pytest.param([CAPPED, PAID | {"api_key_env": "SAME", "api_key_header": "x-api-key"}], SHARES, id="under another name"),
        pytest.param([CAPPED, PAID | {"api_key_env": "TWO"}], "", id="another key"),
        pytest.param([CAPPED, OTHER], "", id="another URL"),
        pytest.param([CAPPED, PAID | {"spending": PRICES | {"account": "open"}}], "", id="another account"),
        pytest.param([CAPPED, PAID | {"spending": {"input_price": 0, "output_price": 0}}], "", id="a free model"),
        pytest.param([OWN | {"spending": CAPPED["spending"]}, OWN], "", id="an own server's unpriced model"),
        pytest.param([OTHER], UNUSED, id="an unused account beside a paid upstream"),
        pytest.param([OWN | {"api_key_env": "ONE"}], "", id="an unused account alone"),
    ],
)  # fmt: skip
def test_a_paid_upstream_without_an_account(tmp_path, servers, error):
    if not error:
        assert not load(tmp_path, servers).loaded.warnings
        return
    with pytest.raises(ConfigRejected, match=f"{error}.*add `account: capped`"):
        load(tmp_path, servers)


def test_a_reload_may_remove_an_accounts_last_upstream_but_not_its_name(tmp_path):
    before = load(tmp_path, [OTHER, CAPPED])
    removed = load(tmp_path, [OTHER], before)
    (warning,) = load(tmp_path, [OTHER], removed).loaded.warnings
    assert "a restart will fail" in warning.why
    with pytest.raises(ConfigRejected, match=UNUSED):
        load(tmp_path, [OTHER, PAID], before)
    with pytest.raises(ConfigRejected, match=UNUSED):
        load(tmp_path, [OTHER, CAPPED], before, accounts=("capped", "new"))


def test_a_reload_may_also_rename_the_model_that_stays_or_change_its_key(tmp_path):
    renamed = load(tmp_path, [OTHER], load(tmp_path, [CAPPED, OTHER]))
    assert load(tmp_path, [OTHER | {"api_key_env": "TWO"}], renamed).loaded.warnings


def test_an_unused_account_stops_no_start_if_the_other_upstreams_have_caps(tmp_path):
    (warning,) = load(tmp_path, [OTHER | {"spending": PRICES | {"usd_per_day": 10}}]).loaded.warnings
    assert UNUSED in warning.why
