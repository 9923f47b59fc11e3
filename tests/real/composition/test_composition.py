"""After any edits, changes by hand and kills, a lab of two clusters equals a fresh one, and that a script."""

# ruff: noqa: T201 - pytest shows the printed history when a seed fails
import json
import random
import signal
from contextlib import contextmanager
from dataclasses import replace
from itertools import pairwise

import pytest

from forge.spec.schema_lookup import step_types
from tests.forge.kit.embedded_node import running_node
from tests.kit.repeats import some_of
from tests.real import control_plane as control_planes
from tests.real.composition import model
from tests.real.composition.lab import COREFILE, FOREIGN, TwoClusterLab, comparable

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


def seeds(short_in_ci, whole_in_ci, start):
    """Return 100 short seeds and 10 whole ones, as (seed, rounds). A short one ends after its first `up`."""
    found = []
    for numbers, rounds, in_ci in ((range(100), 0, short_in_ci), (range(100, 110), ROUNDS, whole_in_ci)):
        for number in (*numbers[:in_ci], *some_of(numbers[in_ci:])):
            marks = () if number in numbers[:in_ci] else pytest.mark.long
            name = f"{'whole' if rounds else 'short'} {start + number}"
            found.append(pytest.param(start + number, rounds, marks=marks, id=name))
    return found


@pytest.mark.slow
@pytest.mark.needs("kubectl")
@pytest.mark.parametrize(("seed", "rounds"), seeds(2, 1, start=0))
def test_on_embedded_clusters(embedded, tmp_path, seed, rounds):
    kinds = [kind for kind in model.GENERATORS if kind != "helm"]
    play(random.Random(seed), kinds, lambda: TwoClusterLab(embedded, {}, tmp_path), rounds)


@pytest.mark.long
@pytest.mark.apiserver
@pytest.mark.parametrize(("seed", "rounds"), seeds(0, 0, start=1000))
def test_on_real_api_servers(control_plane, second_control_plane, tmp_path, seed, rounds):
    """Odd seeds use helm 3."""
    kubeconfigs = {"hub": control_plane.kubeconfig, "spoke": second_control_plane.kubeconfig}
    env = replace(control_plane, helm=4 - seed % 2).env
    try:
        play(
            random.Random(seed),
            list(model.GENERATORS),
            lambda: TwoClusterLab(kubeconfigs, env, tmp_path),
            rounds,
        )
    finally:
        control_plane.run("kubectl", "delete", "configmap/coredns", "-nkube-system", "--ignore-not-found")


def play(rng, kinds, new_lab, rounds):
    lab, steps = new_lab(), []
    for kind in (*["manifest"] * 3, *rng.sample(kinds, len(kinds)), "secret", *["patch"] * 4, "exec", "exec"):
        steps = model.edited(steps, rng, kinds, kind)
    steps, inputs = edit(lab, steps, rng, kinds)
    expected, seen = first_up(lab, steps)
    for _ in range(rounds):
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
        lab.take_logs([])
        print(lab.forge("up", "--delete-data").stderr)
        assert lab.forge.data("plan")["changes"] == []
        lab.forge("status")
        found, seen_after_edit = lab.snapshot(), lab.take_logs(steps)
        with own_corefile_kept(lab):
            fresh = new_lab()
            fresh.write(steps, inputs)
            expected, seen = first_up(fresh, steps)
        assert without_others_keys(found, expected) == expected
        check_repeated_commands(seen_after_edit, seen, steps)
    with own_corefile_kept(lab):
        script = new_lab()
        script.run_as_script(steps, inputs)
        assert expected == script.snapshot()
    assert seen == {step["id"]: comparable(objects) for step, objects in script.take_logs(steps)}
    if rounds:
        lab.forge("down")
        left = {
            f"{cluster} configmap/foreign": {"data": FOREIGN, "labels": {}} for cluster in ("hub", "spoke")
        }
        left[COREFILE] = {"blocks": [".:53 { errors"]}
        assert without_others_keys(lab.snapshot(), left) == left


@contextmanager
def own_corefile_kept(lab):
    text = lab.corefile()
    yield
    lab.set_corefile(text)


def first_up(lab, steps):
    """Start a lab with one `up`, and return its snapshot and what each command saw."""
    print(lab.forge("up").stderr)
    assert lab.forge.data("plan")["changes"] == []
    content, logs = lab.snapshot(), lab.take_logs(steps)
    assert sorted(step["id"] for step, _ in logs) == sorted(
        step["id"] for step in steps if step["type"] == "exec"
    )
    for cluster in ("hub", "spoke"):
        moments = [objects for step, objects in logs if model.STACKS[step["stack"]] == cluster]
        for before, after in pairwise([*moments, lab.last_objects]):
            assert stale_workloads(cluster, before, after) == []
    return content, {step["id"]: comparable(objects) for step, objects in logs}


def stale_workloads(cluster, before, after):
    """Return the Deployments that Kubernetes would not have rolled, although a source of theirs has changed."""
    stale = []
    for name in before.keys() & after.keys():
        template = before[name].get("spec", {}).get("template")
        if template is None or template != after[name]["spec"]["template"]:
            continue
        for entry in template["spec"]["containers"][0]["envFrom"]:
            ((ref, source),) = entry.items()
            key = f"{cluster} {ref.removesuffix('Ref').lower()}/{source['name']}"
            if before.get(key, {}).get("data") != after.get(key, {}).get("data"):
                stale.append((name, key))
    return stale


def check_repeated_commands(logs, seen_when_fresh, steps):
    """After an edit, no command runs twice, and each sees the copies that a fresh lab gives it."""
    ids = [step["id"] for step, _ in logs]
    assert len(ids) == len(set(ids))
    for step, objects in logs:
        later = json.dumps([one for one in steps[steps.index(step) :] if one["stack"] == "spoke"])
        fresh, found = seen_when_fresh[step["id"]], comparable(objects)
        copies = {name: fresh[name] for name in fresh if name.startswith("spoke") and name.endswith("/copy")}
        if "copy" not in later:
            assert without_others_keys({name: found[name] for name in copies}, copies) == copies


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
