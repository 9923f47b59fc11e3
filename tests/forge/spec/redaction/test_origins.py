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
        ("env: {DOOR: %s}", "walnut", "doubtful"),
        ("env: {LOG_LEVEL: %s}", "two words", "doubtful"),
        ("env: {LOG_LEVEL: %s}", "verbose", "shown"),
        ("env: {STORE: %s}", "/data/rows", "shown"),
        ("env: {DOOR: %s}", "store", "shown"),
        ("env: {DOOR: %s}, args: [--door=walnut]", "walnut", "shown"),
        ("env: {DOOR: %s}, args: [--seed=walnut]", "walnut", "doubtful"),
        ("env: {DB_PASSWORD: %s}, args: [--door=walnut]", "walnut", "secret"),
        ("args: [--token, %s]", "walnut", "doubtful"),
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
