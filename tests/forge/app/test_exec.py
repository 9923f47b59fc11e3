"""The life of an `exec` step: its guard, undo, capture and files, through `plan`, `up` and `down`."""

import json

import pytest

from forge.errors import UsageError
from tests.forge.kit.fake_adapters import FakeClusterLab
from tests.forge.kit.fake_host import Machine

pytestmark = pytest.mark.slow


@pytest.fixture
def lab(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    made = FakeClusterLab(tmp_path / "lab", Machine())
    made.folder.mkdir()
    made.fleet.contexts["theirs"] = "id-of-theirs"
    return made


def write(lab, *steps, **cluster):
    spec = {
        "runtime": {"provider": "docker"},
        "network": {"loadBalancer": {"type": "none"}},
        "secrets": [{"name": "password"}],
        "clusters": [{"name": "east", "stacks": ["base"], **cluster}],
        "stacks": {"base": {"steps": steps}},
    }
    head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": "lab"}}
    (lab.folder / "forge.yaml").write_text(json.dumps({**head, "spec": spec}))


def up(lab, *steps, **cluster):
    """Apply the steps, and return what their commands logged."""
    write(lab, *steps, **cluster)
    assert lab.up_deleting()[1].failed == {}
    assert lab.plan() == ""
    return logged(lab)


def logged(lab):
    log = lab.folder / "log"
    lines = log.read_text().split() if log.exists() else []
    log.unlink(missing_ok=True)
    return lines


def sh(script):
    return ["sh", "-c", script]


def marker(name, **fields):
    return {
        "type": "exec",
        "command": sh(f"touch {name}; echo +{name}$V >>log"),
        "unless": ["test", "-f", name],
        "undo": sh(f"rm {name}; echo -{name}$V >>log"),
        **fields,
    }


A, B, C = map(marker, "abc")


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        pytest.param([A], [A], [], id="unchanged"),
        pytest.param([A, B], [], ["-b", "-a"], id="removed, newest first"),
        pytest.param([A, B], [B], ["-a"], id="the first removed"),
        pytest.param([A, B], [C, A, B], ["+c"], id="shifted"),
        pytest.param([A, B], [B, A], [], id="swapped"),
        pytest.param([A], [marker("a", env={"V": "2"})], ["-a", "+a2"], id="edited"),
        pytest.param([A], [{"type": "configmap", "name": "x"}, marker("a", env={"V": "2"})], ["-a", "+a2"], id="edited and shifted"),
        pytest.param([A], [marker("a", when="a == b")], ["-a"], id="switched off"),
        pytest.param([A], [marker("a", undo=["true"])], [], id="only the undo edited"),
        pytest.param([A], [marker("a", undo=[])], [], id="the undo dropped"),
    ],
)  # fmt: skip
def test_an_edit_runs_and_undoes_only_what_changed(lab, before, after, expected):
    up(lab, *before)
    assert up(lab, *after) == expected


@pytest.mark.parametrize("cluster", [{}, {"driver": "existing", "context": "theirs"}])
def test_down_undoes_without_the_file(lab, cluster):
    assert up(lab, marker("a", env={"V": "1"}), B, **cluster) == ["+a1", "+b"]
    (lab.folder / "forge.yaml").unlink()
    lab.down()
    assert logged(lab) == ["-b", "-a1"]
    assert not list(lab.folder.glob(".forge/secrets/*"))


def test_down_undoes_after_the_cluster_has_vanished(lab):
    up(lab, A)
    lab.fleet.clusters.clear()
    lab.apis.clear()
    lab.down()
    assert logged(lab) == ["-a"]


def test_the_guard_makes_drift_visible(lab):
    up(lab, A)
    (lab.folder / "a").unlink()
    assert "update step/east/base/01-exec" in lab.plan()
    assert up(lab, A) == ["+a"]


def test_what_was_there_before_is_not_undone(lab):
    (lab.folder / "a").touch()
    assert up(lab, A) + up(lab) == []


def test_a_failing_undo_is_kept_for_the_next_run(lab):
    up(lab, marker("a", undo=sh("test -f allowed && echo -a >>log")))
    write(lab)
    assert [error.code for error in lab.up_deleting()[1].failed.values()] == ["FG0793"]
    (lab.folder / "allowed").touch()
    assert up(lab) == ["-a"]


def test_a_failed_command_is_undone_if_possible(lab):
    write(lab, marker("a", command=["false"], undo=sh("echo tried >>log; false")))
    assert [error.code for error in lab.up()[1].failed.values()] == ["FG0740"]
    assert up(lab) == ["tried"]


MINT = {
    "type": "exec",
    "command": sh("echo mint >>log; echo hunter$((1 + 1))2 | tee /dev/stderr"),
    "capture": "token",
    "secret": True,
    "unless": sh('test -n "$FORGE_CAPTURED"'),
    "undo": sh('echo "revoke-$FORGE_CAPTURED" >>log'),
}


def test_a_secret_capture_reaches_commands_and_not_the_state(lab):
    token = "{{ captures.east.token }}"
    use = {"type": "exec", "command": sh('echo "$T-$(cat)" >>log'), "env": {"T": token}, "stdin": token}
    assert up(lab, MINT, use) == ["mint", "hunter22-hunter22"]
    assert not [path for path in lab.folder.glob(".forge/state*") if "hunter22" in path.read_text()]
    assert up(lab, A, MINT) == ["+a"]
    assert up(lab, A) == ["revoke-hunter22"]


def test_a_failing_command_does_not_show_its_secret_output(lab):
    write(lab, MINT | {"command": sh("v=hunter$((1 + 1))2; echo $v; echo no luck with $v >&2; false")})
    (error,) = lab.up()[1].failed.values()
    assert error.detail == ("no luck with ***",)


def test_any_capture_can_be_secret(lab):
    source = {"type": "configmap", "name": "x", "data": {"k": "hunter22"}}
    capture = {"type": "capture", "resource": "configmap/x", "jsonpath": "{.data.k}", "key": "k"}
    up(lab, source, capture | {"timeout": "5s", "interval": "1s", "secret": True})
    assert [path.name for path in lab.folder.glob(".forge/**/*.json") if "hunter22" in path.read_text()] == [
        "_captures.json"
    ]


def test_a_generated_secret_is_a_variable(lab):
    step = {"type": "exec", "command": sh("echo ${#P} >>log"), "secrets": {"P": "password"}}
    assert up(lab, step) == ["64"]


def test_a_written_file_is_repaired_followed_and_removed(lab):
    path = ".forge/runtime/deep/out"
    writer = {"type": "exec", "command": ["tee", path], "stdin": "one", "writes": [path]}
    reader = {"type": "exec", "command": sh('cat "$F" >>log'), "env": {"F": path}, "reads": [path]}
    assert up(lab, writer, reader) == ["one"]
    (lab.folder / path).unlink()
    assert "update step/east/base/01-exec" in lab.plan()
    assert up(lab, writer | {"stdin": "two"}, reader) == ["two"]
    up(lab)
    assert not (lab.folder / path).exists()


@pytest.mark.parametrize(
    ("fields", "code", "why"),
    [
        ({"command": ["true"], "capture": "k"}, "FG0791", "empty"),
        ({"command": ["printf", "\\377"], "capture": "k"}, "FG0791", "UTF-8"),
        ({"command": ["seq", "20000"], "capture": "k", "secret": True}, "FG0791", "64 KiB"),
        ({"command": ["true"], "writes": ["out"]}, "FG0792", "did not write"),
    ],
)
def test_a_command_must_deliver(lab, fields, code, why):
    write(lab, {"type": "exec", **fields})
    (error,) = lab.up()[1].failed.values()
    assert (error.code, why in error.why) == (code, True)


@pytest.mark.parametrize(
    ("choice", "names"), [("all", "main w1 w2"), ("workers", "w1 w2"), ("first-control-plane", "main")]
)
def test_each_node_gets_the_values_and_has_its_own_guard(lab, choice, names):
    value, last = 'it\'s "$1"\n`two` lines', lab.folder / names.split()[-1]
    step = {
        "type": "exec",
        "nodes": choice,
        "command": sh('echo $FORGE_NODE >>log; { printf "%s|" "$V"; cat; } >$FORGE_NODE'),
        "unless": sh("test -f $FORGE_NODE"),
        "undo": sh("echo $FORGE_NODE >>log"),
        "env": {"V": value},
        "stdin": "first\nsecond",
    }
    assert up(lab, step) == names.split()
    assert last.read_text() == f"{value}|first\nsecond"
    last.unlink()
    assert up(lab, step) == [last.name]
    assert up(lab) == names.split()


def test_nodes_are_refused_before_anything_changes(lab):
    on_nodes = {"type": "exec", "command": ["true"], "nodes": "all"}
    write(lab, A, on_nodes, driver="existing", context="theirs")
    with pytest.raises(UsageError, match="FG0790"):
        lab.up()
    assert up(lab, A, on_nodes | {"when": "a == b"}, driver="existing", context="theirs") == ["+a"]


def test_a_capture_that_contains_a_secret_stays_out_of_the_state_and_the_output(lab):
    step = {"type": "exec", "command": sh("echo db://$P@db"), "secrets": {"P": "password"}, "capture": "url"}
    up(lab, step)
    url = lab.lab.state().captures["east"]["url"]
    password = url.removeprefix("db://").removesuffix("@db")
    assert len(password) > 20
    assert password not in "".join(path.read_text() for path in lab.lab.state_dir.glob("state*"))
    assert password not in str(lab.events)


def forget(file, *fields):
    saved = json.loads(file.read_text())
    file.write_text(json.dumps({name: value for name, value in saved.items() if name not in fields}))


@pytest.mark.parametrize("saved_by", ["this release", "the last", "one with no paths in its state"])
def test_an_undo_follows_the_labs_folder(lab, saved_by):
    (lab.folder / "tool").write_text('#!/bin/sh\ncat "${1#--from=}" "$MADE" >>log\n')
    (lab.folder / "tool").chmod(0o755)
    (lab.folder / "input").write_text("read\n")
    step = {
        "type": "exec",
        "command": sh('echo written >"$MADE"'),
        "undo": ["./tool", "--from=input"],
        "env": {"MADE": ".forge/runtime/made"},
        "reads": ["input"],
        "writes": [".forge/runtime/made"],
    }
    up(lab, step)
    if saved_by != "this release":
        (saved,) = lab.folder.glob(".forge/secrets/_undo/*")
        forget(saved, "root", "state_dir")
    if saved_by == "one with no paths in its state":
        state = lab.lab.store.path
        forget(state, "root", "home", "file")
        state.write_text(json.dumps(json.loads(state.read_text()) | {"version": 3}))
    lab.folder = lab.folder.rename(lab.folder.with_name("lab 2"))
    assert lab.down().failed == {}
    assert logged(lab) == ["read", "written"]
