"""`up` names a low inotify limit before it starts KIND nodes."""

from types import SimpleNamespace

import pytest

from forge.app.reconcile.inotify import inotify_warning
from forge.plan.resources import ClusterResource, Driver
from forge.plan.values import Action, Change, Key, Plan, Verb
from tests.forge.spec.reading import HEAD, load_text

EAST = Key("cluster", "east")


@pytest.mark.parametrize(
    ("limit", "driver", "is_planned", "machine", "warns"),
    [
        (128, Driver.KIND, True, None, True),
        (512, Driver.KIND, True, None, False),
        (128, Driver.KIND, False, None, False),
        (128, Driver.EMBEDDED, True, None, False),
        (128, Driver.KIND, True, "Docker Desktop's VM", False),
    ],
)
def test_the_warning_has_the_command(monkeypatch, limit, driver, is_planned, machine, warns):
    monkeypatch.setattr("forge.host.system.machine.sysctl", lambda _: limit)
    spec = load_text(f"{HEAD}  clusters: [{{name: east, nodes: {{workers: 2}}}}]\n").environment
    prepared = SimpleNamespace(
        desired_state=SimpleNamespace(
            spec=spec, clusters={EAST: ClusterResource("east", "lab-east", driver)}
        ),
        plan=Plan("lab", "docker", (Action(Change(Verb.CREATE, EAST)),) * is_planned),
        host=SimpleNamespace(other_machine=lambda: machine),
    )
    assert ("sysctl fs.inotify.max_user_instances=512" in inotify_warning(prepared)) == warns
