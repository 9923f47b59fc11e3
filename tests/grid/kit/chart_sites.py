"""Sites that run from grid-admin's files and the chart `helm/site`, on embedded clusters."""

import contextlib
import ssl
import subprocess
import threading
from dataclasses import dataclass
from pathlib import Path

import httpx
import yaml

from grid.admin.main import main
from tests.forge.kit.embedded_node import EmbeddedNode, running_node
from tests.kind import fetch
from tests.kit.eventually import eventually
from tests.kit.guides import ROOT

QUICK = {
    **{chart: {"replicas": 1, "drainSeconds": 0, "shutdownSeconds": 0} for chart in ("edge", "provider")},
    "operator": {"replicas": 1, "env": {"GRID_PROBE_EVERY_S": "0.5"}},
    "gridNetwork": {"metricsRefreshInterval": "1s"},
}
# A pooled connection would hide a certificate that no longer works.
QUICK["edge"]["config"] = {"topology": {"cluster_defaults": {"idle_timeout_ms": 1}}}


def admin(folder, command):
    assert main([*command.split(), "--dir", str(folder)]) == 0


def render(folder, site, values):
    argv = [fetch.kubernetes() / "helm", "template", "grid", ROOT / "helm/site", "-n", "grid-system"]
    argv += ["--include-crds", "-f", folder / "grid.yaml", "-f", folder / site / "values.yaml", "-f-"]
    done = subprocess.run(argv, input=yaml.safe_dump(values), capture_output=True, text=True, check=False)
    if done.returncode:
        raise ValueError(done.stderr)
    return {(o["kind"], o["metadata"]["name"]): o for o in yaml.load_all(done.stdout, yaml.CSafeLoader) if o}


def _for_host_processes(objects):
    """Pods share the host's loopback and files, and only paths in their environment follow their mounts."""
    for name in ("edge", "provider"):
        (container,) = objects["Deployment", name]["spec"]["template"]["spec"]["containers"]
        data = objects["ConfigMap", name]["data"]
        config = yaml.safe_load(data["praxis.yaml"])
        config["listeners"] = [each for each in config["listeners"] if each["name"] != "loopback"]
        text = yaml.safe_dump(config).replace("${ADMIN_IP}", "${POD_IP}")
        for index, mount in enumerate(container["volumeMounts"]):
            text = text.replace(mount["mountPath"], f"${{MOUNT_{index}}}")
            container["env"].append({"name": f"MOUNT_{index}", "value": mount["mountPath"]})
        data["praxis.yaml"] = text
        del container["lifecycle"]
    return [each for (kind, _), each in objects.items() if kind != "PodDisruptionBudget"]


@dataclass
class Site:
    name: str
    folder: Path
    node: EmbeddedNode

    def apply_secrets(self, file=""):
        self.node.kubectl(f"apply --server-side -f {self.folder / self.name / 'secrets' / file}")

    def apply_chart(self):
        objects = _for_host_processes(render(self.folder, self.name, QUICK))
        for wanted in (True, False):
            part = [each for each in objects if (each["kind"] == "CustomResourceDefinition") is wanted]
            part = [{**each, "metadata": {"namespace": "grid-system", **each["metadata"]}} for each in part]
            self.node.kubectl("apply --server-side -f -", yaml.safe_dump_all(part))

    def address(self, service):
        query = f"-n grid-system get service {service} -o 'jsonpath={{.status.loadBalancer.ingress[0].ip}}'"
        return eventually(lambda: self.node.kubectl(query), bool)

    def status_of(self, site):
        return self.node.get("gridsite", site).get("status", {})

    def client(self):
        return edge_client(self.folder / self.name, self.address("edge"))


def edge_client(files, address):
    """A client with the certificate and API key in a site's folder."""
    header = (files / "secrets/api-key.header").read_text().strip().split(": ")
    context = ssl.create_default_context(cafile=files / "public.crt")
    url = f"https://{address}:8443"
    return httpx.Client(base_url=url, verify=context, headers=[header], trust_env=False, timeout=30)


def presented(address):
    """The PEM certificate of a provider gateway."""
    return ssl.get_server_certificate((address, 8443), timeout=10)


@contextlib.contextmanager
def running_site(folder, name, cluster="", block=""):
    home = folder.with_name(f"cluster-{cluster or name}")
    home.mkdir()
    with running_node(home, block) as node:
        node.map_images({"praxis-grid/praxis:dev": []})
        site = Site(name, folder, node)
        try:
            site.apply_secrets()
            site.apply_chart()
            yield site
        except BaseException:
            for command in ("get pods,gridsites,gridnetworks", "logs -l app.kubernetes.io/name --tail=25"):
                print(name, node.run(f"-n grid-system {command}").stdout)  # noqa: T201
            raise


def ask(client, model):
    """Return "ok", or what went wrong."""
    body = {"model": model, "max_tokens": 1, "messages": [{"role": "user", "content": "Hi"}]}
    try:
        reply = client.post("/v1/chat/completions", json=body, extensions={"sni_hostname": "api.example.com"})
    except httpx.HTTPError as error:
        return repr(error)
    return "ok" if reply.is_success else f"{reply.status_code} {reply.text}"


@contextlib.contextmanager
def no_failed_request(*requests):
    """Repeat the *requests*, which return "ok", during the block and for three rounds after it."""
    results, stop = [], threading.Event()

    def repeat():
        rounds_left = 3
        while rounds_left:
            results.extend(request() for request in requests)
            rounds_left -= stop.wait(0.2)

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
    assert len(results) > 3 * len(requests)
    assert [result for result in results if result != "ok"] == []
