"""What people bring along from Compose files."""

import pytest

from tests.forge.spec.reading import HEAD, load_text, problems


def service(fields):
    return f"  services:\n    - {{name: web, image: 'web:1', {fields}}}\n"


def loaded(fields):
    result = load_text(HEAD + service(fields))
    assert result.warnings == ()
    return result.environment.spec.services[0]


@pytest.mark.parametrize(
    ("text", "ports"),
    [
        ("9000-9001:80-81", [(None, 9000, 80, "tcp"), (None, 9001, 81, "tcp")]),
        ("80-81/udp", [(None, 0, 80, "udp"), (None, 0, 81, "udp")]),
        ("127.0.0.1:90-91:80-81", [("127.0.0.1", 90, 80, "tcp"), ("127.0.0.1", 91, 81, "tcp")]),
        ("127.0.0.1::80-81", [("127.0.0.1", 0, 80, "tcp"), ("127.0.0.1", 0, 81, "tcp")]),
        ("[::1]:90-90:80-80", [("::1", 90, 80, "tcp")]),
    ],
)
def test_a_port_range_is_one_entry_for_each_port(text, ports):
    found = loaded(f"ports: ['{text}']").ports
    assert [(port.bind_address, port.host, port.container, port.protocol) for port in found] == ports


@pytest.mark.parametrize(
    "text", ["90-92:80-81", "81-80", "90-91:80", "90:80-81", "1-1025", "1-65535:1-65535"]
)
def test_an_invalid_port_range_is_reported_once(text):
    assert [problem.message for problem in problems(service(f"ports: ['{text}']"))] == ["invalid port range"]


@pytest.mark.parametrize(
    ("text", "size"), [("256m", 2**28), ("1gb", 2**30), ("2Gi", 2**31), ("1.5G", 3 * 2**29), ("4096", 4096)]
)
def test_shared_memory_sizes(text, size):
    assert loaded(f"shmSize: {text}").shm_size == size


@pytest.mark.parametrize(
    "fields", ["shmSize: lots", "shmSize: 0", "workingDir: app", "healthCheck: {type: image, port: 80}"]
)
def test_invalid_fields(fields):
    assert [problem.is_error for problem in problems(service(fields))] == [True]


def test_a_mount_may_be_absolute():
    (mount,) = loaded("volumes: ['/etc/ssl/ca.pem:/ca.pem:ro']").volumes
    assert (mount.source, mount.target, mount.read_only) == ("/etc/ssl/ca.pem", "/ca.pem", True)


@pytest.mark.parametrize(
    ("fields", "codes"),
    [
        ("env: {A: '${A}'}", ["FG0172"]),
        ("env: {A: 'x${B:-default}'}", ["FG0172"]),
        ("args: ['--port=${PORT}']", ["FG0172"]),
        ("args: [sh, -c, 'echo ${A} $HOME ${POD_IP}'], env: {A: a}", []),
        ("env: {A: '${env:SECRET}'}", []),
        ("args: ['--password=${env:SECRET}']", ["FG0171"]),
        ("entrypoint: 'run ${env:SECRET}'", ["FG0171"]),
        ("healthCheck: {type: exec, command: [ping, '${env:SECRET}']}", ["FG0171"]),
        ("args: ['${env:PLAIN}']", []),
    ],
)
def test_warnings_about_variables(fields, codes):
    inputs = "  inputs: [{name: SECRET, secret: true}, {name: PLAIN}]\n"
    found = problems(inputs + service(fields), environ={"SECRET": "Maple4Lantern", "PLAIN": "x"})
    assert [problem.code for problem in found] == codes
    assert "Maple4Lantern" not in repr(found)
