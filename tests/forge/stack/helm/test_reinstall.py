"""Which histories of a Helm release call for an installation rather than an upgrade."""

import gzip
import json
from base64 import b64encode

import pytest

from forge.stack.helm.history import is_undeployed, pending_install_hooks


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
def test_a_release_is_undeployed_until_one_revision_succeeds(oldest_first, expected):
    assert is_undeployed([secret(status) for status in reversed(oldest_first.split())]) == expected


def hook(name, phase="", events="pre-install", path=None):
    return {
        "kind": "Job",
        "name": name,
        "path": path or f"{name}.yaml",
        "events": events.split(),
        "last_run": {"phase": phase},
    }


DONE = "Succeeded"
BOTH = "pre-install post-install"


@pytest.mark.parametrize(
    ("chart", "newest_first", "pending"),
    [
        pytest.param([], [[]], [], id="a chart without hooks"),
        pytest.param([hook("a")], [[hook("a", DONE)]], [], id="succeeded"),
        pytest.param([hook("a")], [[hook("a", "Failed")]], ["a"], id="failed"),
        pytest.param([hook("a")], [[hook("a")]], ["a"], id="never reached"),
        pytest.param([hook("a", events="pre-upgrade")], [[]], [], id="not an install hook"),
        pytest.param([hook("a")], [[hook("a")], [hook("a", DONE)]], [], id="before a failed upgrade"),
        pytest.param(
            [hook("a")], [[hook("a", "Failed")], [hook("a", DONE)]], ["a"], id="the latest run counts"
        ),
        pytest.param([hook("a"), hook("b")], [[hook("a", DONE)]], ["b"], id="added by the fix"),
        pytest.param([hook("a")], [[hook("a", DONE), hook("b", "Failed")]], [], id="removed by the fix"),
        pytest.param([hook("a2", path="a")], [[hook("a1", DONE, path="a")]], [], id="a generated name"),
        pytest.param(
            [hook("b", path="all"), hook("c", path="all")],
            [[hook("a", DONE, path="all")]],
            ["b", "c"],
            id="other hooks of the same template",
        ),
        pytest.param([hook("a", events=BOTH)], [[hook("a", DONE, BOTH)]], ["a"], id="its second run is due"),
        pytest.param([hook("ended")], [[hook("ended", "Running")]], [], id="completed after helm was killed"),
        pytest.param([hook("a")], [[hook("a", "Running")]], ["a"], id="still running"),
    ],
)
def test_which_install_hooks_have_yet_to_succeed(chart, newest_first, pending):
    attempts = [{"hooks": hooks} for hooks in newest_first]
    found = pending_install_hooks({"hooks": chart}, attempts, lambda run: run["name"] == "ended")
    assert [one["name"] for one in found] == pending
