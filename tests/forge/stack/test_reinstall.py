"""Which histories of a Helm release call for an installation rather than an upgrade."""

import gzip
import json
from base64 import b64encode

import pytest

from forge.stack.helm.reinstall import needs_install


def secret(status):
    description = "superseded by new release" if status == "replaced" else "Upgrade complete"
    record = b64encode(b64encode(gzip.compress(json.dumps({"info": {"description": description}}).encode())))
    labels = {"status": "superseded" if status == "replaced" else status}
    return {"metadata": {"labels": labels}, "data": {"release": record.decode()}}


@pytest.mark.parametrize(
    ("oldest_first", "expected"),
    [
        pytest.param("", False, id="a new release needs no replacement"),
        pytest.param("failed", True, id="a failed installation"),
        pytest.param("pending-install", True, id="a killed installation"),
        pytest.param("failed failed pending-upgrade", True, id="upgrades of a failed installation"),
        pytest.param("failed deployed", False, id="a later success"),
        pytest.param("deployed failed", False, id="a failed upgrade"),
        pytest.param("superseded superseded failed", False, id="a failed rollback"),
        pytest.param("superseded uninstalled", True, id="an uninstalled release"),
        pytest.param("superseded replaced failed", True, id="a failed installation after an uninstall"),
    ],
)
def test_a_release_is_installed_until_it_is_deployed(oldest_first, expected):
    assert needs_install([secret(status) for status in reversed(oldest_first.split())]) == expected
