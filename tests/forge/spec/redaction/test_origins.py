"""Which values join the set of secrets."""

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
def test_of_the_inputs_only_a_port_number_is_shown(variables, shown):
    known = KnownValues()
    for name, value in variables.items():
        known.add_input(name, value)
    assert known.redactor().text(f"on localhost:{value}") == f"on localhost:{shown}"


@pytest.mark.parametrize(
    ("field", "value", "kind"),
    [
        ("env: {DB_PASSWORD: %s}", "walnut", "secret"),
        ("env: {DB_PASSWORD: %s}", "/data/walnut", "secret"),
        ("env: {URL: 'redis://:%s@cache'}", "walnut", "secret"),
        ("env: {PASSWORD_FILE: %s}", "walnut", "shown"),
        ("env: {DOOR: %s}", "walnut-7", "shown"),
        ("env: {DOOR: %s}", "k3J9x0QpL7vT2", "secret"),
        ("env: {DB_PASSWORD: %s}", "postgres", "shown"),
        ("env: {DB_PASSWORD: '%s'}", "null", "shown"),
        ("env: {DOOR: %s}", "store", "shown"),
        ("env: {DB_PASSWORD: %s}, args: [--door=walnut]", "walnut", "secret"),
        ("args: [--token, %s]", "walnut", "secret"),
        ("args: [sh, -c, 'exec store --requirepass %s --port 1']", "walnut", "secret"),
        ("args: [psql, --no-password, %s]", "walnut", "shown"),
        ("args: [mysql, -p%s]", "k3J9x0QpL7vT2", "secret"),
        ("args: [curl, -u, 'admin:%s']", "k3J9x0QpL7vT2", "secret"),
        ("args: [--id=%s]", "postgres16", "shown"),
        ("env: {MAX_CLIENTS: %s}", "10000", "shown"),
        ("env: {SEED: %s}", "walnut", "shown"),
        ("env: {URL: 'postgres://%s@db/shop'}", "walnut", "shown"),
        ("args: [%s]", "walnut", "shown"),
        ("args: ['%s']", "{{ services.store.address }}", "shown"),
    ],
)
def test_how_secret_a_value_of_the_file_is(field, value, kind):
    service = f"{{name: store, image: box, network: environment, volumes: ['rows:/data'], {field % value}}}"
    known = known_values(load_text(f"{HEAD}  volumes: [{{name: rows}}]\n  services: [{service}]\n"))
    assert (value in known.texts(only_secret=True)) == (kind == "secret")
    assert known.redactor().holds_secret(f"got {value}") == (kind == "secret")


@pytest.mark.parametrize(
    "step",
    [
        "{type: secret, name: db, data: {password: VALUE}}",
        "{type: secret, name: db, data: {login: VALUE, host: '{{ cluster.properties.zone }}'}}",
        "{type: exec, command: [login], stdin: VALUE}",
        "{type: exec, command: [login], env: {PASSWORD: VALUE, ZONE: '{{ cluster.properties.zone }}'}}",
    ],
)
def test_a_clusters_property_is_secret_if_a_secret_is_made_of_it(step):
    step = step.replace("VALUE", "'{{ cluster.properties.word }}'")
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


@pytest.mark.parametrize(
    "step",
    [
        "{type: patch, resource: secret/db, patch: [{op: replace, path: /stringData/a, value: walnut}]}",
        "{type: patch, resource: secret/db, patch: {stringData: {a: walnut}, metadata: {labels: {b: hazel}}}}",
        "{type: helm, release: r, chart: c, values: {env: {secret: {A: walnut}, open: {B: hazel}}}}",
        "{type: exec, command: [login], stdin: walnut, env: {B: hazel}}",
    ],
)
def test_only_the_secret_part_of_a_step_joins(step):
    assert known_values(load_text(f"{HEAD}  stacks: {{base: {{steps: [{step}]}}}}\n")).texts() == {"walnut"}


CERTIFICATE = "-----BEGIN CERTIFICATE-----\nTUlJQ2VydGlmaWNhdGU\n-----END CERTIFICATE-----\n"


@pytest.mark.parametrize(
    ("value", "line"),
    [
        ("postgres", "postgres"),
        ("route:\n  receiver: walnut\n", "route:"),
        ("[default]\nword = walnut\n", "[default]"),
        (f"{CERTIFICATE}walnut\n", "TUlJQ2VydGlmaWNhdGU"),
    ],
)
def test_a_public_part_of_a_secret_joins_only_if_it_is_marked(value, line):
    found, marked = KnownValues(), KnownValues()
    found.add_entry("file", value.encode())
    marked.add_marked(value.encode())
    assert (found.redactor().text(line), marked.redactor().text(line)) == (line, "***")
    assert "walnut" not in found.redactor().text(value)


@pytest.mark.parametrize(
    ("value", "in_logs", "in_own_errors"),
    [("walnut", "***", "walnut"), ("postgres", "***", "postgres"), ("store", "store", "store")],
)
def test_an_input_without_a_mark_is_masked_except_in_forges_own_sentences(value, in_logs, in_own_errors):
    service = "{name: store, image: box, env: {A: '${env:A}'}}"
    known = known_values(
        load_text(f"{HEAD}  inputs: [{{name: A}}]\n  services: [{service}]\n", environ={"A": value})
    )
    assert known.redactor().text(value) == in_logs
    assert known.redactor(only_secret=True).text(value) == in_own_errors


@pytest.mark.parametrize(
    ("key", "value", "has_siblings", "is_masked"),
    [
        ("LOG_LEVEL", "error", True, False),
        ("project", "default", True, False),
        ("word", "walnut", False, True),
        ("word", "hunter2", True, True),
        ("word", "hazelnut", True, True),
        ("key", "walnut", True, True),
        ("DB_PASS", "walnut", True, True),
    ],
)
def test_a_setting_beside_a_secret_stays_readable(key, value, has_siblings, is_masked):
    known = KnownValues()
    known.add_entry(key, value.encode(), has_siblings=has_siblings)
    assert (known.redactor().text(value) == "***") is is_masked


@pytest.mark.parametrize(
    ("file", "value"),
    [
        ("[default]\naws_secret_access_key = {}\n", "walnut-forest"),
        ("requirepass {}\nappendonly yes\n", "walnut-forest"),
        ('slack:\n  api_key: "{}"\n', "walnut-forest"),
        ("STRIPE_SK={}\n", "Zq81xkPv7LmRw3Tn9"),
        ("pg.svc:5432:app:app:{}\n", "Zq81xkPv7LmRw3Tn9"),
        ("machine example.org login bot password {}\n", "Zq81xkPv7LmRw3Tn9"),
        ('{{"client":"x","sk":"{}"}}', "Zq81xkPv7LmRw3Tn9"),
    ],
)
def test_a_value_inside_a_secrets_file_is_masked_without_its_line(file, value):
    known = KnownValues()
    known.add_entry("config", file.format(value).encode())
    line = "appendonly slack example.org pg.svc rejects"
    assert known.redactor().text(f"{line} {value}") == f"{line} ***"


TOKEN = "Hb52cdYs6KpQe8Vm4"


@pytest.mark.parametrize("key", ["HOOK", "orders-db", "app-user"])
@pytest.mark.parametrize(
    "value",
    [
        TOKEN,
        f"{TOKEN}\n",
        f"admin:{TOKEN}",
        f"https://neo4j-db.example.org/services/T0A1/{TOKEN}",
        f"neo4j-db:5432:myapp_db:app:{TOKEN}",
        f"app:{TOKEN}@tcp(neo4j-db:3306)/myapp_db",
    ],
)
def test_the_token_in_a_one_line_secret_is_masked_without_its_host(key, value):
    known = KnownValues()
    known.add_entry(key, value.encode())
    assert (
        known.redactor().text(f"neo4j-db refused {TOKEN} for myapp_db") == "neo4j-db refused *** for myapp_db"
    )


def test_the_token_in_a_secret_input_is_masked():
    known = KnownValues()
    known.add_input("HOOK", f"https://hooks.example.org/T0A1/{TOKEN}", is_marked=True)
    assert known.redactor().text(f"hooks.example.org: /T0A1/{TOKEN}") == "hooks.example.org: /T0A1/***"


@pytest.mark.parametrize(
    ("value", "line", "masked"),
    [
        ("try:\n  start()\npass\n", "password, and pass", "password, and ***"),
        ("bob\nwalnut\n", r'"bob\nwalnut\n"', r'"bob\n***\n"'),
        ("one\nlongerword\n", "longerwords", "***s"),
        ("walnut\n", "walnuts", "***s"),
        ("False", "Ready: False", "Ready: False"),
        ("TRUE\n", "Ready: TRUE", "Ready: TRUE"),
        ("walnut\nTrue\n", "walnut: True", "***: True"),
    ],
)
def test_a_secrets_short_lines_and_booleans_leave_other_words_whole(value, line, masked):
    known = KnownValues()
    known.add_entry("file", value.encode())
    assert known.redactor().text(line) == masked
