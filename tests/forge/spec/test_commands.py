"""A service's `command`, with and without an image."""

import json

import pytest

from forge.spec.show import show
from tests.forge.spec.reading import HEAD, load_text, told


def load(fields):
    return load_text(f"{HEAD}  services: [{{name: a, {fields}}}, {{name: db, command: db}}]")


def service(fields):
    return load(fields).environment.spec.services[0]


@pytest.mark.parametrize(
    ("written", "words"),
    [
        ("redis-server  --save ''\n", ("redis-server", "--save", "")),
        ("""sh -c 'a && b "c"' #x""", ("sh", "-c", 'a && b "c"', "#x")),
        (r"""a\ b "c\"\$d"e '\n'""", ("a b", 'c"$de', r"\n")),
        ("a --to={{ services.db.address }}:1", ("a", "--to={{ services.db.address }}:1")),
        ("""a "b {{ "{{" }}" """, ("a", 'b {{ "{{" }}')),
    ],
)
def test_a_string_is_split_into_words(written, words):
    assert service(f"command: {json.dumps(written)}").command == words


def test_numbers_keep_their_spelling():
    found = service("command: [a, 6379, 1.10, 010, True, no], healthCheck: {type: exec, command: [b, 1]}")
    assert found.command == ("a", "6379", "1.10", "010", "True", "no")
    assert found.health_check.command == ("b", "1")


@pytest.mark.parametrize(
    ("fields", "network"),
    [
        ("command: x", "environment"),
        ("command: x, image: x", "environment"),
        ("command: x, network: host", "host"),
        ("args: [x], image: x", "none"),
    ],
)
def test_a_command_is_on_the_labs_network(fields, network):
    (found,) = load_text(f"{HEAD}  services: [{{name: a, {fields}}}]").environment.spec.services
    assert found.network == network


@pytest.mark.parametrize(
    ("written", "condition"),
    [("db", None), ("{db: }", None), ("{db: {condition: service_completed_successfully}}", "completed")],
)
def test_dependencies_as_people_write_them(written, condition):
    (found,) = service(f"command: x, dependsOn: {written}").depends_on
    assert (found.name, found.condition) == ("db", condition)


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ("command: a && b", "needs a shell"),
        ("command: a 'b", "unclosed quote"),
        ("command: ''", "the command is empty"),
        ("command: a, args: [b]", "either command or args"),
        ("command: a, image: ''", "must not be blank"),
        ("command: a, image: ", "got nothing"),
        ("command: a, image: x, workingDir: src", "absolute path"),
        ("command: a -p $PORT, env: {PORT: 1}", "without a shell"),
        ("command: 'a {{ services.b.address }}'", "services"),
        ("command: a}, {name: b, image: x", '"b" is a container and "a" is a process'),
    ],
)
def test_a_mistake_gets_one_message(fields, words):
    (line,) = told(f"  services: [{{name: a, {fields}}}]")
    assert words in line


@pytest.mark.parametrize("resolved", [False, True])
def test_show_masks_a_password_in_a_string_and_loads_again(resolved):
    shown = show(load("command: redis-server --requirepass hunter2 --port 1"), resolved=resolved)
    command = load_text(shown).environment.spec.services[0].command
    assert command == ("redis-server", "--requirepass", "***", "--port", "1")
