"""After any edits, manual changes and kills, `up` leaves what a fresh `up` would, as `plan` announced."""

# ruff: noqa: T201 - pytest shows the printed history when a seed fails
import json
import random
import re
import signal
from dataclasses import replace
from typing import get_args

import pytest

from forge.spec.steps import STEP_TYPES
from tests.kit.repeats import some_of
from tests.real.convergence import model
from tests.real.convergence.lab import ModelLab


def test_the_model_has_every_field_of_every_step_type():
    schema = {
        get_args(cls.model_fields["type"].annotation)[0]: {
            f.alias or name for name, f in cls.model_fields.items()
        }
        for cls in STEP_TYPES
        if cls.type_name() != "patch"  # tests/real/composition generates it
    }
    listed = {kind: {*fields, *model.NOT_VARIED.get(kind, ())} for kind, fields in model.FIELDS.items()}
    assert {kind: {"type", *model.COMMON, *model.FIXED, *fields} for kind, fields in listed.items()} == schema


@pytest.mark.long
@pytest.mark.apiserver
@pytest.mark.parametrize("seed", some_of(range(60)))
def test_up_converges(control_plane, web, tmp_path, seed):
    """Seed 0 starts with every step type, and is killed only at repeatable points. Odd seeds use helm 3."""
    rng, cluster = random.Random(seed), replace(control_plane, helm=4 - seed % 2)
    lab, fresh = (ModelLab(cluster, web, tmp_path) for _ in range(2))
    steps = []
    for kind in ("helm", "manifest", "capture", *rng.sample(list(model.FIELDS), 3)) if seed else model.FIELDS:
        steps = model.edited(steps, rng, kind)
    lab.write(steps)
    lab.forge("up")
    for _ in range(5 if seed else 3):
        previous, (content, _) = steps, lab.snapshot()
        if content and rng.random() < 0.5:
            name = rng.choice(sorted(content))
            print("tampering with", name)
            lab.tamper(name, content[name], delete=rng.random() < 0.5)
        steps = edit(lab, steps, rng)
        if not seed or rng.random() < 0.5:
            kill = rng.randint(2, 8 * len(steps) + 5), rng.choice((0, rng.random() / 2)) if seed else 0
            killed = lab.forge("up", "--delete-data", check=None, kill=kill)
            print("killed at", kill, killed.stdout, killed.stderr)
            assert killed.returncode in (0, -signal.SIGKILL) or "--replace" in killed.stderr
            steps = edit(lab, rng.choice((previous, steps)), rng)
        actual = up_as_planned(lab, steps)
        fresh.write(steps)
        fresh.forge("up")
        assert actual == fresh.snapshot()[0]
        fresh.forge("down")
    only_unignored_edits_are_drift(lab, steps, actual)
    lab.forge("down")
    assert lab.snapshot()[0] == fresh.snapshot()[0] == {}


def only_unignored_edits_are_drift(lab, steps, content):
    """Edit the key `i` of the ConfigMaps that have one writer: first where that ignores it, then elsewhere."""
    active = [step for step in steps if step["when"] != "a == b" and "ignoreDifferences" in step]
    writers = {
        name: [bool(step["ignoreDifferences"]) for step in active if name in model.touched(step)]
        for name, one in content.items()
        if "/configmap/" in name and "i" in one.get("data", {})
    }
    for is_ignored, code in ((True, 0), (False, 3)):
        if names := [name for name, ignoring in writers.items() if ignoring == [is_ignored]]:
            print("editing", names)
            lab.set_ignored(names[0], "edited")
            lab.forge("plan", "--detailed-exitcode", check=code)


def edit(lab, steps, rng):
    for _ in range(rng.randint(0, 4)):
        steps = model.edited(steps, rng)
    print("steps:", *({k: v for k, v in step.items() if v} for step in steps), sep="\n  ")
    lab.write(steps)
    return steps


def up_as_planned(lab, steps):
    """Run `up`, check it against the plan before and after, and return a snapshot."""
    before, old_uids = lab.snapshot()
    plan = lab.forge.data("plan", "--diff")
    diffs = json.loads(json.dumps(plan.pop("diff")).replace(lab.name, "LAB"))
    print("plan:", *(f"{c['verb']} {c['name']}: {c['cause']}" for c in plan["changes"]), sep="\n  ")
    done, replaced = lab.forge("up", "--delete-data", "--output=json", check=None), []
    assert json.loads(done.stdout)["data"]["plan"] == plan
    is_certain = all(diff["object"] for diff in diffs)
    while done.returncode:
        hint = re.search(r"--replace ([\w/-]+)", done.stdout)
        assert hint, done.stdout
        assert hint[1] not in replaced
        assert not is_certain or any(hint[0] in diff["note"] for diff in diffs)
        replaced.append(hint[1])
        done = lab.forge("up", "--delete-data", "--output=json", *hint[0].split(), check=None)
    after, uids = lab.snapshot()
    assert lab.forge.data("plan")["changes"] == []
    assert plan["changes"] or after == before

    announced = {f"{o['namespace']}/{o['kind'].lower()}/{o['name']}" for d in diffs if (o := d["object"])}
    changed = {
        n for n in uids | old_uids if before.get(n, {}) | {"owner": 0} != after.get(n, {}) | {"owner": 0}
    }
    deleted = {name for step in steps if step["type"] == "delete" for name in model.touched(step)}
    if is_certain and not replaced:
        assert changed <= announced
        assert {name for name, uid in uids.items() if old_uids.get(name, uid) != uid} <= deleted
    return after
