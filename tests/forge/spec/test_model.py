"""The schema accepts every camelCase key and yields frozen models."""

import pytest
from pydantic import BaseModel, ValidationError

from forge.spec.model import Environment
from forge.spec.schema_lookup import step_types
from tests.forge.spec.reading import HEAD, load_text, problems

EVERYTHING = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: lab}
spec:
  root: ..
  runtime: {provider: docker, clusterPrefix: pre}
  network:
    name: null
    crossCluster: true
    dnsZone: lab.test
    subnet: 172.30.0.0/16
    linkImage: tools
    links: [{between: [east, web], delay: 40ms, jitter: 1ms}, {from: [east], to: [web], loss: 2%, rate: 10Mbit}]
    loadBalancer: {type: metallb, manifest: {url: "https://x/y", sha256: "@SHA@"}, poolSize: 10}
  inputs: [{name: TAG, type: string, default: dev, secret: false, description: what to run}]
  volumes: [{name: rows, keep: true, size: 1g, suffix: forge}]
  wait: true
  sharedFolders: [./src]
  ignoreEdits: [/tests]
  migrations: [db/changes]
  forwards: [{name: ui, cluster: east, namespace: n, service: web, port: http, localPort: 3000, bindAddress: "::1"}]
  secrets: [{name: key, bytes: 16, encoding: base64}]
  certificates:
    enabled: true
    authorities:
      - {name: ca, commonName: CA, organization: org, lifetime: 30d}
      - {name: sub, parent: ca, secrets: [{cluster: east, name: cacerts, namespace: mesh, format: istio, labels: {a: b}, annotations: {c: d}}]}
    leaves:
      - name: web
        authority: ca
        commonName: web
        organization: org
        sans: {dns: [web.lab.test], ip: [10.0.0.1], uri: ["spiffe://lab/web"]}
        usages: [server]
        lifetime: 24h
        directory: .forge/runtime/web
        secrets: [{cluster: east, name: web-tls, namespace: web, labels: {a: b}, annotations: {c: d}}]
  images:
    - {name: web, build: {context: src, file: src/Containerfile, args: {V: "1"}, target: run, additionalContexts: {a: {path: src}, b: {image: base}, c: {url: "https://example.test/c.git"}}, secrets: [{id: a, file: /a}, {id: b, value: c}], ssh: [{id: a, path: /key}], liveUpdate: [{source: a, target: /a, restart: [service/web], exclude: ["**/*.scss"], reload: [service/web], signal: SIGHUP, ignoreRuns: true}]}, pull: never, process: [web, -v], load: [east]}
    - {name: api, load: all, platform: linux/amd64, push: x.test/api}
  registry:
    image: registry:3
    local: true
    port: 5001
    caches: [{host: x.test, url: "https://mirror.test", username: me, password: word}]
  clusters:
    - name: east
      nodes: {controlPlanes: 1, workers: 2}
      stacks: [all]
      properties: {region: us, list: [{a: 1}], nested: {deep: [true, null, 1.5]}}
      driver: kind
      context: east
      flatNetwork: mesh
      allowUncheckedRules: true
      pool: 172.30.200.0/24
      nodeImage: kindest/node:v1
      kindConfig: {networking: {ipFamily: ipv4}}
      ports: [{host: 9090, container: 30090}]
    - {name: far, driver: existing, context: prod, kubeconfig: .forge/far}
  kubeconfigs: [{path: ~/.kube/east, clusters: [east], address: node}]
  services:
    - name: web
      image: "web:${env:TAG}"
      autoStart: true
      job: false
      network: environment
      dependsOn: [api, {name: init, condition: completed}]
      ports: [{bindAddress: 127.0.0.1, host: 8080, container: 80, protocol: tcp}]
      volumes: [{source: .forge/runtime/web, target: /etc/web, readOnly: true, restartOnChange: true}, {name: rows, target: /rows}]
      env: {EMPTY: "", CLUSTER: "{{ cluster.name }}"}
      args: ["--listen={{ services.web.address }}"]
      restart: on-failure
      inheritHostGroup: true
      unsetEnv: [MODE]
      restartOnChange: []
      entrypoint: [sh]
      user: "1:1"
      workingDir: /srv
      shmSize: 64m
      envFile: [a.env]
      secrets: {}
      healthCheck: {type: http, port: 80, path: /healthz, interval: 500ms, timeout: 2s, retries: 5, startPeriod: 1m}
      healthGate: false
      after: [east/all]
      fromCluster: east
    - {name: api, image: api, healthCheck: {type: exec, command: [check], interval: 1s, timeout: 1s, retries: 1}}
    - {name: init, command: migrate, image: api}
    - {name: tuned, image: web, network: environment, composeDefaults: true, restart: on-failure, maxRestarts: 2,
       hostname: h, domainName: d, aliases: [a_b], address: 172.30.64.9, extraHosts: ["a:10.0.0.1"], expose: [80],
       dns: [10.0.0.2], dnsSearch: [a], dnsOptions: [rotate], labels: {a: 1}, init: true, tty: true, stdinOpen: true,
       stopSignal: SIGINT, stopGracePeriod: 1m, readOnly: true, tmpfs: [/t], anonymousVolumes: [/a], devices: [/dev/fuse],
       files: [{target: /f, content: x, mode: "0400", uid: 1, gid: 1}], groupAdd: [4], capAdd: [A], capDrop: [B],
       privileged: true, securityOptions: [a], ipc: host, pid: host, cgroup: host, ociRuntime: runsc, sysctls: {a.b: 1},
       ulimits: {core: 0}, memory: 1g, memoryReservation: 1m, memorySwap: -1, cpus: 1, cpuShares: 2, cpuset: 0,
       pidsLimit: 9, oomScoreAdj: 1, volumes: [{source: s, target: /s, createSource: true, options: [z]}]}
  stacks:
    all:
      description: every step there is
      after: []
      steps:
        - {type: url, namespace: web, images: [], patches: [], url: "https://x/{{ cluster.properties.region }}", sha256: "@SHA@", retries: 2, timeout: 1m, when: "{{ cluster.name }} == east"}
        - {type: manifest, namespace: web, path: .forge/a.yaml, images: [], patches: [], ignoreDifferences: [{group: apps, kind: Deployment, namespace: n, name: d, jsonPointers: [/spec/replicas]}]}
        - type: kustomize
          path: .forge/k
          mayRegenerate: [session]
          images: [{name: a, newName: b, newTag: c, digest: "sha256:@SHA@"}]
          patches:
            - {path: .forge/p.yaml, options: {allowNameChange: true, allowKindChange: true}}
            - {patch: "[]", target: {group: apps, version: v1, kind: Deployment, name: d, namespace: n, labelSelector: a=b, annotationSelector: c=d}}
        - {type: helm, release: r, chart: charts/x, repo: "https://x.test", wait: true, plainHttp: true, skipCrds: true, mayRegenerate: [session], valuesFiles: [v.yaml], setFile: {a.c: v.yaml}, version: "1", namespace: n, values: {a: {b: [1, "{{ stack.name }}", null]}}}
        - {type: deployment, replicas: 2, name: d, image: i, namespace: n, args: [x], labels: {a: b}, annotations: {a: b c}}
        - {type: service, name: d, port: 80, namespace: n, labels: {a: b}, annotations: {a: b c}}
        - {type: wait, resource: deployment/d, condition: available, timeout: 2m, namespace: n}
        - {type: exec, command: [echo, "{{ captures.east.ip }}"], env: {A: ""}, when: "{{ cluster.properties.region }} == eu"}
        - {type: for-each, property: list, steps: [{type: exec, command: ["{{ item.a }}"]}]}
        - {type: wait, resource: pods, selector: app=d, condition: ready, timeout: 2m}
        - {type: exec, command: [a], unless: [b], undo: [c], nodes: first-control-plane, stdin: x, secrets: {K: key}, capture: out, secret: true}
        - {type: exec, command: [a], reads: [.forge/o], writes: [.forge/far]}
        - {type: metallb-auto-pool, name: pool}
        - {type: core-dns-forward, zone: lab.test, upstreams: ["10.0.0.2:53"]}
        - {type: capture, resource: svc/d, namespace: n, jsonpath: "{.spec.clusterIP}", key: ip, secret: true, follow: false, timeout: 30s, interval: 1s}
        - {type: template-manifest, namespace: web, path: .forge/t.yaml, images: [], patches: []}
        - {type: template-file, source: .forge/t, target: .forge/o}
        - {type: configmap, name: c, from: {name: other}, labels: {a: b}, annotations: {a: b c}, namespace: n, data: {k: "{{ network.pool }}"}, files: {f: .forge/f}}
        - {type: secret, name: s, from: {cluster: "{{ cluster.name }}", namespace: m, name: other}, labels: {a: b}, annotations: {a: b c}, namespace: n, secretType: Opaque, overwrite: true, data: {k: v}, files: {f: .forge/f}, secrets: {key: key}}
        - {type: kubeconfig, serviceAccount: sa, namespace: n, target: .forge/kubeconfig, context: c, address: host, lifetime: 1d}
        - {type: delete, resource: pod/x, namespace: n}
        - {type: patch, resource: pods, selector: a=b, namespace: n, patch: {a: b}}
        - {type: delete, path: .forge/a.yaml}
        - {type: namespace, name: web, labels: {a: b}, annotations: {a: b}}
        - {type: http-wait, url: "http://{{ services.web.address }}/", status: 204, contains: ok, ca: .forge/ca.crt, timeout: 1m, interval: 2s}
""".replace("@SHA@", "0" * 64)  # fmt: skip


@pytest.fixture(scope="module")
def environment() -> Environment:
    return load_text(EVERYTHING).environment


def test_every_key_is_set_somewhere_in_the_example(environment: Environment) -> None:
    """New model keys must be added to the example, so that every key is tested."""
    unset = {f"{type(shape).__name__}.{name}" for shape in _shapes(environment) for name in _unset(shape)}
    tried = {
        f"{type(shape).__name__}.{name}" for shape in _shapes(environment) for name in shape.model_fields_set
    }
    everywhere = {
        "retries",
        "timeout",
        "when",
        "await_ready",
        "ignore_differences",
    }  # inherited by the step types
    assert {name for name in unset - tried if name.split(".")[1] not in everywhere} == {
        "NamedVolume.tmpfs",
        "PinnedManifest.path",
    }


def _shapes(value: object) -> list[BaseModel]:
    if isinstance(value, BaseModel):
        below = [s for name in type(value).model_fields for s in _shapes(getattr(value, name))]
        return [value, *below]
    if isinstance(value, dict):
        return [s for inner in value.values() for s in _shapes(inner)]
    return [s for inner in value for s in _shapes(inner)] if isinstance(value, tuple) else []


def _unset(shape: BaseModel) -> set[str]:
    return set(type(shape).model_fields) - shape.model_fields_set


def test_all_step_types_are_read(environment: Environment) -> None:
    assert {step.type for step in environment.spec.stacks["all"].steps} == set(step_types())


def test_values_match_the_config(environment: Environment) -> None:
    service = environment.spec.services[0]
    check = service.health_check
    assert check is not None
    assert (check.interval_s, check.timeout_s, check.start_period_s, check.retries) == (0.5, 2.0, 60.0, 5)
    assert service.env == {"EMPTY": "", "CLUSTER": "{{ cluster.name }}"}
    assert service.image == "web:dev"
    assert environment.spec.clusters[0].properties["nested"] == {"deep": [True, None, 1.5]}


def test_service_dependencies(environment: Environment) -> None:
    web, api, init, _ = environment.spec.services
    assert [web.condition_for(d, t) for d, t in zip(web.depends_on, (api, init), strict=True)] == [
        "healthy",
        "completed",
    ]
    plain = web.depends_on[1].model_copy(update={"condition": None})
    assert web.condition_for(plain, init) == "started"
    assert web.condition_for(plain, api.model_copy(update={"health_gate": False})) == "started"


def test_image_load_targets(environment: Environment) -> None:
    web, api = environment.spec.images
    assert [web.is_loaded_into("east"), web.is_loaded_into("far"), api.is_loaded_into("far")] == [
        True,
        False,
        True,
    ]


def test_models_are_frozen(environment: Environment) -> None:
    with pytest.raises(ValidationError):
        environment.metadata.name = "other"  # type: ignore[misc]  # the point of the test


def test_secret_values_are_not_in_a_repr(environment: Environment) -> None:
    text = HEAD + """\
  services: [{name: a, image: x, env: {K: CANARY}, args: [CANARY]}]
  stacks: {s: {steps: [{type: secret, name: n, data: {k: CANARY}}, {type: exec, command: [CANARY], env: {K: CANARY}}]}}
  clusters: [{name: c, properties: {k: CANARY}}]
  inputs: [{name: I, default: CANARY}]
"""  # fmt: skip
    assert "CANARY" not in repr(load_text(text).environment)


@pytest.mark.parametrize(
    ("added", "code"),
    [
        pytest.param("  services: [{name: a, image: x, auto_start: true}]\n", "FG0103", id="snake case is not read"),
        pytest.param("  services: [{name: a, image: x, network: bridge}]\n", "FG0104", id="an unknown network"),
        pytest.param("  services: [{name: a, image: x, restart: false}]\n", "FG0104", id="a truth for a choice"),
        pytest.param("  services: [{name: a, image: x, args: [" + "x, " * 1025 + "]}]\n", "FG0104", id="too many arguments"),
        pytest.param("  services: [{name: a, image: x, args: [" + "x" * 131_072 + "]}]\n", "FG0104", id="too long an argument"),
        pytest.param("  services: [{name: a, image: x, ports: [{host: 1, container: 1, protocol: sctp}]}]\n", "FG0104", id="sctp"),
        pytest.param("  services: [{name: a, image: x, healthCheck: {type: tcp}}]\n", "FG0105", id="a tcp check without a port"),
        pytest.param("  services: [{name: a, image: x, healthCheck: {type: exec}}]\n", "FG0105", id="an exec check without a command"),
        pytest.param("  services: [{name: a, image: x, healthCheck: {type: exec, command: [a], retries: 301}}]\n", "FG0104", id="too many retries"),
        pytest.param("  clusters: [{name: a, nodes: {controlPlanes: 0}}]\n", "FG0104", id="no control plane"),
        pytest.param("  network: {loadBalancer: {manifest: {url: 'https://x'}}}\n", "FG0105", id="a url without its checksum"),
        pytest.param("  network: {loadBalancer: {manifest: {}}}\n", "FG0105", id="a manifest from nowhere"),
        pytest.param("  stacks: {s: {steps: [{type: delete}]}}\n", "FG0105", id="nothing to delete"),
        pytest.param("  stacks: {s: {steps: [{type: exec, command: []}]}}\n", "FG0104", id="an empty command"),
        pytest.param("  stacks: {s: {steps: [{type: exec, command: [' ']}]}}\n", "FG0104", id="a blank argument"),
        pytest.param("  stacks: {s: {steps: [{type: for-each, property: p, steps: []}]}}\n", "FG0104", id="nothing to repeat"),
        pytest.param("  stacks: {S: {}}\n", "FG0110", id="a stack's name"),
        pytest.param("  runtime: {clusterPrefix: A}\n", "FG0102", id="a runtime twice"),
        pytest.param("  profiles: {}\n", "FG0103", id="profiles are not there yet"),
    ],
)  # fmt: skip
def test_schema_violations(added: str, code: str) -> None:
    assert [p.code for p in problems(added)] == [code]
