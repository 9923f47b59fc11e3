"""On a real API server, Forge authenticates as the same user as kubectl for each form of kubeconfig."""

import base64
import json
import select
import socket
import socketserver
import tempfile
import threading
from contextlib import closing, suppress
from pathlib import Path
from string import Template
from urllib.parse import urlsplit

import pytest

from forge.host.kube import kubeconfig
from forge.host.kube.client import KubernetesClient
from forge.host.kube.session import ApiSession
from tests.forge.kit.compose import HEAD
from tests.forge.kit.kube_contract import KubeContract

pytestmark = pytest.mark.apiserver

CLUSTER = "server: $server, certificate-authority-data: $ca"
CERTIFICATE = "client-certificate-data: $crt, client-key-data: $key"
EXEC = "apiVersion: client.authentication.k8s.io/v1, interactiveMode: Never"
# A name that only the test's proxy resolves.
BEHIND_PROXY = "server: 'https://api.invalid', tls-server-name: 127.0.0.1, certificate-authority-data: $ca"


def config(user=CERTIFICATE, cluster=CLUSTER, other_users=""):
    return (
        "apiVersion: v1\nkind: Config\ncontexts: [{name: team, context: {cluster: c, user: u}}]\n"
        f"clusters: [{{name: c, cluster: {{{cluster}}}}}]\nusers: [{{name: u, user: {{{user}}}}}{other_users}]\n"
    )


def case(name, *files, encoding="utf-8", **env):
    return pytest.param(files, encoding, env, id=name)


CASES = [
    case("embedded certificate", config()),
    case("relative files", config("client-certificate: crt, client-key: ../user/key", "server: $server, certificate-authority: ca")),
    case("token", config("token: $token")),
    case("token file with a newline", config("tokenFile: token")),
    case("token file beside a stale token", config("tokenFile: token, token: stale")),
    case("password beside a certificate", config(f"{CERTIFICATE}, username: a, password: b")),
    case("oidc provider", config("auth-provider: {name: oidc, config: {id-token: $token, client-id: a, idp-issuer-url: $server}}")),
    case("exec token", config(f"exec: {{{EXEC}, command: ./login, args: [token], env: null}}")),
    case("exec certificate", config(f"exec: {{{EXEC}, command: ./login, args: [certificate], provideClusterInfo: true}}")),
    case("exec with an empty variable", config(f"exec: {{{EXEC}, command: cat, args: [user/token.json], env: [{{name: A}}]}}")),
    case("impersonation", config(f"{CERTIFICATE}, as: ann, as-uid: '7', as-groups: [a, b], as-user-extra: {{x.io/team: [p, q]}}")),
    case("null and empty fields", config("token: $token, client-key-data: null, exec: null, as: ''", f"{CLUSTER}, proxy-url: ''")),
    case("insecure", config(cluster="server: $server, insecure-skip-tls-verify: true")),
    case("server name and trailing slash", config(cluster="server: 'https://localhost:$port/', tls-server-name: 127.0.0.1, certificate-authority: ca")),
    case("system trust store", config(cluster="server: $server"), SSL_CERT_FILE="user/ca"),
    case("HTTP proxy", config(cluster=f"{BEHIND_PROXY}, proxy-url: 'http://me:p%40ss@$proxy'"), NO_PROXY="*"),
    case("SOCKS proxy", config(cluster=f"{BEHIND_PROXY}, proxy-url: 'socks5://$proxy'")),
    case("HTTPS_PROXY", config(cluster=BEHIND_PROXY), HTTPS_PROXY="me:p%40ss@$proxy"),
    case("loopback bypasses HTTPS_PROXY", config(), HTTPS_PROXY="http://wrong:login@$proxy"),
    case("timestamp in an extension", config(cluster=f"{CLUSTER}, extensions: [{{name: x, extension: {{at: 2024-01-02T03:04:05Z}}}}]")),
    case("another user's file is missing", config(other_users=", {name: old, user: {client-key: gone}}")),
    case("several files", "", "users: [{name: u, user: {tokenFile: token}}]", config()),
    case("trailing document separator", f"---\n{config()}---\n"),
    case("BOM and CRLF", config().replace("\n", "\r\n"), encoding="utf-8-sig"),
    case("UTF-16", config(), encoding="utf-16"),
]  # fmt: skip


class ProxyHandler(socketserver.BaseRequestHandler):
    """Tunnel SOCKS5, and HTTP CONNECT with the right login, to the test's API server only."""

    def handle(self):
        client = self.request
        greeting = client.recv(4096)
        if greeting.startswith(b"\x05"):
            client.sendall(b"\x05\x00")
            with client.makefile("rb") as request:
                request.read(request.read(5)[4] + 2)
            client.sendall(b"\x05\x00\x00\x01" + bytes(6))
        elif base64.b64encode(b"me:p@ss") in greeting:
            client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
        else:
            return
        with socket.create_connection(self.server.upstream) as upstream, suppress(OSError):
            while data := (source := select.select([client, upstream], [], [])[0][0]).recv(65536):
                (upstream if source is client else client).sendall(data)


@pytest.fixture(scope="module")
def values(control_plane):
    admin = kubeconfig.read(control_plane.kubeconfig)
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), ProxyHandler) as proxy:
        proxy.daemon_threads, proxy.upstream = True, ("127.0.0.1", urlsplit(admin.server).port)
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        yield {
            "server": f"'{admin.server}'",
            "port": proxy.upstream[1],
            "proxy": f"127.0.0.1:{proxy.server_address[1]}",
            "ca": admin.cluster["certificate-authority-data"],
            "crt": admin.user["client-certificate-data"],
            "key": admin.user["client-key-data"],
            "token": control_plane.run("kubectl", "create", "token", "default").strip(),
        }
        proxy.shutdown()


@pytest.fixture
def user_directory(values, tmp_path, monkeypatch):
    """A relative directory with the files that the kubeconfigs refer to."""
    monkeypatch.chdir(tmp_path)
    files = {name: base64.b64decode(values[name]).decode() for name in ("ca", "crt", "key")}
    files |= {"token": values["token"] + "\n", "login": '#!/bin/sh\ncat "$(dirname "$0")/$1.json"\n'}
    header = {"apiVersion": "client.authentication.k8s.io/v1", "kind": "ExecCredential"}
    certificate = {"clientCertificateData": files["crt"], "clientKeyData": files["key"]}
    files["token.json"] = json.dumps({**header, "status": {"token": values["token"]}})
    files["certificate.json"] = json.dumps({**header, "status": certificate})
    Path("user").mkdir()
    for name, text in files.items():
        Path("user", name).write_text(text)
    Path("user/login").chmod(0o755)
    return Path("user")


def whoami(session):
    review = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}
    path = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
    return session.request("POST", path, "identify the user", body=review)["status"]["userInfo"]


@pytest.mark.parametrize(("files", "encoding", "env"), CASES)
def test_forge_is_the_same_user_as_kubectl(
    control_plane, values, user_directory, monkeypatch, files, encoding, env
):
    paths = [user_directory / f"config-{number}" for number in range(len(files))]
    for path, text in zip(paths, files, strict=True):
        path.write_text(Template(text).substitute(values), encoding=encoding)
    for name in ("https_proxy", "no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    for name, value in env.items():
        monkeypatch.setenv(name, Template(value).substitute(values))
    joined = ":".join(map(str, paths))
    expected = control_plane.run(
        "env", f"KUBECONFIG={joined}", "kubectl", "--context=team", "auth", "whoami", "-ojson"
    )

    copy = Path("state/kubeconfig").absolute()
    copy.parent.mkdir()
    copy.write_bytes(kubeconfig.extract("team", {"KUBECONFIG": joined}).text())
    monkeypatch.setattr(tempfile, "tempdir", str(copy.parent))
    with closing(ApiSession("team", copy, "team")) as session:
        assert whoami(session) == json.loads(expected)["status"]["userInfo"]
        assert list(copy.parent.iterdir()) == [copy], "a key was left in a temporary file"


def test_a_rotated_token_file_is_read_again(values, user_directory):
    path, token = user_directory / "config", user_directory / "token"
    path.write_text(Template(config("tokenFile: token")).substitute(values))
    token.write_text("expired")
    with closing(ApiSession("team", path, "team")) as session:
        token.write_text(values["token"])
        assert whoami(session)["username"] == "system:serviceaccount:default:default"


class TestRealApiServer(KubeContract):
    @pytest.fixture
    def kube(self, control_plane):
        with closing(KubernetesClient(ApiSession("real", control_plane.kubeconfig, ""))) as client:
            yield client


def test_a_test_command_reaches_two_clusters_whose_contexts_have_one_name(lab):
    document = json.loads(lab.cluster.kubeconfig.read_text())
    clusters = []
    for name in ("west", "east"):
        document["contexts"][0]["context"]["namespace"] = name
        lab.write(f"{name}.json", json.dumps(document))
        clusters.append({"name": name, "driver": "existing", "kubeconfig": f"{name}.json"})
    spec = {"runtime": {"provider": "embedded"}, "clusters": clusters}
    lab.write("forge.yaml", f"{HEAD % lab.namespace}\nspec: {json.dumps(spec)}\n")

    shown = json.loads(lab.forge("test", "--", "kubectl", "config", "view", "-ojson").stdout)

    namespaces = {one["name"]: one["context"]["namespace"] for one in shown["contexts"]}
    assert (shown["current-context"], namespaces) == ("real", {"real": "west", "real-east": "east"})
