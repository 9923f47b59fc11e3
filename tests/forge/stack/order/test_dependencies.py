"""Dependencies from step order, captures, output files and key material."""

import pytest

from forge.plan.resources import StepResource
from forge.plan.values import Desired, Key, Need
from forge.spec.model import Environment
from forge.stack.order.dependencies import with_dependencies
from tests.forge.spec.reading import load_text

FILE = """
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: lab}
spec:
  runtime: {provider: embedded}
  secrets: [{name: key}]
  certificates:
    authorities: [{name: ca}]
    leaves: [{name: web, authority: ca, secrets: [{cluster: east, name: tls}]}]
  clusters:
    - {name: east, stacks: [base, gateway]}
    - {name: west, stacks: [seeds]}
  stacks:
    base:
      steps:
        - {type: manifest, path: base.yaml}
        - {type: capture, resource: service/x, jsonpath: "{.spec.clusterIP}", key: ip, timeout: 5s, interval: 1s}
    gateway:
      steps:
        - {type: template-file, source: web.yaml, target: ".forge/runtime/{{ cluster.name }}/web.yaml"}
        - {type: wait, resource: deployment/x, condition: available, timeout: 5s}
    seeds:
      steps:
        - {type: configmap, name: seeds, data: {seed: "{{ captures.east.ip }}:1"}}
        - {type: configmap, name: pins, data: {pin: "{{ certificates.web.sha256 }}"}}
  images: [{name: "app:1", process: []}]
  services:
    - name: edge
      image: app:1
      volumes:
        - {source: .forge/runtime/east, target: /config}
        - {source: .forge/runtime/certs/web, target: /certs}
        - {source: .forge/secrets/key, target: /key}
      env: {BACKEND: "{{ captures.east.ip }}"}
    - {name: last, image: "app:1", after: [west/seeds]}
    - {name: alone, image: "app:1"}
"""
BASE, CAPTURE = Key("step", "east/base/01-manifest"), Key("step", "east/base/02-capture")
FILE_STEP, WAIT = Key("step", "east/gateway/01-template-file"), Key("step", "east/gateway/02-wait")
SEEDS, PINS = Key("step", "west/seeds/01-configmap"), Key("step", "west/seeds/02-configmap")
EAST, WEST = Key("cluster", "east"), Key("cluster", "west")
LEAF, SECRET, AUTHORITY = Key("certificate", "web"), Key("secret", "key"), Key("authority", "ca")
TLS = Key("certificate-secret", "east/web/default/tls")


@pytest.fixture(scope="module")
def desired() -> dict[Key, Desired]:
    spec = load_text(FILE).environment
    keys = [AUTHORITY, LEAF, SECRET, EAST, WEST, TLS]
    found = {key: Desired(key, "", "f", None) for key in keys}
    found[TLS] = Desired(TLS, "", "f", None, needs=(Need(LEAF), Need(EAST)))
    steps = flattened(spec)
    found |= {key: Desired(key, "", "f", step) for key, step in steps}
    found |= {
        Key("service", s.name): Desired(Key("service", s.name), "", "f", None) for s in spec.spec.services
    }
    return with_dependencies(spec, found, steps)


def flattened(spec: Environment) -> list[tuple[Key, StepResource]]:
    steps = []
    for cluster in spec.spec.clusters:
        for stack in cluster.stacks:
            for index, step in enumerate(spec.spec.stacks[stack].steps, 1):
                writes = ("ip",) if step.type == "capture" else ()
                key = Key("step", f"{cluster.name}/{stack}/{index:02}-{step.type}")
                steps.append((key, StepResource(cluster.name, stack, index, step, writes=writes)))
    return steps


def needs(desired: dict[Key, Desired], key: Key) -> set[Key]:
    return {need.key for need in desired[key].needs}


def test_the_first_step_waits_for_the_cluster_and_stack_prerequisites(
    desired: dict[Key, Desired],
) -> None:
    assert needs(desired, BASE) == {EAST, TLS, LEAF, SECRET, AUTHORITY}


def test_steps_of_a_cluster_wait_for_the_one_before_across_stacks(desired: dict[Key, Desired]) -> None:
    assert needs(desired, CAPTURE) == {EAST, BASE}
    assert needs(desired, FILE_STEP) == {EAST, CAPTURE}


def test_a_capture_makes_an_edge_into_another_cluster(desired: dict[Key, Desired]) -> None:
    assert CAPTURE in needs(desired, SEEDS)
    assert CAPTURE in desired[SEEDS].follows
    assert CAPTURE not in needs(desired, PINS)


def test_a_certificate_s_hash_is_followed(desired: dict[Key, Desired]) -> None:
    assert LEAF in desired[PINS].follows
    assert LEAF in desired[TLS].follows


def test_read_only_steps_follow_earlier_applies_in_their_stack(desired: dict[Key, Desired]) -> None:
    assert BASE in desired[CAPTURE].follows
    assert FILE_STEP in desired[WAIT].follows
    assert CAPTURE not in desired[WAIT].follows


def test_in_cluster_resources_share_the_cluster_lifecycle(desired: dict[Key, Desired]) -> None:
    assert desired[SEEDS].replaces_with == (WEST,)
    assert desired[TLS].replaces_with == (EAST,)
    assert WEST in desired[SEEDS].follows


def test_a_service_waits_for_writers_of_its_mounted_directories(desired: dict[Key, Desired]) -> None:
    assert needs(desired, Key("service", "edge")) == {FILE_STEP, LEAF, SECRET, CAPTURE}
    assert desired[Key("service", "edge")].follows == (CAPTURE,)


def test_a_service_waits_for_the_stacks_it_names(desired: dict[Key, Desired]) -> None:
    assert needs(desired, Key("service", "last")) == {PINS}


def test_a_standalone_service_has_no_dependencies(desired: dict[Key, Desired]) -> None:
    assert needs(desired, Key("service", "alone")) == set()


def test_a_key_in_brackets_gives_the_same_dependencies_as_a_literal_one(desired):
    text = (
        FILE.replace("stacks: [seeds]", "stacks: [seeds], properties: {peer: east, leaf: web}")
        .replace("    - name: edge\n", "    - name: edge\n      fromCluster: west\n")
        .replace("captures.east", "captures[cluster.properties.peer]")
        .replace("certificates.web", "certificates[cluster.properties.leaf]")
    )
    spec = load_text(text).environment
    bare = {key: Desired(key, "", "f", found.resource) for key, found in desired.items()}
    bracketed = with_dependencies(spec, bare, flattened(spec))
    for key in (SEEDS, PINS, Key("service", "edge")):
        assert (bracketed[key].needs, bracketed[key].follows) == (desired[key].needs, desired[key].follows)
    assert LEAF in bracketed[PINS].follows
