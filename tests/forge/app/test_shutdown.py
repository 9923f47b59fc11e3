"""Every command ends services in the same order."""

import threading
from dataclasses import replace

import pytest

from forge.app import services
from forge.app.stop import stop
from forge.plan.shutdown import dependents_among
from tests.forge.kit.fake_lab import FakeLab, file

pytestmark = pytest.mark.usefixtures("brief_uptime")


def shop(version=1, worker="dependsOn: {migrate: {condition: completed}}"):
    edited = f"env: {{V: '{version}'}}"
    return file(
        f"name: db, {edited}",
        "name: migrate, args: [exit, '0'], dependsOn: [db]",
        f"name: worker, {worker}, {edited}",
        f"name: web, dependsOn: [db], {edited}",
    )


def up_with(lab, text):
    lab.write(text)
    assert lab.up()[1].is_complete


COMMANDS = {
    "stop": lambda lab: stop(lab.lab, print, lab.cancel, lab.request),
    "service stop": lambda lab: services.stop(lab.lab, [], lab.listener, open_host=lab.open_host),
    "down": FakeLab.down,
    "a replacement": lambda lab: up_with(lab, shop(2)),
    "a removal": lambda lab: up_with(lab, file("name: other")),
}


@pytest.fixture
def lab(tmp_path):
    return FakeLab(tmp_path)


def running_when_db_ends(lab, command):
    """The two dependents wait for each other, so they must also end in parallel."""
    together = threading.Barrier(2, timeout=20)
    seen = []

    def before(mutation):
        verb, name = mutation.split()
        with lab.machine.lock:
            running = lab.running() & {"db", "web", "worker"}
        if verb not in ("stop_service", "remove_service") or name not in running:
            return
        if name == "db":
            seen.append(running)
        else:
            together.wait()

    lab.machine.before = before
    COMMANDS[command](lab)
    return seen


@pytest.mark.parametrize("command", COMMANDS)
def test_dependents_end_first_and_together_without_forge_yaml(lab, command):
    up_with(lab, shop(worker="dependsOn: []"))
    up_with(lab, shop())
    (lab.folder / "forge.yaml").unlink()
    assert running_when_db_ends(lab, command) == [{"db"}]


def test_forge_yaml_orders_a_lab_that_recorded_no_dependencies(lab):
    up_with(lab, shop())
    state = lab.lab.state()
    records = {key: replace(record, depends_on=None) for key, record in state.resources.items()}
    lab.lab.store.write(replace(state, resources=records))
    assert running_when_db_ends(lab, "down") == [{"db"}]


def test_an_unchanged_dependent_outlives_a_replacement(lab):
    up_with(lab, shop())
    mutations = []
    lab.machine.before = mutations.append
    up_with(lab, shop().replace("'1'", "'2'", 1))
    assert mutations == ["remove_service db", "create_service db"]


def test_a_dependent_without_its_new_image_keeps_running(lab):
    up_with(lab, shop())
    lab.write(shop(2).replace("'app:1', name: web", "'app:missing', name: web"))
    assert not lab.up()[1].is_complete
    assert {"web", "db"} <= lab.running()


def test_records_that_contradict_each_other_cannot_block_a_shutdown():
    dependents = dependents_among("ab", {"a": "b", "b": "a"})
    assert sorted(map(len, dependents.values())) == [0, 1]


def test_a_renamed_service_starts_once_the_old_one_has_freed_its_port(lab):
    up_with(lab, file("name: old, ports: ['127.0.0.1:18099:80']"))
    lab.write(file("name: new, ports: ['127.0.0.1:18099:80']"))
    plan, outcome = lab.up()
    (creation,) = (action for action in plan.actions if action.change.key.name == "new")
    assert [need.key.name for need in creation.after] == ["old"]
    assert outcome.is_complete
