"""One `up` finishes a lab: each command sees current pods and copies, and `status` passes or `up` has warned."""

import json

import pytest
from kubernetes.client import CoreV1Api

from forge.api import open_lab
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.runtime_labs import write_lab

pytestmark = [pytest.mark.slow, pytest.mark.needs("kubectl")]

AVAILABLE = {"type": "wait", "resource": "deployment/app", "condition": "available"}


def shell(script, **fields):
    return {"type": "exec", "command": ["sh", "-c", script], **fields}


def patch(mode):
    return {"type": "patch", "resource": "configmap/conf", "patch": {"data": {"MODE": mode}}}


@pytest.fixture(scope="module")
def forge(tmp_path_factory):
    folder = tmp_path_factory.mktemp("one-up")
    forge = ForkedForge(folder, {"FORGE_RUNTIME": "embedded", "XDG_STATE_HOME": str(folder / "xdg")}, 120)
    container = {
        "name": "app",
        "image": "app",
        "command": ["sh", "-c", f"echo $MODE >{folder}/mode; exec sleep 600"],
        "envFrom": [{"configMapRef": {"name": "conf"}}],
    }
    pod = {"terminationGracePeriodSeconds": 1, "containers": [container]}
    spec = {
        "selector": {"matchLabels": {"app": "app"}},
        "template": {"metadata": {"labels": {"app": "app"}}, "spec": pod},
    }
    objects = [
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "conf"}, "data": {"MODE": "plain"}},
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "app"}, "spec": spec},
    ]
    (folder / "app.yaml").write_text("".join(f"---\n{json.dumps(one)}\n" for one in objects))
    yield forge
    forge("down")


def write(forge, hub=(), spoke=(), after=()):
    clusters = [{"name": name, "stacks": [name], "properties": {"items": [1]}} for name in ("hub", "spoke")]
    stacks = {
        "hub": {"steps": [{"type": "manifest", "path": "app.yaml"}, AVAILABLE, *hub]},
        "spoke": {"steps": list(spoke), "after": list(after)},
    }
    images = [{"name": "app", "process": []}]
    write_lab(forge.folder, runtime={"clusterPrefix": ""}, images=images, clusters=clusters, stacks=stacks)


def seen(forge):
    """Return and forget the lines that the commands have written."""
    log = forge.folder / "seen"
    lines = log.read_text().split()
    log.unlink()
    return lines


def test_a_command_sees_the_pod_with_the_present_value(forge):
    look = shell("cat mode >>seen")
    in_a_loop = {"type": "for-each", "property": "items", "steps": [patch("looped"), look]}
    for steps, expected in (
        ([patch("one"), look], ["one"]),
        ([patch("two"), look], ["two"]),
        ([look], ["plain"]),
        ([in_a_loop], ["looped"]),
    ):
        write(forge, steps)
        forge("up")
        assert seen(forge) == expected
    write(forge)
    forge("up")
    assert (forge.folder / "mode").read_text() == "plain\n"


def test_a_command_sees_the_copy_of_an_edited_source_and_runs_once(forge):
    copy = {"type": "configmap", "name": "join", "from": {"cluster": "hub"}, "timeout": "20s"}
    look = shell("kubectl get configmap/join -ojsonpath='{.data.token} ' >>seen")
    for token in ("one", "two"):
        write(forge, [{"type": "configmap", "name": "join", "data": {"token": token}}], [copy, look])
        forge("up")
        assert seen(forge) == [token]

    write(forge, [], [copy, look])
    forge("up")
    assert "its source ConfigMap join is missing in cluster hub" in forge("status").stdout


@pytest.mark.parametrize("maker", ["step", "manifest", "awaited-stack"])
def test_a_copy_right_after_its_source_is_current_for_the_next_command(forge, maker):
    source = {"type": "manifest", "path": "source.yaml"}
    copy = {"type": "configmap", "name": "copied", "from": {"cluster": "hub", "name": "source"}}
    look = shell("kubectl get configmap/copied -ojsonpath='{.data.token} ' >>seen")
    for token in (f"{maker}-1", f"{maker}-2"):
        made = {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": "source"},
            "data": {"token": token},
        }
        (forge.folder / "source.yaml").write_text(json.dumps(made))
        if maker == "step":
            source = {"type": "configmap", "name": "source", "data": {"token": token}}
        if maker == "awaited-stack":
            write(forge, [source], [copy, look], after=["hub/hub"])
        else:
            write(forge, [source, copy, look])
        forge("up")
        assert seen(forge) == [token]


def test_up_warns_of_each_step_that_does_not_stay_and_repairs_nothing(forge):
    write(forge, [shell("echo ran >>seen", unless=["false"]), shell("echo ran >>seen")])
    warnings = [
        line for line in forge("up", unsettled=True).stderr.splitlines() if "`status` will fail" in line
    ]
    assert seen(forge) == ["ran", "ran"]
    (warning,) = warnings
    assert "step/hub/hub/03-exec" in warning
    assert "`unless`" in warning
    forge("status", check=6)


def test_the_warning_about_an_object_names_the_field_that_excuses_it(forge):
    # The command's cluster does not wait for the hub, so Forge takes its edit for a controller's.
    edit = (
        'until kubectl --context kind-hub patch configmap/tuned -p \'{"data":{"a":"2"}}\'; do sleep 0.1; done'
    )
    write(forge, [{"type": "configmap", "name": "tuned", "data": {"a": "1"}}], [shell(edit)])
    assert "ignoreDifferences" in forge("up", unsettled=True).stderr


def test_a_file_that_is_broken_during_up_does_not_fail_it(forge):
    write(forge, [shell("echo '{' >forge.yaml")])
    forge("up")


def test_tests_and_steps_get_the_contexts_that_kind_would_give(forge):
    contexts = "kubectl config get-contexts -oname >>seen"
    write(forge, [shell(contexts)])
    forge("test", "--keep", "--", "sh", "-c", contexts)
    assert seen(forge) == ["kind-hub", "kind-spoke"] * 2


def test_a_failed_test_names_what_it_asked_the_embedded_runtime_for(forge):
    write(forge)
    forge("up")
    paths = [
        "/apis/batch/v1/jobs",
        "/api/v1/namespaces/default/pods/app/exec",
        "/api/v1/typos",
        "/apis/a.test/v1/cronjobs",
    ]
    script = "; ".join(f"kubectl get --raw {path} 2>/dev/null" for path in paths)
    said = " ".join(forge("test", "--", "sh", "-c", script, check=1).stderr.split())
    assert "the embedded runtime has no jobs, pods/exec: use KIND" in said
    assert "use KIND" not in forge("test", "--", "false", check=1).stderr


def test_a_kubeconfig_waits_for_its_account(forge):
    kubeconfig = {
        "type": "kubeconfig",
        "serviceAccount": "late",
        "namespace": "default",
        "target": ".forge/runtime/late",
    }
    write(
        forge,
        [shell("touch began"), kubeconfig],
        [
            shell(
                "until [ -e began ]; do sleep 0.1; done; sleep 1; kubectl --context kind-hub create serviceaccount late"
            )
        ],
    )
    forge("up")
    assert (forge.folder / ".forge/runtime/late").exists()


def test_start_does_not_bring_back_what_a_step_deletes(forge):
    maps = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}} for name in ("old", "tmp")]
    (forge.folder / "maps.yaml").write_text("".join(f"---\n{json.dumps(one)}\n" for one in maps))
    # After `start`, the manifest is applied again, because the command has changed one of its objects.
    steps = [
        {"type": "manifest", "path": "maps.yaml"},
        shell("kubectl delete configmap/tmp"),
        {"type": "delete", "resource": "configmap/old"},
    ]
    write(forge, spoke=steps)
    forge("up")
    forge("stop")
    forge("start")
    with open_lab(forge.folder, runtime="embedded") as lab:
        left = CoreV1Api(lab.kube("spoke")).list_namespaced_config_map("default").items
    assert {"old", "tmp"}.isdisjoint(one.metadata.name for one in left)
    assert "No changes" in forge("plan").stdout
