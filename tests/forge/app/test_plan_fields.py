"""A plan names the edited field, and neither it nor the state holds a secret."""

import copy
import json

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from forge import catalog
from forge.app.reconcile.field_recorder import FieldRecorder, with_edits
from forge.host.files import LabFiles
from forge.plan.applied_fields import parse_fields
from forge.plan.diff import change_of
from forge.plan.interfaces.resource_kind import PlanContext
from forge.plan.values import Action, Allocation, Observed, Phase, Plan, Recorded, RecordPhase, Verb
from forge.render.plan import plan_json, plan_lines
from forge.render.style import Style
from forge.spec.redaction.plain import is_plain_command
from forge.state.model import record_json
from tests.forge.spec.reading import load_text

KEY = b"k" * 32
LAB = {
    "inputs": [
        {"name": "PRIVATE"},
        {"name": "WORDS", "default": "some words"},
        {"name": "PUBLIC", "secret": False},
    ],
    "clusters": [{"name": "west", "nodes": {"workers": 0}, "nodeImage": "node:1"}],
    "volumes": [{"name": "data", "keep": False}],
    "forwards": [{"name": "ui", "cluster": "west", "localPort": 3000}],
    "certificates": {
        "authorities": [{"name": "ca"}],
        "leaves": [{"name": "web", "authority": "ca", "sans": {"dns": ["a.test"]}}],
    },
    "images": [{"name": "app:1", "build": {"context": "app", "args": {"MODE": "fast", "NPM_TOKEN": "x"}}}],
    "services": [
        {
            "name": "door",
            "image": "door:1",
            "args": ["serve"],
            "envFile": ["door.env"],
            "env": {"NAME": "door", "IN": "${env:PRIVATE}", "OUT": "${env:PUBLIC}"},
            "ports": [{"host": 80, "container": 80}],
            "files": [{"target": "/etc/a", "content": "a"}, {"target": "/run/db_password", "content": "a"}],
        },
        {"name": "tool", "image": "tool:1", "command": "login ${env:WORDS}"},
    ],
}
DOOR = ("services", 0)
SHOWN = [
    ("cluster/west", "nodes.workers", ("clusters", 0, "nodes", "workers"), 2),
    ("cluster/west", "nodeImage", ("clusters", 0, "nodeImage"), "node:2"),
    ("volume/data", "keep", ("volumes", 0, "keep"), True),
    ("forward/ui", "localPort", ("forwards", 0, "localPort"), 3001),
    ("certificate/web", "sans.dns", ("certificates", "leaves", 0, "sans", "dns"), ["b.test"]),
    ("image/app:1", "build.args.MODE", ("images", 0, "build", "args", "MODE"), "slow"),
    ("service/door", "image", (*DOOR, "image"), "door:2"),
    ("service/door", "args", (*DOOR, "args"), ["serve", "--port=80"]),
    ("service/door", "env.NAME", (*DOOR, "env", "NAME"), "gate"),
    ("service/door", "env.OUT", "PUBLIC", "loud"),
    ("service/door", "files[0].content", (*DOOR, "files", 0, "content"), "on"),
    ("service/door", "ports[0].host", (*DOOR, "ports", 0, "host"), 81),
]
SECRET = [
    ("service/door", "env.IN", "PRIVATE", "{}"),
    ("service/door", "env.FROM_FILE", "door.env", "{}"),
    ("service/door", "env.RABBITMQ_ERLANG_COOKIE", (*DOOR, "env", "RABBITMQ_ERLANG_COOKIE"), "{}"),
    ("service/door", "env.SLACK_WEBHOOK_URL", (*DOOR, "env", "SLACK_WEBHOOK_URL"), "https://hooks.test/{}"),
    ("service/door", "env.NAME", (*DOOR, "env", "NAME"), "postgres://a:{}@db"),
    ("service/door", "args", (*DOOR, "args"), ["mysql", "-p{}"]),
    ("service/door", "args", (*DOOR, "args"), ["redis", "-a", "{}"]),
    ("service/door", "args", (*DOOR, "args"), ["redis", "--requirepass", "{}"]),
    ("service/door", "files[0].content", (*DOOR, "files", 0, "content"), "user {}"),
    ("service/door", "files[1].content", (*DOOR, "files", 1, "content"), "{}"),
    ("service/tool", "command", "WORDS", "bob {}"),
    ("image/app:1", "build.args.NPM_TOKEN", ("images", 0, "build", "args", "NPM_TOKEN"), "{}"),
]


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("lab")
    (folder / "app").mkdir()
    (folder / "app" / "Dockerfile").write_text("FROM scratch\n")
    return folder


def desired(folder, where=(), value=None):
    spec, outside = copy.deepcopy(LAB), {"PRIVATE": "before", "PUBLIC": "quiet", "door.env": "old"}
    if isinstance(where, str):
        outside[where] = value
    elif where:
        parent = spec
        for step in where[:-1]:
            parent = parent[step]
        parent[where[-1]] = value
    (folder / "door.env").write_text(f"FROM_FILE={outside['door.env']}\n")
    head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": "lab"}}
    loaded = load_text(json.dumps({**head, "spec": spec}), environ=outside)
    files = LabFiles(folder, folder / ".forge")
    context = PlanContext(str(folder), str(folder / ".forge"), "docker", Allocation(), files=files, key=KEY)
    recorder = FieldRecorder(loaded.environment, loaded, KEY)
    return {
        key: recorder.with_fields(one) for key, one in catalog.desire(loaded.environment, context).items()
    }


def stored(resources):
    records = [Recorded(key, RecordPhase.CREATED, fields=one.fields) for key, one in resources.items()]
    return json.dumps({str(record.key): record_json(record) for record in records})


def planned(before, after, has_fields=True):
    state, records, changes = json.loads(stored(before)), {}, []
    for key in before.keys() & after.keys():
        fields = (
            parse_fields(state[str(key)]["fields"]) if has_fields and "fields" in state[str(key)] else None
        )
        records[key] = Recorded(key, RecordPhase.CREATED, fingerprint=before[key].fingerprint, fields=fields)
        live = Observed(key, None, before[key].fingerprint, Phase.PRESENT)
        changes.append(change_of(after[key], live, records[key]))
    changes = [change for change in with_edits(changes, after, records, KEY) if change.verb is not Verb.KEEP]
    return Plan("lab", "docker", tuple(map(Action, changes)))


def named(plan):
    changes = plan_json(plan)["changes"]
    return [(f"{c['kind']}/{c['name']}", f["path"], f["after"]) for c in changes for f in c["fields"]]


@pytest.mark.parametrize(("key", "path", "where", "value"), SHOWN)
def test_the_plan_shows_exactly_the_edited_field(folder, key, path, where, value):
    assert named(planned(desired(folder), desired(folder, where, value))) == [(key, path, value)]


@given(st.sampled_from(SECRET), st.from_regex(r"qz[a-z]{5,9}([A-Z0-9]{1,9})?", fullmatch=True))
@example(SECRET[-3], "qzplain")
@example(SECRET[-2], "qzplain")
def test_a_secret_is_named_but_neither_shown_nor_stored(folder, row, secret):
    key, path, where, pattern = row
    before, after = (
        desired(folder),
        desired(folder, where, json.loads(json.dumps(pattern).replace("{}", secret))),
    )
    for plan in (planned(before, after), planned(after, before)):
        assert [found[:2] for found in named(plan)] == [(key, path)]
        assert secret not in f"{plan_lines(plan, Style())} {plan_json(plan)} {stored(after)}"


def test_the_text_of_a_plan(folder):
    assert plan_lines(planned(desired(folder), desired(folder, *SHOWN[0][2:])), Style()) == (
        "-/+ cluster/west  replace",
        "      ~ nodes.workers: 0 -> 2   (forces replacement)",
        "Plan: 1 to replace, 0 unchanged.",
    )
    edited = desired(folder, "PRIVATE", "other")
    assert plan_lines(planned(desired(folder), edited), Style())[1] == "      ~ env.IN: (changed)"


def test_without_a_record_the_field_is_unknown(folder):
    plan = planned(desired(folder), desired(folder, *SHOWN[0][2:]), has_fields=False)
    assert "the changed field is unknown" in plan_lines(plan, Style())[1]
    assert plan_json(plan)["changes"][0]["fields"] is None


@pytest.mark.parametrize(
    ("command", "is_plain"),
    [
        ("serve --port 8080 -v", True),
        ("worker --queue=mail", True),
        ("mysqladmin password open", False),
        ("app --token=open", False),
        ("app -p open", False),
        ("app Xk29fjS", False),
    ],
)
def test_which_commands_are_plain(command, is_plain):
    assert is_plain_command(command.split()) == is_plain
