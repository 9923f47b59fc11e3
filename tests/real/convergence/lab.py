"""A lab in two namespaces of its own, which the test reads and tampers with through kubectl and helm."""

import json
import re
import secrets

from tests.forge.kit.forked_forge import ForkedForge
from tests.real.convergence import model

COREDNS = ("-n", "kube-system", "configmap", "coredns")


class ModelLab:
    def __init__(self, cluster, web, parent):
        self.cluster, self.web, self.name = cluster, web, f"lab{secrets.token_hex(4)}"
        self.folder = parent / self.name
        (self.folder / "out").mkdir(parents=True)
        (self.folder / "ca.pem").write_bytes(web.ca.read_bytes())
        config = json.loads(cluster.kubeconfig.read_text())
        config["contexts"][0]["context"]["namespace"] = self.name
        (self.folder / "kubeconfig").write_text(json.dumps(config))
        own = {"KUBECONFIG": self.folder / "kubeconfig", "XDG_STATE_HOME": parent / "xdg", "TMPDIR": parent}
        self.forge = ForkedForge(
            self.folder, cluster.env | web.env | {k: str(v) for k, v in own.items()}, 300
        )
        objects = [("ConfigMap", "kube-system", "coredns")]
        for namespace in (self.name, f"{self.name}-x"):
            objects += [
                ("Namespace", "", namespace),
                *(("ServiceAccount", namespace, n) for n in ("default", "robot")),
            ]
        items = [
            {"apiVersion": "v1", "kind": k, "metadata": {"namespace": s, "name": n}} for k, s, n in objects
        ]
        cluster.run(
            "kubectl",
            "apply",
            "--server-side",
            "--validate=false",
            "-f-",
            stdin="\n".join(map(json.dumps, items)),
        )

    def write(self, steps):
        words = {"LAB": self.name, "HTTPS": self.web.https, "HTTP": self.web.http}
        for path, text in model.files(steps).items():
            (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / path).write_text(re.sub("LAB|HTTPS?", lambda match: words[match[0]], text))
        for folder in (str(self.folder / step["id"]) for step in steps if step.get("repo")):
            self.cluster.run("helm", "package", f"{folder}/chart", "-d", folder)
            self.cluster.run("helm", "repo", "index", folder)

    def snapshot(self):
        """Return the comparable content of every object, release, file and zone, and the objects' UIDs."""
        listed = self.cluster.run("kubectl", "get", "configmap,secret,service,deployment", "-A", "-ojson")
        content, uids = {}, {}
        for item in json.loads(listed.replace(self.name, "LAB"))["items"]:
            meta = item["metadata"]
            if meta["name"] == "coredns":
                zones = re.findall(
                    r"(\w\.LAB):53 \{(.*?)\}", item.get("data", {}).get("Corefile", ""), re.DOTALL
                )
                content |= {f"zone/{zone}": block for zone, block in zones}
            elif not meta["namespace"].startswith("LAB") or meta["name"] == "kube-root-ca.crt":
                continue
            elif item.get("type") == "helm.sh/release.v1":
                name = f"release/{meta['namespace']}/{meta['labels']['name']}"
                content[name] = content.get(name) or meta["labels"]["status"] == "deployed"
            else:
                name = f"{meta['namespace']}/{item['kind'].lower()}/{meta['name']}"
                content[name], uids[name] = _comparable(item), meta["uid"]
        for path in (self.folder / "out").glob("[!.]*"):
            content[f"file/{path.name}"] = re.sub(r'"token": ".*"', "", path.read_text()).replace(
                self.name, "LAB"
            )
        return content, uids

    def tamper(self, name, content, *, delete):
        """Delete an entry of a snapshot, or overwrite one of its values."""
        first, *rest = name.replace("LAB", self.name).split("/")
        if first == "file":
            path = self.folder / "out" / rest[0]
            path.unlink() if delete or "kube" in name else path.write_text("tampered")
        elif first == "zone":
            self.cluster.run("kubectl", "patch", *COREDNS, "-p", '{"data": {"Corefile": ""}}')
        elif first == "release":
            self.cluster.run("helm", "uninstall", "-n", *rest)
        elif delete or "v" not in content.get("data", {}):
            self.cluster.run("kubectl", "delete", "-n", first, *rest)
        else:
            self.cluster.run("kubectl", "patch", "-n", first, *rest, "-p", '{"data": {"v": "tampered"}}')

    def set_ignored(self, name, value):
        """Write a ConfigMap's key `i` as someone else would."""
        namespace, *resource = name.replace("LAB", self.name).split("/")
        self.cluster.run(
            "kubectl", "patch", "-n", namespace, *resource, "-p", json.dumps({"data": {"i": value}})
        )


def _comparable(item):
    """Drop what differs between two labs that were made from one file."""
    meta = item["metadata"]
    marks = meta.get("labels", {}) | meta.get("annotations", {})
    found = {key: value for key, value in item.items() if key not in ("metadata", "status")}
    for field in ("clusterIP", "clusterIPs"):
        found.get("spec", {}).pop(field, None)
    if "s" in found.get("data", {}):
        found["data"]["s"] = "generated"
    owner = marks.get("dev.praxis.forge/environment"), marks.get("meta.helm.sh/release-name")
    return found | {"marks": {key: value for key, value in marks.items() if "/" not in key}, "owner": owner}
