"""Loading a lab through the real `docker compose config`. No engine runs."""

import json
import re
from dataclasses import replace

import pytest
import yaml

from forge.app.lab import LabOptions, find
from forge.app.secrets import all_secrets
from forge.render.problems import problems_text
from forge.spec.compose.keys import IGNORED, NOT_APPLIED, SUPPORTED, key_paths
from forge.spec.problems import ConfigErrors
from forge.spec.redaction.origins import known_values
from forge.spec.show import show
from tests.forge.kit.compose import HEAD, PASSWORD, compose_environ, write_files
from tests.forge.spec.reading import load_text
from tests.kind import fetch
from tests.kit.guides import ROOT, blocks

pytestmark = pytest.mark.docker

ONE = "services:\n  a:\n    image: x\n"


@pytest.fixture
def make(tmp_path, monkeypatch):
    for name, value in compose_environ(tmp_path / "client").items():
        monkeypatch.setenv(name, value)

    def make(files, rest="include: [compose.yaml]"):
        write_files(tmp_path / "shop", {"forge.yaml": HEAD % "lab" + rest, **files})
        return find(LabOptions(tmp_path / "shop"))

    return make


def services(lab):
    return {service.name: service for service in lab.load().environment.spec.services}


def errors(lab):
    with pytest.raises(ConfigErrors) as caught:
        lab.load()
    return [problem for problem in caught.value.problems if problem.is_error]


@pytest.mark.parametrize(
    ("include", "images"),
    [
        ("compose.yaml", ["override"]),
        ("compose.yaml, ci.yml", ["from-dotenv"]),
        ("{path: [compose.yaml]}", ["x"]),
        ("{path: compose.yaml, profiles: [debug]}", ["override", "debug"]),
        ("{path: [compose.yaml, ci.yml], envFile: ci.env}", ["from-ci"]),
    ],
)
def test_files_profiles_and_variables_are_chosen_as_by_composes_flags(make, include, images):
    files = {
        "compose.yaml": ONE + "  b: {image: debug, profiles: [debug]}",
        "compose.override.yaml": "services: {a: {image: override}}",
        "ci.yml": "services: {a: {image: $WHICH, ports: !reset []}}",
        ".env": "WHICH=from-dotenv",
        "ci.env": "WHICH=from-ci",
    }
    assert [one.image for one in services(make(files, f"include: [{include}]")).values()] == images


def test_forge_yaml_overrides_a_service_from_another_folder(make, tmp_path):
    text = (
        "services: {My_App: {build: ., volumes: ['$PWD/a:/a', ../../b:/b], environment: {A: a, repeat: b}}}"
    )
    lab = make(
        {"deploy/stack.yml": text},
        "include: [deploy/stack.yml]\nspec: {services: [{name: my-app, env: {A: 1}}]}",
    )
    loaded = lab.load()
    (service,) = loaded.environment.spec.services
    assert service.env == {"A": "1", "repeat": "b"}
    assert "My_App" in service.aliases
    assert [volume.source for volume in service.volumes] == ["deploy/a", str(tmp_path / "b")]
    assert loaded.environment.spec.images[0].build.file == "deploy/Dockerfile"
    assert load_text(show(loaded, reveal=True)).environment == loaded.environment


def test_replicas_share_a_name_and_divide_a_range_of_ports(make):
    text = (
        ONE
        + "    scale: 2\n    ports: ['8000-8005:80']\n  b: {image: x, depends_on: [a]}\n  c: {image: x, scale: 0}"
    )
    found = services(make({"compose.yaml": text}))
    assert [(found[name].aliases[0], found[name].ports[0].host) for name in ("a-1", "a-2")] == [
        ("a", 8000),
        ("a", 8001),
    ]
    assert [dependency.name for dependency in found["b"].depends_on] == ["a-1", "a-2"]
    assert not found["c"].auto_start


def test_health_checks_have_dockers_timings(make):
    text = ONE + "    healthcheck: {test: [CMD, ping, '']}\n  b: {image: x, healthcheck: {disable: true}}\n"
    found = services(
        make({"compose.yaml": text + "  c: {image: x, healthcheck: {retries: 400, interval: 1.5s}}"})
    )
    check = found["a"].health_check
    assert (check.command, check.interval_s, check.timeout_s, check.retries) == (("ping", ""), 30, 30, 3)
    assert found["b"].health_check is None
    check = found["c"].health_check
    assert (check.type, check.start_period_s + check.retries * check.interval_s) == ("image", 600)


def test_each_unsupported_key_is_refused_by_name_at_its_line(make):
    text = (
        ONE
        + """\
    mac_address: "02:42:ac:11:00:02"
    network_mode: none
    build: {context: ., network: none}
    volumes: [{type: volume, source: v, target: /v, volume: {subpath: s}}]
    logging: {driver: syslog}
volumes:
  v: {driver_opts: {o: bind}}
"""
    )
    found = [
        (p.code, p.place.line, p.message.split()[4].rstrip(":")) for p in errors(make({"compose.yaml": text}))
    ]
    assert found == [
        ("FG0157", 4, "services.a.mac_address"),
        ("FG0157", 5, "services.a.network_mode"),
        ("FG0157", 6, "services.a.build.network"),
        ("FG0157", 7, "services.a.volumes.volume.subpath"),
        ("FG0157", 10, "volumes.v.driver_opts"),
    ]


def test_network_options_are_warnings(make):
    text = """\
    networks: {n: {ipv4_address: 10.9.0.5, ipv6_address: "fd00::5"}}
networks:
  n:
    enable_ipv6: true
    driver_opts: {com.docker.network.driver.mtu: 1400, com.docker.network.bridge.enable_icc: "true"}
    ipam: {config: [{subnet: "fd00::/64"}, {subnet: 10.9.0.0/24}]}
"""
    loaded = make({"compose.yaml": ONE + text}).load()
    assert sorted(warning.place.line for warning in loaded.warnings) == [4, 7, 8, 9]
    assert loaded.environment.spec.network.subnet == "10.9.0.0/24"


@pytest.mark.parametrize(
    "option", ["host_binding_ipv4: 127.0.0.1", "enable_icc: 'false'", "enable_ip_masquerade: 0"]
)
def test_a_network_option_that_restricts_access_is_refused(make, option):
    text = f"networks:\n  default:\n    driver_opts:\n      com.docker.network.bridge.{option}\n"
    (error,) = errors(make({"compose.yaml": ONE + text}))
    assert "would widen access" in error.message


def test_external_volumes_blank_resolver_settings_and_a_context_above_are_read(make):
    text = """
services:
  a:
    build: {context: .., dockerfile: shop/Dockerfile}
    dns_search: ""
    dns: ["", 192.0.2.1]
    volumes: ["events:/data"]
volumes:
  events: {external: true, name: theirs}
"""
    spec = make({"compose.yaml": text, "Dockerfile": "FROM x"}).load().environment.spec
    assert (spec.root, spec.images[0].build.context) == ("..", "..")
    assert (spec.services[0].dns_search, spec.services[0].dns) == (None, ("192.0.2.1",))
    assert [(volume.name, volume.suffix) for volume in spec.volumes] == [("events", "forge")]


def test_a_platform_that_reaches_another_service_is_warned_of(make):
    text = "services: {x: {image: app}, y: {image: app, platform: linux/arm64}, z: {image: other}}"
    warnings = make({"compose.yaml": text}).load().warnings
    assert len(warnings) == 1
    assert "x runs on linux/arm64" in problems_text(warnings, coloured=False)


@pytest.mark.parametrize(("networks", "ports"), [("[back]", 0), ("[back, front]", 1), ("[default]", 1)])
def test_a_service_only_on_internal_networks_publishes_no_port(make, networks, ports):
    text = f"services: {{db: {{image: db, ports: ['6379:6379'], networks: {networks}}}}}\n"
    text += "networks: {front: {}, back: {internal: true}}"
    (service,) = make({"compose.yaml": text}).load().environment.spec.services
    assert len(service.ports) == ports


def test_differences_are_warned_of(make):
    text = ONE + "    networks: [f, b]\n    command: ${NOT_SET}\nnetworks: {f: {}, b: {internal: true}}"
    said = problems_text(make({"compose.yaml": text}).load().warnings, coloured=False)
    for words in ("NOT_SET is not set", "b, f become one", "b is internal"):
        assert words in said


@pytest.mark.parametrize("rest", ["", "    user: ${WHO:?}\n"], ids=["warning", "error"])
def test_what_follows_a_dollar_in_a_password_is_not_quoted(make, rest):
    text = f"{ONE}    command: [run, '${{WORD}}']\n{rest}"
    lab = make({"compose.yaml": text, ".env": "A=1\nWORD=abc$canary"})
    said = problems_text(errors(lab) if rest else lab.load().warnings, coloured=False)
    assert (".env:2" in said, "canary" in said) == (True, False)


def test_two_projects_cannot_have_one_service(make):
    lab = make({"a/compose.yaml": ONE, "b/compose.yaml": ONE}, "include: [a/compose.yaml, b/compose.yaml]")
    assert "both have services.a" in errors(lab)[0].message


def test_a_secret_from_a_file_or_a_variable_is_masked(make, tmp_path):
    (tmp_path / "outside.txt").write_text("hazel\n")
    sources = "{a: {file: a.txt}, b: {file: ../outside.txt}, c: {environment: WORD}}"
    text = (
        f"{ONE}    secrets: [a, b, c]\n    configs: [d]\nsecrets: {sources}\nconfigs: {{d: {{file: d.txt}}}}"
    )
    lab = make({"compose.yaml": text, "a.txt": "walnut\n", "d.txt": "cedar", ".env": "WORD=pecan"})
    redactor = all_secrets(lab).redactor(only_secret=True)
    assert redactor.text("walnut hazel pecan cedar") == "*** *** *** cedar"


def test_values_of_variables_are_masked(make):
    text = ONE + "    command: [run, $WORD]\n    configs: [c]\nconfigs: {c: {content: canary-inline}}"
    loaded = make({"compose.yaml": text, ".env": f"WORD='{PASSWORD}'"}).load()
    assert loaded.environment.spec.services[0].args == ("run", PASSWORD)
    assert "canary" not in show(loaded) + show(loaded, resolved=True) + known_values(loaded).redactor().text(
        PASSWORD
    )


@pytest.mark.parametrize(
    ("line", "dotenv", "cause"),
    [
        ("ports: [$WORD]", "WORD=canary-71", "containerPort"),
        ("user: a", 'WORD="canary-71', "unterminated"),
        ("environment: {A: 'canary${'}", "", "services.a.environment.A"),
        ("user: ${WHO:?}", "", "WHO"),
        ("labels: {dev.praxis.forge/managed: canary}", "", "compose.yaml:4"),
        ("secrets: [s]\nsecrets: {s: {environment: NOT_SET}}", "", "NOT_SET"),
    ],
)
def test_an_error_names_its_cause_and_no_value(make, line, dotenv, cause):
    said = problems_text(errors(make({"compose.yaml": f"{ONE}    {line}", ".env": dotenv})), coloured=False)
    assert cause in said
    assert "canary" not in said


def test_an_edit_of_an_indirect_file_is_watched_and_read(make):
    files = {
        "compose.yaml": "include: [db/db.yaml]",
        "db/db.yaml": ONE + "    env_file: a.env",
        "db/a.env": "A=1",
    }
    read = set()
    lab = replace(make(files), on_read=read.add)
    assert services(lab)["a"].env == {"A": "1"}
    assert read >= {lab.root / name for name in (*files, ".env", "compose.override.yaml")}
    write_files(lab.root, {"db/a.env": "A=2"})
    assert services(lab)["a"].env == {"A": "2"}


def test_compose_runs_without_the_docker_command(make, monkeypatch):
    monkeypatch.setenv("PATH", str(fetch.compose().parent))
    assert list(services(make({"compose.yaml": ONE}))) == ["a"]


@pytest.mark.parametrize("text", blocks("docs/guides/forge/compose.md", "yaml"), ids=lambda _: "")
def test_the_guides_examples_load(make, text):
    files = {
        "forge.yaml": json.dumps(yaml.safe_load(HEAD % "lab") | yaml.safe_load(text)),
        "compose.yaml": "services: {web: {image: x, volumes: ['data:/d']}}\nvolumes: {data: {}}",
        "compose.ci.yaml": "services: {}",
        "ci.env": "",
    }
    assert list(services(make(files))) == ["web"]


def test_the_manual_decides_every_key_of_a_service_in_composes_own_schema(make):
    program = fetch.compose().read_bytes()
    start = program.rindex(b"{", 0, program.index(b'"compose_spec.json"'))
    schema, _ = json.JSONDecoder().raw_decode(program[start : start + 2**18].decode(errors="replace"))
    page = (ROOT / "docs/reference/compose.md").read_text()
    sections = {}
    for text in page.split("\n## "):
        code = " ".join(re.findall("`([^`]+)`", text))
        sections[text.split("\n")[0]] = set(re.findall(r"\w+", code))
    accepted = set()
    for title, table in (
        ("Supported keys", SUPPORTED),
        ("Ignored keys", IGNORED),
        ("Ignored keys", NOT_APPLIED),
    ):
        assert {path[-1] for path in key_paths(table)} <= sections[title]
        accepted |= {path[2] for path in key_paths(table) if path[0] == "services"}
    assert schema["$defs"]["service"]["properties"].keys() - accepted <= sections["Refused keys"]


@pytest.mark.parametrize(
    ("files", "warning"),
    [
        ({".env": "COMPOSE_FILE=compose.yaml:test.yaml"}, "Forge ignores COMPOSE_FILE"),
        ({".env": "COMPOSE_FILE=./compose.yaml"}, None),
        ({"compose.override.yaml": "volumes: {data: {external: true}}"}, "which starts empty"),
        ({"compose.override.yaml": "networks: {default: {name: shared}}"}, "loses its `name`"),
    ],
)
def test_a_setting_that_the_lab_does_not_follow_is_a_warning(make, files, warning):
    text = "services: {web: {image: x, volumes: ['data:/d']}}\nvolumes: {data: {}}"
    warnings = make({"compose.yaml": text, **files}).load().warnings
    assert [warning in one.message for one in warnings] == ([True] if warning else [])
