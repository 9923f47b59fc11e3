"""Which values of an env file are masked."""

import pytest

from forge.spec.redaction.origins import KnownValues, known_values
from tests.forge.spec.reading import HEAD, load_text


@pytest.mark.parametrize(
    ("variables", "shown"),
    [
        ({"PORT": "3000"}, "3000"),
        ({"VITE_PORT": "3000"}, "3000"),
        ({"PASSPORT": "3000"}, "***"),
        ({"DOOR": "3000", "PORT": "3000"}, "***"),
        ({"PORT": "3000", "PIN": "3000"}, "***"),
        ({"PORT": "hunter22"}, "***"),
    ],
)
def test_only_a_port_number_is_shown(variables, shown):
    known = KnownValues()
    for name, value in variables.items():
        known.add(name, value)
    assert known.redactor().text(f"on localhost:{value}") == f"on localhost:{shown}"


@pytest.mark.parametrize(
    ("field", "value", "kind"),
    [
        ("env: {DB_PASSWORD: %s}", "walnut", "secret"),
        ("env: {DB_PASSWORD: %s}", "/data/walnut", "secret"),
        ("env: {URL: 'redis://:%s@cache'}", "walnut", "secret"),
        ("env: {PASSWORD_FILE: %s}", "walnut", "doubtful"),
        ("env: {DOOR: %s}", "walnut-7", "doubtful"),
        ("env: {LOG_LEVEL: %s}", "two words", "doubtful"),
        ("env: {LOG_LEVEL: %s}", "verbose", "shown"),
        ("env: {STORE: %s}", "/data/rows", "shown"),
        ("env: {DOOR: %s}", "store", "shown"),
        ("env: {DOOR: %s}, args: [--door=walnut-7]", "walnut-7", "shown"),
        ("env: {DOOR: %s}, args: [--seed=walnut-7]", "walnut-7", "doubtful"),
        ("env: {DB_PASSWORD: %s}, args: [--door=walnut]", "walnut", "secret"),
        ("args: [--token, %s]", "walnut", "secret"),
        ("args: [sh, -c, 'exec store --requirepass %s --port 1']", "walnut", "secret"),
        ("args: [psql, --no-password, %s]", "walnut", "doubtful"),
        ("args: [mysql, -p%s]", "k3J9x0QpL7vT2", "doubtful"),
        ("args: [curl, -u, 'admin:%s']", "k3J9x0QpL7vT2", "doubtful"),
        ("args: [--id=%s]", "postgres16", "shown"),
        ("env: {ON_FAILURE: %s}", "error", "shown"),
        ("env: {MAX_CLIENTS: %s}", "10000", "shown"),
        ("env: {SEED: %s}", "walnut", "doubtful"),
        ("env: {URL: 'postgres://%s@db/shop'}", "walnut", "shown"),
        ("args: [%s]", "walnut", "shown"),
        ("args: ['%s']", "{{ services.store.address }}", "shown"),
    ],
)
def test_how_secret_a_value_of_the_file_is(field, value, kind):
    service = f"{{name: store, image: box, network: environment, volumes: ['rows:/data'], {field % value}}}"
    known = known_values(load_text(f"{HEAD}  volumes: [{{name: rows}}]\n  services: [{service}]\n"))
    assert (value in known.texts(), value in known.texts(only_secret=True)) == (
        kind != "shown",
        kind == "secret",
    )
    assert known.has_secret(f"got {value}") == (kind == "secret")


def test_a_clusters_property_is_secret_if_a_secret_is_made_of_it():
    step = "{type: secret, name: db, data: {password: '{{ cluster.properties.word }}'}}"
    cluster = "{name: east, stacks: [base], properties: {word: walnut, zone: hazel}}"
    known = known_values(
        load_text(f"{HEAD}  clusters: [{cluster}]\n  stacks: {{base: {{steps: [{step}]}}}}\n")
    )
    assert known.redactor(only_secret=True).text("walnut hazel") == "*** hazel"


@pytest.mark.parametrize(
    ("value", "is_secret"), [("/etc/tls/key.pem", False), ("$(TOKEN)", False), ("/k3J9x0QpL7vT2", True)]
)
def test_a_flags_value_is_no_secret_if_it_says_where_the_secret_is(value, is_secret):
    known = KnownValues()
    known.add_command(["serve", "--token", value])
    assert (value in known.texts()) is is_secret
