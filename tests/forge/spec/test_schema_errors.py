"""Schema error messages suggest corrections and quote no values."""

import pytest

from tests.forge.spec.reading import problems


@pytest.mark.parametrize(
    ("added", "message", "way_out"),
    [
        ("  servces: []\n", 'unknown key "servces"', 'did you mean "services"?'),
        ("  services: [{name: a, image: x, env_vars: {}}]\n", 'unknown key "env_vars"', 'did you mean "env"?'),
        ("  services: [{name: a, image: x, depends_on: []}]\n", 'unknown key "depends_on"', 'did you mean "dependsOn"?'),
        ("  services: [{name: a, image: x, environment: {}}]\n", 'unknown key "environment"', 'Forge calls this "env"'),
        ("  services: [{name: a, image: x, env: ['A=1']}]\n", "expected a mapping, got a list", "write lines of `name: value`, no dashes"),
        ("  network: {zone: a}\n", 'unknown key "zone"', 'did you mean "dnsZone"?'),
        ("  network: {xyz: a}\n", 'unknown key "xyz"', "available: crossCluster, dnsZone, linkImage, links, loadBalancer, name, subnet"),
        ("  stacks: {s: {steps: [{type: manifest, paht: a, path: .forge/a}]}}\n", 'unknown key "paht"', 'did you mean "path"?'),
        ("  services: [{name: a, image: x, restart: allways}]\n", '"allways" is not one of no, on-failure, always, unless-stopped', 'did you mean "always"?'),
        ("  services: [{name: a, image: x, restart: CANARY}]\n", "this is not one of no, on-failure, always, unless-stopped", ""),
        ("  services: [{name: a, image: x, restart: true}]\n", "must be a string, one of no, on-failure, always, unless-stopped", ""),
        ("  stacks: {s: {steps: [{type: kustomise, path: x}]}}\n", '"kustomise" is not a step type', 'did you mean "kustomize"?'),
        ("  services: [{name: a, image: x, after: [1]}]\n", "expected a string, got a number", "put the value in quotes"),
        ("  services: [{name: a, image: x, after: [true]}]\n", "expected a string, got a boolean", "put the value in quotes"),
        ("  services: [{name: a, image: x, autoStart: 'yes'}]\n", "expected a boolean, got a string", "write it without quotes"),
        ("  services: [{name: a, image: x, autoStart: yes}]\n", "expected a boolean, got a string", "write true or false"),
        ("  services: [{name: a, image: x, ports: {host: 1}}]\n", "expected a list, got a mapping", "write one or more items, each after a dash, or in [ ]"),
        ("  services: [{name: a, image: x, ports: [true]}]\n", "expected a mapping, got a boolean", "write a mapping with these keys: bindAddress, container, host, protocol"),
        ("  services: [{name: a, image: x, ports: 80}]\n", "expected a list, got a number", "write one or more items, each after a dash, or in [ ]"),
        ("  services:\n", "expected a list, got nothing", "write a value, or remove the key"),
        ("  services: [{name: a, image: x, dependsOn: [1]}]\n", "expected a mapping, got a number", "write a mapping with these keys: condition, name"),
        ("  services: [{name: a}]\n", '"image" is missing', "image: Image reference; spec.images can build it or map it to a command. Without one, `command` runs as a process on this machine."),
        ("  clusters: [{name: a, nodes: {workers: -1}}]\n", "must be at least 0", "Workers."),
        ("  profiles: {a: {}}\n", "profiles are not supported yet", "remove it"),
    ],
)  # fmt: skip
def test_error_messages(added: str, message: str, way_out: str) -> None:
    (problem,) = problems(added)
    assert (problem.message, problem.help) == (message, way_out)


def test_the_excerpt_of_a_wrong_choice_marks_it() -> None:
    (problem,) = problems("  services: [{name: a, image: x, network: hst}]\n")
    assert problem.excerpt is not None
    text, column = problem.excerpt.text, problem.excerpt.column
    assert text[column - 1 : column - 1 + problem.excerpt.length] == "hst"
