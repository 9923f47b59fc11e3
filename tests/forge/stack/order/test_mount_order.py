"""A KIND cluster is created after the files that its nodes mount."""

import pytest

from forge.plan.resources import ClusterResource, Driver
from forge.plan.selection import WHOLE_REACH, select, without_mount_order
from forge.plan.values import Desired, Key
from forge.stack.order.dependencies import with_dependencies
from forge.stack.order.flatten import flatten
from tests.forge.spec.reading import HEAD, load_text

SPOKE = Key("cluster", "spoke")
WRITER = "step/hub/write/01-template-file"
HOOK = ".forge/runtime/hook/config.yaml"
LAB = """\
  secrets: [{name: token}]
  clusters:
    - {name: hub, stacks: [%(hub)s]}
    - name: spoke
      stacks: [%(spoke)s]
      kindConfig: {nodes: [{role: control-plane, extraMounts: [{hostPath: %(mounted)s, containerPath: /a}]}]}
  stacks:
    write: {steps: [{type: template-file, source: t, target: %(written)s}]}
    join: {steps: [{type: exec, command: ['true']}]}
    accept: {after: [join], steps: [{type: exec, command: ['true']}]}
"""


def ordered(mounted, written, hub="write", spoke="join"):
    text = LAB % {"mounted": mounted, "written": written, "hub": hub, "spoke": spoke}
    spec = load_text(HEAD + text).environment
    steps = flatten(spec)
    desired = {key: Desired(key, "", "f", step) for key, step in steps}
    for name in ("hub", "spoke"):
        key = Key("cluster", name)
        desired[key] = Desired(key, name, "f", ClusterResource(name, name, Driver.KIND))
    desired[Key("secret", "token")] = Desired(Key("secret", "token"), "", "f", None)
    return with_dependencies(spec, desired, steps)


@pytest.mark.parametrize(
    ("lab", "awaited"),
    [
        pytest.param((HOOK, HOOK), [WRITER], id="the file"),
        pytest.param(("./hook.yaml", "hook.yaml"), [WRITER], id="a file of the project"),
        pytest.param((".forge/runtime/hook", HOOK), [WRITER], id="a folder that only the step makes"),
        pytest.param((".forge/secrets/token", HOOK), ["secret/token"], id="a generated secret"),
        pytest.param(("data", "data/page.yaml"), [], id="a folder of the project"),
        pytest.param((HOOK, HOOK, "", "join, write"), [], id="its own step would make a cycle"),
        pytest.param((HOOK, HOOK, "accept, write"), [], id="so would a step that waits for it"),
    ],
)
def test_a_cluster_waits_for_what_it_mounts_and_is_never_replaced_for_it(lab, awaited):
    spoke = ordered(*lab)[SPOKE]
    assert [str(need.key) for need in spoke.needs] == awaited
    assert spoke.follows == spoke.replaces_with == ()


@pytest.mark.parametrize("is_created", [False, True])
def test_a_command_for_one_cluster_starts_the_writers_cluster_only_to_create_it(is_created):
    resources = without_mount_order(ordered(HOOK, HOOK), [SPOKE] if is_created else [])
    assert (Key("cluster", "hub") in select(resources, [SPOKE], WHOLE_REACH)) is not is_created
