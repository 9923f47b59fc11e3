"""The changed fields of a Kubernetes object, as `plan --diff` shows them."""

import pytest

from forge.plan.reports.object_diff import field_changes


@pytest.mark.parametrize(
    ("command", "is_shown"),
    [("mysql -p{}", False), ("redis -a {}", False), ("erl --cookie {}", False), ("app --level={}", True)],
)
def test_an_argument_of_a_container_is_masked_if_it_may_be_a_secret(command, is_shown):
    before, after = (
        {"spec": {"containers": [{"name": "c", "args": command.format(word).split()}]}}
        for word in ("open", "shut")
    )
    (change,) = field_changes(before, after, ())
    assert ("open" in change.before, "shut" in change.after) == (is_shown, is_shown)


def config_map_change(before, after, secrets=()):
    old, new = ({"kind": "ConfigMap", "data": {"app.conf": text}} for text in (before, after))
    (change,) = field_changes(old, new, secrets)
    return change.before, change.after


@pytest.mark.parametrize(
    "rendered",
    ["inline:\n    red fox\n    old oak\n", r'{"a": "red fox\nold oak"}', "cmVkIGZveApvbGQgb2FrCg=="],
)
def test_a_known_secret_of_several_lines_is_masked_however_a_chart_renders_it(rendered):
    assert config_map_change("none", rendered, ["red fox\nold oak"]) == ("***", "***")


@pytest.mark.parametrize(
    ("line", "shown"),
    [
        ("requirepass {}", "requirepass ***"),
        ("    HTTP_Passwd {}", "    HTTP_Passwd ***"),
        ("<password>{}</password>", "<password>***"),
        ("CREATE USER app WITH PASSWORD '{}';", "CREATE USER app WITH PASSWORD ***"),
        ('"app" "{}7x9Qp"', '"app" "***"'),
    ],
)
def test_a_files_secret_line_is_masked_and_the_others_are_compared(line, shown):
    before, after = f"workers 1\n{line.format('walnut')}", f"workers 2\n{line.format('hazel')}"
    assert config_map_change(before, after) == (f"workers 1\n{shown}", f"workers 2\n{shown} (changed)")
    assert config_map_change(line.format("walnut"), line.format("hazel")) == ("***", "***")


def test_a_file_without_secrets_is_shown():
    text = "include /run/secrets/db.conf;\npull IfNotPresent;\nmax_size 52428800;\nworkers "
    assert config_map_change(f"{text}1", f"{text}2") == (f"{text}1", f"{text}2")


def test_a_pods_references_to_secrets_are_shown():
    variable = {"name": "DB_PASSWORD", "valueFrom": {"secretKeyRef": {"name": "db", "key": "admin"}}}
    volume = {"name": "tls", "secret": {"secretName": "web"}}
    pod = {"spec": {"containers": [{"name": "c", "env": [variable]}], "volumes": [volume]}}
    assert "***" not in repr(field_changes({}, pod, ()))
