"""A pod on KIND finds the lab's containers by name, through CoreDNS and the engine's resolver."""

import json

import pytest

from tests.forge.kit.compose import BOX, HEAD, box_image, compose_environ, write_files
from tests.forge.kit.forked_forge import ForkedForge
from tests.kit.docker_engine import new_name
from tests.kit.eventually import eventually
from tests.kit.images import python_image

pytestmark = [pytest.mark.kind, pytest.mark.long]

CLIENT = "praxis.test/client:dev"
COMPOSE = f"""
services:
  my_shop:
    image: {BOX}
    command: [sh, -c, "echo open >/tmp/index.html && httpd -h /tmp && exec serve"]
    healthcheck: {{test: [CMD, wget, --spider, "http://127.0.0.1/"], interval: 1s, retries: 60}}
    networks: {{default: {{aliases: [shop.example.test]}}}}
"""
LAB = """
include: [compose.yaml]
spec:
  wait: true
  runtime: {provider: docker}
  network: {loadBalancer: {type: none}}
  images: [{name: "%(client)s", load: all}]
  clusters: [{name: names, nodeImage: "%(node)s", stacks: [client]}]
  stacks:
    client:
      steps:
        - {type: deployment, name: client, image: "%(client)s", args: [python3, -m, http.server, "8000"]}
        - {type: wait, resource: deployment/client, condition: available, timeout: 5m}
        - {type: wait, resource: deployment/coredns, namespace: kube-system, condition: available, timeout: 5m}
        - {type: kubeconfig, serviceAccount: default, namespace: default, target: kubeconfig.json}
"""
RESOLVE_API = "import socket; socket.gethostbyname('kubernetes.default')"
GET = """
import base64, ssl, sys, urllib.request
tls = ssl.create_default_context(cadata=base64.b64decode(sys.argv[2]).decode() or None)
print(urllib.request.urlopen(sys.argv[1], context=tls).read().decode())
"""


@pytest.fixture(scope="module")
def forge(docker, kind, tmp_path_factory):
    box_image(docker)
    python_image(docker, CLIENT)
    folder = tmp_path_factory.mktemp("names")
    config = HEAD % new_name() + LAB % {"client": CLIENT, "node": kind.node_image}
    write_files(folder, {"compose.yaml": COMPOSE, "forge.yaml": config})
    env = {**kind.env, **compose_environ(folder / "client"), "XDG_STATE_HOME": str(folder / "xdg")}
    forge = ForkedForge(folder, env, timeout_s=600)
    try:
        forge("up")
        eventually(lambda: in_pod(forge, RESOLVE_API, check=None).returncode == 0)  # kube-proxy lags
        yield forge
    finally:
        forge("down")


def in_pod(forge, program, *arguments, check=0):
    command = ("exec", "deployment/client", "--", "python3", "-c", program, *arguments)
    return forge("cluster", "kubectl", "names", "--", *command, check=check)


@pytest.mark.parametrize("name", ["my_shop", "my-shop", "shop.example.test"])
def test_a_pod_reaches_a_compose_service_by_name(forge, name):
    assert in_pod(forge, GET, f"http://{name}/", "").stdout.strip() == "open"


def test_a_compose_service_reaches_a_node_port_by_the_nodes_name(forge):
    expose = ("expose", "deployment/client", "--type=NodePort", "--port=8000", "--output=json")
    service = json.loads(forge("cluster", "kubectl", "names", "--", *expose).stdout)
    url = f"http://forge-names-control-plane:{service['spec']['ports'][0]['nodePort']}/"
    get = ("service", "exec", "my-shop", "--", "wget", "-qO-", url)
    eventually(lambda: forge(*get, check=None), lambda done: "Directory listing" in done.stdout)


def test_a_pod_reaches_and_trusts_the_server_of_a_kubeconfig_step(forge):
    cluster = json.loads((forge.folder / "kubeconfig.json").read_text())["clusters"][0]["cluster"]
    answer = in_pod(forge, GET, f"{cluster['server']}/version", cluster["certificate-authority-data"])
    assert "gitVersion" in answer.stdout


def test_the_names_resolve_after_a_restart(forge):
    forge("stop")
    forge("start")
    eventually(lambda: "open" in in_pod(forge, GET, "http://my_shop/", "", check=None).stdout, within_s=180)
