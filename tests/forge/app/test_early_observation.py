"""An observation that began before forge.yaml was loaded counts only if it asked for the same resources."""

from types import SimpleNamespace

import pytest

from forge.app.observed import EarlyObservation
from forge.plan.values import Key, Owner

WEB, DB = Key("service", "web"), Key("service", "db")


@pytest.mark.parametrize(
    ("wanted", "calls"),
    [({WEB: "lab-web"}, 1), ({WEB: "renamed"}, 2), ({WEB: "lab-web", DB: "lab-db"}, 2)],
)
def test_the_host_is_asked_again_only_for_other_names(wanted, calls):
    asked = []

    def observe(_, names):
        asked.append(names)
        return names

    owner = Owner("lab", "1")
    early = EarlyObservation(SimpleNamespace(observe=observe), owner, {WEB: SimpleNamespace(name="lab-web")})
    assert early.observe(owner, wanted) == wanted
    assert len(asked) == calls
