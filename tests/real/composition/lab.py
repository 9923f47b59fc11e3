"""One namespace in each of two clusters, which either Forge or a script of kubectl and helm fills."""

import base64
import json
import os
import secrets
import subprocess

import yaml

from tests.forge.kit.forked_forge import ForkedForge
from tests.real.composition import model

FOREIGN = {"v": "0", "w": "0"}


class TwoClusterLab:
    """*kubeconfigs* has the file of the hub and of the spoke. *env* puts their tools on PATH."""

    def __init__(self, kubeconfigs, env, parent):
        self.name = f"lab{secrets.token_hex(4)}"
        self.folder = parent / self.name
        self.folder.mkdir()
        self.env = {
            **env,
            "KUBECONFIG": str(self.folder / "kubeconfig"),
            "XDG_STATE_HOME": str(parent / "xdg"),
        }
        self.forge = ForkedForge(self.folder, self.env, 120)
        merged = {"apiVersion": "v1", "kind": "Config", "clusters": [], "users": [], "contexts": []}
        for name, path in kubeconfigs.items():
            config = yaml.safe_load(path.read_text())
            merged["clusters"].append(config["clusters"][0] | {"name": name})
            merged["users"].append(config["users"][0] | {"name": name})
            merged["contexts"].append(
                {"name": name, "context": {"cluster": name, "user": name, "namespace": self.name}}
            )
        (self.folder / "kubeconfig").write_text(json.dumps(merged))
        namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "LAB"}}
        foreign = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "foreign"}, "data": FOREIGN}
        for cluster in kubeconfigs:
            self.kubectl(
                cluster,
                "create",
                "--validate=false",
                "-f-",
                stdin=json.dumps(namespace) + json.dumps(foreign),
            )

    def run(self, *argv, stdin=""):
        argv = [word.replace("LAB", self.name) for word in argv]
        text = stdin.replace("LAB", self.name)
        done = subprocess.run(
            argv,
            input=text,
            cwd=self.folder,
            env=os.environ | self.env,
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0, f"{argv}: {done.stderr}"
        return done.stdout

    def kubectl(self, cluster, *arguments, stdin=""):
        cache = f"--cache-dir={self.folder.parent}/cache"
        return self.run("kubectl", f"--context={cluster}", cache, *arguments, stdin=stdin)

    def write(self, steps, inputs):
        self.env.update(inputs)
        for path, text in model.files(steps).items():
            (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / path).write_text(text.replace("LAB", self.name))

    def snapshot(self):
        """Return the comparable content of every object, by `CLUSTER KIND/NAME`."""
        found = {}
        for cluster in ("hub", "spoke"):
            listed = self.kubectl(
                cluster, "get", "configmap,secret,deployment,serviceaccount,namespace", "-ojson"
            )
            for item in json.loads(listed.replace(self.name, "LAB"))["items"]:
                meta = item["metadata"]
                is_other_namespace = item["kind"] == "Namespace" and meta["name"] != "LAB-x"
                is_standard = meta["name"].startswith(("sh.helm.", "kube-root-ca", "default"))
                if not (is_other_namespace or is_standard):
                    found[f"{cluster} {item['kind'].lower()}/{meta['name']}"] = item
        account = found.get("spoke serviceaccount/agent", {}).get("metadata", {}).get("uid")
        return {name: _comparable(item, account) for name, item in found.items()}

    def tamper(self, name, content, rng):
        """Delete an object or change one of its fields, as someone with kubectl would."""
        cluster, resource = name.split()
        keys = sorted(content.get("data", {}))
        if resource == "configmap/foreign":  # only what a patch has set is the lab's concern
            keys = [key for key in keys if content["data"][key] != FOREIGN.get(key)]
        elif not resource.startswith("namespace/") and (not keys or rng.random() < 0.5):
            self.kubectl(cluster, "delete", resource)
            return
        if keys:
            self.kubectl(cluster, "patch", resource, "-p", json.dumps({"data": {rng.choice(keys): "hand"}}))
        elif content["labels"]:
            self.kubectl(cluster, "label", resource, rng.choice(sorted(content["labels"])) + "-")

    def run_as_script(self, steps, inputs):
        """Do the steps with kubectl and helm alone."""
        self.write(steps, inputs)
        captured = kubeconfig = ""
        for step in steps:
            cluster, kind = model.STACKS[step["stack"]], step["type"]
            if kind == "manifest":
                self._apply(cluster, model.manifest_text(step))
            elif kind == "namespace":
                if not self.kubectl(cluster, "get", "namespace", step["name"], "--ignore-not-found"):
                    self.kubectl(cluster, "create", "namespace", step["name"])
                for label in step["labels"].items():
                    self.kubectl(cluster, "label", "--overwrite", "namespace", step["name"], "=".join(label))
            elif kind == "patch":
                form = "json" if isinstance(step["patch"], list) else "strategic"
                self.kubectl(
                    cluster, "patch", step["resource"], f"--type={form}", "-p", json.dumps(step["patch"])
                )
            elif kind == "capture":
                captured = self.kubectl(cluster, "get", step["resource"], f"-ojsonpath={step['jsonpath']}")
            elif kind == "kubeconfig":
                token = self.kubectl(cluster, "create", "token", step["serviceAccount"]).strip()
                kubeconfig = json.dumps({"users": [{"user": {"token": token}}]})
            elif kind == "helm":
                values = step["values"] | {"tag": inputs["TAG"], "on": inputs["ON"] == "yes"}
                self.run(
                    "helm",
                    "install",
                    f"--kube-context={cluster}",
                    "app",
                    "./chart",
                    "-f-",
                    stdin=json.dumps(values),
                )
            else:
                self._apply_data(
                    step,
                    {model.CAPTURED: captured, "${env:TAG}": inputs["TAG"], model.KUBECONFIG: kubeconfig},
                )

    def _apply_data(self, step, values):
        kind = {"configmap": "ConfigMap", "secret": "Secret"}[step["type"]]
        made = {"apiVersion": "v1", "kind": kind, "metadata": {"name": step["name"]}}
        if "from" in step:
            source = json.loads(self.kubectl("hub", "get", step["type"], step["from"]["name"], "-ojson"))
            made |= {key: source[key] for key in ("type", "data") if key in source}
        else:
            data = {key: values.get(text, text) for key, text in (step.get("data") or step["files"]).items()}
            made["data"] = (
                {k: base64.b64encode(v.encode()).decode() for k, v in data.items()}
                if kind == "Secret"
                else data
            )
        self._apply(model.STACKS[step["stack"]], json.dumps(made))

    def _apply(self, cluster, text):
        self.kubectl(cluster, "apply", "--validate=false", "-f-", stdin=text)


def _comparable(item, account):
    """Drop what differs between two labs that were made alike. A token is replaced by whether it works."""
    found = {key: value for key, value in item.items() if key in ("type", "data", "spec")}
    if item["kind"] == "Secret" and "value" in found["data"]:
        token = json.loads(base64.b64decode(found["data"]["value"]))["users"][0]["user"]["token"]
        claims = json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
        found["data"] = {"value": claims["kubernetes.io"]["serviceaccount"]["uid"] == account}
    if item["kind"] == "Deployment":
        # A strategic patch puts a new variable first, and an apply keeps the order that it finds.
        for container in found["spec"]["template"]["spec"]["containers"]:
            container["env"] = sorted(container.get("env", []), key=lambda variable: variable["name"])
    labels = item["metadata"].get("labels", {})
    return found | {"labels": {key: value for key, value in labels.items() if "/" not in key}}
