"""After any edits, changes by hand and kills, a lab of two clusters equals a fresh one, and that a script."""

# ruff: noqa: T201 - pytest shows the printed history when a seed fails
import random
import signal
from dataclasses import replace

import pytest

from forge.spec.schema_lookup import step_types
from tests.forge.kit.embedded_node import running_node
from tests.kit.repeats import some_of
from tests.real import control_plane as control_planes
from tests.real.composition import model
from tests.real.composition.lab import FOREIGN, TwoClusterLab

ROUNDS = 3


def test_every_step_type_is_generated_here_or_in_one_cluster():
    assert {*model.GENERATORS, *model.NOT_GENERATED} == set(step_types())


@pytest.fixture(scope="module")
def embedded(tmp_path_factory):
    with (
        running_node(tmp_path_factory.mktemp("hub")) as hub,
        running_node(tmp_path_factory.mktemp("spoke")) as spoke,
    ):
        yield {"hub": hub.cluster.kubeconfig, "spoke": spoke.cluster.kubeconfig}


@pytest.fixture(scope="module")
def second_control_plane(control_plane, tmp_path_factory):
    with control_planes.started(tmp_path_factory.mktemp("spoke")) as cluster:
        yield cluster


@pytest.mark.slow
@pytest.mark.needs("kubectl")
@pytest.mark.parametrize(
    "seed", [0, 1, *(pytest.param(one, marks=pytest.mark.long) for one in some_of(range(2, 62)))]
)
def test_on_embedded_clusters(embedded, tmp_path, seed):
    kinds = [kind for kind in model.GENERATORS if kind != "helm"]
    play(random.Random(seed), kinds, lambda: TwoClusterLab(embedded, {}, tmp_path))


@pytest.mark.long
@pytest.mark.apiserver
@pytest.mark.parametrize("seed", some_of(range(200)))
def test_on_real_api_servers(control_plane, second_control_plane, tmp_path, seed):
    """Odd seeds use helm 3."""
    kubeconfigs = {"hub": control_plane.kubeconfig, "spoke": second_control_plane.kubeconfig}
    env = replace(control_plane, helm=4 - seed % 2).env
    play(random.Random(seed), list(model.GENERATORS), lambda: TwoClusterLab(kubeconfigs, env, tmp_path))


def play(rng, kinds, new_lab):
    lab, steps = new_lab(), []
    for kind in (
        "manifest",
        "manifest",
        "manifest",
        *rng.sample(kinds, len(kinds)),
        "secret",
        "patch",
        "patch",
        "patch",
    ):
        steps = model.edited(steps, rng, kinds, kind)
    steps, inputs = edit(lab, steps, rng, kinds)
    lab.forge("up")
    for _ in range(ROUNDS):
        content = lab.snapshot()
        for name in rng.sample(sorted(content), rng.randint(0, 2)):
            print("by hand:", name)
            lab.tamper(name, content[name], rng)
        steps, inputs = edit(lab, steps, rng, kinds)
        if rng.random() < 0.4:
            kill = rng.randint(2, 6 * len(steps)), rng.choice((0, rng.random() / 20))
            killed = lab.forge("up", "--delete-data", check=None, kill=kill)
            print("killed at", kill, killed.stderr)
            assert killed.returncode in (0, -signal.SIGKILL)
            steps, inputs = edit(lab, steps, rng, kinds)
        assert (lab.forge("status", check=None).returncode != 0) == bool(lab.forge.data("plan")["changes"])
        print(lab.forge("up", "--delete-data").stderr)
        assert lab.forge.data("plan")["changes"] == []
        lab.forge("status")
        fresh = new_lab()
        fresh.write(steps, inputs)
        fresh.forge("up")
        expected = fresh.snapshot()
        assert without_others_keys(lab.snapshot(), expected) == expected
    script = new_lab()
    script.run_as_script(steps, inputs)
    assert expected == script.snapshot()
    lab.forge("down")
    left = {f"{cluster} configmap/foreign": {"data": FOREIGN, "labels": {}} for cluster in ("hub", "spoke")}
    assert without_others_keys(lab.snapshot(), left) == left


def without_others_keys(found, expected):
    """A key that was set by hand is no longer the lab's, so it stays when the lab stops setting it."""
    for name in found.keys() & expected.keys():
        data = found[name].get("data", {})
        for key in data.keys() - expected[name].get("data", {}).keys():
            if data[key] == "hand":
                del data[key]
    return found


def edit(lab, steps, rng, kinds):
    for _ in range(rng.randint(0, 3)):
        steps = model.edited(steps, rng, kinds)
    is_first = "TAG" not in lab.env
    inputs = {
        name: rng.choice(values) if is_first or rng.random() < 0.2 else lab.env[name]
        for name, values in model.INPUTS.items()
    }
    print("steps:", inputs, *steps, sep="\n  ")
    lab.write(steps, inputs)
    return steps, inputs
