"""Reading and writing single-context kubeconfigs."""

import base64
import contextlib
import json
from pathlib import Path
from typing import Any

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from forge.host.kube import kubeconfig
from forge.host.kube.kubeconfig import InvalidKubeconfig, KubeContext


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


CONFIG = KubeContext(
    "lab",
    {"server": "https://127.0.0.1:6443", "certificate-authority-data": encoded("CA")},
    {"client-certificate-data": encoded("CRT"), "client-key-data": encoded("KEY")},
)


def document(**other: Any) -> dict[str, Any]:
    return {**json.loads(CONFIG.text()), **other}


def test_a_kubeconfig_round_trips(tmp_path: Path) -> None:
    (tmp_path / "k").write_bytes(CONFIG.text())
    found = kubeconfig.read(tmp_path / "k")
    assert found == CONFIG
    assert (found.server, found.ca) == ("https://127.0.0.1:6443", b"CA")


def test_a_kubeconfig_is_valid_yaml(tmp_path: Path) -> None:
    assert yaml.safe_load(CONFIG.text()) == document()
    (tmp_path / "k").write_text(yaml.safe_dump(document()))
    assert kubeconfig.read(tmp_path / "k") == CONFIG


def test_changing_the_address_keeps_other_fields() -> None:
    moved = CONFIG.with_server("https://127.0.0.1:1")
    assert moved.server == "https://127.0.0.1:1"
    assert moved.with_server(CONFIG.server) == CONFIG


def test_the_repr_shows_no_private_key() -> None:
    assert encoded("KEY") not in repr(CONFIG)


@pytest.mark.parametrize(
    ("text", "why"),
    [
        pytest.param(None, "No such file", id="missing"),
        pytest.param("{", "is not a kubeconfig", id="broken JSON"),
        pytest.param("a: [", "is not a kubeconfig", id="broken YAML"),
        pytest.param("[]", "not a mapping", id="a list"),
        pytest.param("{}", "has no context ''", id="empty"),
        pytest.param(json.dumps(document(contexts=None)), "has no context 'lab'", id="no contexts"),
        pytest.param(
            json.dumps(document(contexts=[7, {"name": "lab"}])), "no context 'lab'", id="odd contexts"
        ),
        pytest.param(json.dumps(document(clusters=[])), "no cluster 'lab'", id="no cluster"),
        pytest.param(
            json.dumps(document(clusters=[{"name": "lab", "cluster": {}}])), "with a server", id="no server"
        ),
    ],
)
def test_an_invalid_kubeconfig_reports_why(tmp_path: Path, text: str | None, why: str) -> None:
    if text is not None:
        (tmp_path / "k").write_text(text)
    with pytest.raises(InvalidKubeconfig, match=why):
        kubeconfig.read(tmp_path / "k")


@given(st.text(max_size=80))
def test_any_text_parses_or_is_rejected(text: str) -> None:
    with contextlib.suppress(ValueError):
        assert isinstance(kubeconfig.parse(text), dict)
