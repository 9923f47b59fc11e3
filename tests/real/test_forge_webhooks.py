"""A chart waits for a webhook that is starting, but not for one that refuses it."""

import json
import ssl
import threading
from base64 import b64encode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.kit.certs import Authority
from tests.kit.eventually import eventually
from tests.real.stack_lab import BOTH_HELMS, HELM

pytestmark = pytest.mark.apiserver

AFTER_INSTALL = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: hook, annotations: {helm.sh/hook: post-install}}\ndata: {v: ran}"


class Webhook(BaseHTTPRequestHandler):
    """Gives the server's `answers` about ConfigMap `a` in turn, and allows everything else."""

    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        self.server.is_in_use = True
        answer = self.server.answers.pop(0) if self.server.answers and request["name"] == "a" else "allow"
        review["response"] = {"uid": request["uid"], "allowed": answer == "allow"}
        self.send_response(503 if answer == "starting" else 200)
        self.send_header("Content-Type", "application/json")
        body = json.dumps(review).encode()
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@pytest.fixture
def answers(lab, tmp_path_factory):
    authority = Authority(tmp_path_factory.mktemp("webhook"))
    leaf, tls = authority.leaf("127.0.0.1"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(leaf.certificate, leaf.key)
    with ThreadingHTTPServer(("127.0.0.1", 0), Webhook) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        server.answers, server.is_in_use = [], False
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        hook = {
            "name": "check.example.test",
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": lab.namespace}},
            "clientConfig": {
                "url": f"https://127.0.0.1:{server.server_port}/",
                "caBundle": b64encode(authority.path.read_bytes()).decode(),
            },
            "rules": [
                {
                    "apiGroups": [""],
                    "apiVersions": ["v1"],
                    "operations": ["CREATE", "UPDATE"],
                    "resources": ["configmaps"],
                }
            ],
        }
        head = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration"}
        file = lab.forge.folder / "webhook.json"
        file.write_text(json.dumps(head | {"metadata": {"name": lab.namespace}, "webhooks": [hook]}))
        lab.run(f"kubectl create -f {file}")
        eventually(
            lambda: lab.run("kubectl create configmap probe --dry-run=server"), lambda _: server.is_in_use
        )
        yield server.answers
        lab.run(f"kubectl delete -f {file}")
        server.shutdown()


@BOTH_HELMS
def test_an_installation_outlasts_a_start_and_a_denial_is_final(lab, answers):
    lab.write("chart/templates/hook.yaml", AFTER_INSTALL)
    answers += ["starting"] * 3
    assert "Error" not in lab.up(HELM).stderr
    assert (answers, lab.get("configmap/a"), lab.get("configmap/hook")) == ([], "{}", "ran")
    assert len(json.loads(lab.run("helm history web -ojson"))) == 2

    answers.append("deny")  # a second attempt would pass
    lab.configure(f"{HELM}, values: {{a: 1}}")
    assert "denied the request" in lab.forge("up", check=1).stderr


@pytest.mark.long
@BOTH_HELMS
def test_an_upgrade_stays_one_and_gives_up_at_its_timeout(lab, answers):
    lab.up(HELM)
    lab.write("chart/templates/hook.yaml", AFTER_INSTALL)
    answers += ["starting"] * 3
    lab.up(f"{HELM}, values: {{a: 1}}")
    assert (lab.get("configmap/a"), lab.get("configmap/hook")) == ('{"a":1}', "")

    answers += ["starting"] * 1000
    lab.configure(f"{HELM}, timeout: 10s")
    assert "check the webhook's pods" in lab.forge("up", check=1).stderr
