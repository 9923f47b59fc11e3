"""One namespace in each of two clusters, which either Forge or a script of kubectl and helm fills."""

import base64
import copy
import json
import os
import re
import secrets
import subprocess
from copy import deepcopy

import yaml

from forge.stack.pods.in_place import RESTARTED_AT
from tests.forge.kit.forked_forge import ForkedForge
from tests.real.composition import model

FOREIGN = {"v": "0", "w": "0"}
COREFILE = "hub Corefile"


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
        account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default-of-lab"}}
        self.set_corefile(model.COREFILE)
        for cluster in kubeconfigs:
            self.kubectl(
                cluster,
                "create",
                "--validate=false",
                "-f-",
                stdin=json.dumps(namespace) + json.dumps(foreign) + json.dumps(account),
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

    def corefile(self):
        return self.kubectl("hub", "get", "configmap/coredns", "-nkube-system", "-ojsonpath={.data.Corefile}")

    def set_corefile(self, text):
        """All labs share the hub's Corefile, so each must put its own there before it goes on."""
        metadata = {"name": "coredns", "namespace": "kube-system"}
        made = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"Corefile": text}}
        self.kubectl(
            "hub",
            "apply",
            "--server-side",
            "--force-conflicts",
            "--validate=false",
            "-f-",
            stdin=json.dumps(made),
        )

    def objects(self, cluster, listed=None):
        """Return the lab's objects in a cluster, or in kubectl's output *listed*, by `CLUSTER KIND/NAME`."""
        kinds = "configmap,secret,deployment,serviceaccount,namespace"
        listed = listed or self.kubectl(cluster, "get", kinds, "-ojson")
        found = {}
        for item in json.loads(listed.replace(self.name, "LAB"))["items"]:
            meta = item["metadata"]
            is_other_namespace = item["kind"] == "Namespace" and meta["name"] != "LAB-x"
            is_standard = meta["name"].startswith(("sh.helm.", "kube-root-ca", "default"))
            if not (is_other_namespace or is_standard):
                found[f"{cluster} {item['kind'].lower()}/{meta['name']}"] = item
        return found

    def snapshot(self):
        """Return the comparable content of every object, and the server blocks of the hub's Corefile."""
        self.last_objects = self.objects("hub") | self.objects("spoke")
        account = self.last_objects.get("spoke serviceaccount/agent", {}).get("metadata", {}).get("uid")
        found = comparable(self.last_objects, account)
        return found | {COREFILE: {"blocks": _blocks(self.corefile())}}

    def take_logs(self, steps):
        """Return and delete what the commands have seen since the last call, as (step, objects) in time order."""
        by_id = {step["id"]: step for step in steps}
        logs = []
        for path in sorted(self.folder.glob("seen-*.json")):
            step = by_id.get(path.stem.split("-")[2])
            if step is not None:
                logs.append((step, self.objects(model.STACKS[step["stack"]], path.read_text())))
            path.unlink()
        return logs

    def tamper(self, name, content, rng):
        """Delete an object or change one of its fields, as someone with kubectl would."""
        if name == COREFILE:
            self.set_corefile(model.COREFILE)
            return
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
        captured = kubeconfig = zones = ""
        for step in steps:
            cluster, kind = model.STACKS[step["stack"]], step["type"]
            if kind == "manifest":
                self._apply(cluster, model.manifest_text(_with_env_lists(step)))
            elif kind == "namespace":
                if not self.kubectl(cluster, "get", "namespace", step["name"], "--ignore-not-found"):
                    self.kubectl(cluster, "create", "namespace", step["name"])
                for label in step["labels"].items():
                    self.kubectl(cluster, "label", "--overwrite", "namespace", step["name"], "=".join(label))
            elif kind == "patch":
                form = "json" if isinstance(step["patch"], list) else "strategic"
                flags = [f"--type={form}", f"--namespace={step.get('namespace', 'LAB')}"]
                self.kubectl(cluster, "patch", step["resource"], *flags, "-p", json.dumps(step["patch"]))
            elif kind == "core-dns-forward":
                zones += f"\n{step['zone']}:53 {{\nerrors\ncache 30\nforward . {step['upstreams'][0]}\n}}\n"
            elif kind == "exec":
                (self.folder / f"seen-0-{step['id']}.json").write_text(self.kubectl(cluster, *model.LOOK))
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
        if zones:
            self.set_corefile(self.corefile() + zones)

    def _apply_data(self, step, values):
        kind = {"configmap": "ConfigMap", "secret": "Secret"}[step["type"]]
        made = {"apiVersion": "v1", "kind": kind, "metadata": {"name": step["name"]}}
        if "from" in step:
            source = json.loads(self.kubectl("hub", "get", step["type"], step["from"]["name"], "-ojson"))
            made |= {key: source[key] for key in ("type", "data") if key in source}
        elif "secretType" in step:
            made["type"] = step["secretType"]
            made["metadata"]["annotations"] = step["annotations"]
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


def _with_env_lists(step):
    """Spell out an empty `env`. Otherwise kubectl's client-side apply also drops the variables of a patch."""
    step = copy.deepcopy(step)
    if deployment := step["objects"].get("deployment/web"):
        deployment["spec"]["template"]["spec"]["containers"][0].setdefault("env", [])
    return step


def _blocks(corefile):
    words = " ".join(re.sub(r"#.*", "", corefile).split())
    return sorted(block.strip() for block in words.split("}") if block.strip())


def comparable(objects, account=None):
    return {name: _comparable(deepcopy(item), account) for name, item in objects.items()}


def _comparable(item, account):
    """Drop what differs between two labs that were made alike. A token is replaced by whether it works."""
    found = {key: value for key, value in item.items() if key in ("type", "data", "spec")}
    if item["metadata"]["name"] == "token":
        found["data"] = {}  # a controller fills it in, sooner or later
    if item["kind"] == "Secret" and found["data"].get("value", "hand") != "hand":
        token = json.loads(base64.b64decode(found["data"]["value"]))["users"][0]["user"]["token"]
        claims = json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
        found["data"] = {"value": claims["kubernetes.io"]["serviceaccount"]["uid"] == account}
    if item["kind"] == "Deployment":
        template = found["spec"]["template"]["metadata"]
        template.setdefault("annotations", {}).pop(RESTARTED_AT, None)
        # A strategic patch puts a new variable first, and an apply keeps the order that it finds.
        for container in found["spec"]["template"]["spec"]["containers"]:
            container["env"] = sorted(container.get("env", []), key=lambda variable: variable["name"])
    labels = item["metadata"].get("labels", {})
    return found | {"labels": {key: value for key, value in labels.items() if "/" not in key}}
