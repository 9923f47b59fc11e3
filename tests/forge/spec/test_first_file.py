"""What a newcomer's first file may leave out, and what its usual mistakes are told. None needs Compose."""

import pytest

from forge.app.lab import LabOptions, find
from forge.spec.load import load_bytes
from forge.spec.problems import ConfigErrors
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.spec.reading import HEAD, KnownFiles, load_text, told

COMPOSE = "services:\n  a: {image: x}\n"


def test_a_copy_of_a_lab_without_runtime_has_its_own_clusters():
    text = HEAD.replace("runtime: {}", "clusters: [{name: a}]")
    assert load_bytes(text.encode(), name="copy").environment.spec.runtime.cluster_prefix == "copy"


@pytest.mark.parametrize(
    ("written", "host"),
    [
        ("80", 0),
        ('"80"', 0),
        ('{host: "81", container: "80"}', 81),
        ('{target: 80, published: "81", mode: host}', 81),
    ],
)
def test_ports_as_compose_writes_them(written, host):
    spec = load_text(f"{HEAD}  services: [{{name: a, image: x, ports: [{written}]}}]").environment.spec
    assert [(port.host, port.container) for port in spec.services[0].ports] == [(host, 80)]


def test_a_path_for_kind_config_equals_its_content():
    config = (
        "{kind: Cluster, nodes: [{role: control-plane, extraMounts: [{hostPath: %s, containerPath: /d}]}]}"
    )
    lab = "  clusters: [{name: a, kindConfig: %s}]"
    files = KnownFiles({"ci/kind.yaml": config % "./data"})
    inline = load_text(HEAD + lab % (config % "./ci/data"))
    assert load_text(HEAD + lab % "ci/kind.yaml", files=files).environment == inline.environment
    assert "does not exist" in told(lab % "kind.yaml", files=files)[0]
    assert "outside spec.root" in told(lab % "../kind.yaml", files=files)[0]


@pytest.mark.parametrize(
    ("fields", "is_warned"),
    [
        ("env: {URL: 'postgres://me:pw@db/shop'}", True),
        ("env: {PGHOST: db}", True),
        ("args: ['--peers=a:1,db:2379']", True),
        ("args: [-h, db], dependsOn: [db]", True),
        ("env: {PGHOST: db}, network: environment", False),
        ("env: {NAME: db, URL: 'http://db.example.com:80/db'}", False),
        ("dependsOn: [db]", False),
    ],
)
def test_a_name_that_would_not_resolve_is_warned_of(fields, is_warned):
    found = told(
        f"  services: [{{name: db, image: x, network: environment}}, {{name: web, image: x, {fields}}}]"
    )
    assert ["network: environment" in line for line in found] == [True] * is_warned


@pytest.mark.parametrize(
    ("rest", "reason"),
    [
        ("", "no fixed subnet"),
        ("  network: {subnet: 10.9.0.0/24}", "between 10.9.0.2 and 10.9.0.254"),
        ("  network: {subnet: 10.8.0.0/24}\n  clusters: [{name: c}]", "only 10.8.0.64/26"),
    ],
)
def test_a_fixed_address_must_be_usable(rest, reason):
    (line,) = told(f"  services: [{{name: a, image: x, network: environment, address: 10.8.0.2}}]\n{rest}")
    assert reason in line


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (f"```yaml\n{HEAD}```\n", "1:1 this line is a Markdown code fence"),
        (f"{HEAD}```\n", "6:1 this line is a Markdown code fence"),
        (HEAD.replace("  ", "\xa0\xa0"), "5:1 a non-breaking space"),
        (HEAD.replace(" ", "\xa0"), "1:12 a non-breaking space"),
        (HEAD.replace("kind: ", "kind:\xa0"), "2:6 a non-breaking space"),
        (f"{HEAD}  services:\n    -\xa0name: a", "7:6 a non-breaking space"),
        (f"{HEAD}  nonsense: 1\nx-note: |\n  ```\n  \xa0a", "nonsense"),
        (COMPOSE, "this is a Compose file"),
    ],
)
def test_one_message_names_what_was_pasted(text, words):
    (line,) = told("", head=text)
    assert words in line


def test_a_lab_file_may_be_called_compose_yaml():
    files = KnownFiles({"compose.yaml": "spec: {services: [{name: a, image: x}]}"})
    assert load_text(HEAD + "include: [compose.yaml]", files=files).environment.spec.services


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "flags"), [("docker-compose.yml", ()), ("my stack.yml", ("--force", "-c", "my stack.yml"))]
)
def test_init_includes_a_compose_file_and_loading_names_the_missing_tool(tmp_path, monkeypatch, name, flags):
    (tmp_path / name).write_text(COMPOSE)
    assert f"includes {name}" in ForkedForge(tmp_path)("config", "init", *flags).stdout
    assert (tmp_path / name).read_text() == COMPOSE
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(ConfigErrors) as caught:
        find(LabOptions(tmp_path)).load()
    assert "not installed" in caught.value.why


@pytest.mark.parametrize(
    ("written", "runs_under_name", "prefix", "warns"),
    [
        pytest.param("shop", False, "copy", False, id="a name replaces a prefix"),
        pytest.param('""', False, "", False, id="a name leaves an empty prefix"),
        pytest.param('""', True, "copy", True, id="running clusters keep their names"),
    ],
)
def test_the_prefix_of_a_named_copy(written, runs_under_name, prefix, warns):
    text = HEAD.replace("runtime: {}", f"runtime: {{clusterPrefix: {written}}}")
    loaded = load_bytes(text.encode(), name="copy", runs_under_name=runs_under_name)
    assert (loaded.environment.metadata.name, loaded.environment.spec.runtime.cluster_prefix) == (
        "copy",
        prefix,
    )
    assert any("after `down`" in warning.message for warning in loaded.warnings) is warns
