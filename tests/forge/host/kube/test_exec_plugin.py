"""Exec credential plugins: invocation, caching, renewal and secret-free errors."""

import json
import os
import sys
import threading
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from forge.errors import ForgeError, OperationFailed
from forge.host.kube import exec_plugin
from forge.host.kube.client import open_kube
from forge.host.kube.kubeconfig import extract, read
from forge.host.kube.session import ApiSession
from forge.plan.interfaces.clusters import ClusterAccess
from tests.forge.host.scripted_api import failure, scripted

pytestmark = pytest.mark.slow

V1 = "client.authentication.k8s.io/v1"
CANARY = "canary-7d1f-token"


def program(folder: Path, text: str, name: str = "login") -> Path:
    """Write a plugin next to the kubeconfig. `give` prints an ExecCredential; `count` counts the runs."""
    head = f"""#!{sys.executable} -S
import json, os, sys, time
info = json.loads(os.environ["KUBERNETES_EXEC_INFO"])
ran = {str(folder / "ran")!r}
with open(ran, "a") as file: file.write("x")
count = os.path.getsize(ran)
def give(version=info["apiVersion"], kind="ExecCredential", **status):
    print(json.dumps({{"apiVersion": version, "kind": kind, "status": status}}))
"""
    path = folder / name
    path.write_text(head + text)
    path.chmod(0o755)
    return path


def runs(folder: Path) -> int:
    return len((folder / "ran").read_text())


def kubeconfig(folder: Path, server: str = "http://127.0.0.1:1", cluster: Any = None, **plugin: Any) -> Path:
    """Build a kubeconfig whose context `far` gets its credentials from ./login."""
    how = {"apiVersion": V1, "command": "./login", "interactiveMode": "Never", **plugin}
    document = {
        "clusters": [{"name": "c", "cluster": {"server": server, **(cluster or {})}}],
        "users": [{"name": "u", "user": {"exec": how}}],
        "contexts": [{"name": "far", "context": {"cluster": "c", "user": "u"}}],
    }
    file = folder / "config"
    file.write_text(json.dumps(document))
    return file


def token(file: Path) -> str:
    return session_token(ApiSession("far", file, "far"))


def session_token(session: ApiSession) -> str:
    return session.client().configuration.api_key["BearerToken"].removeprefix("Bearer ")


@pytest.mark.parametrize("version", [V1, "client.authentication.k8s.io/v1beta1"])
def test_the_plugin_token_is_used(tmp_path: Path, version: str) -> None:
    program(tmp_path, f"give(token={CANARY!r})")
    assert token(kubeconfig(tmp_path, apiVersion=version)) == CANARY


def test_a_plugin_gets_its_arguments_environment_and_exec_info(tmp_path: Path) -> None:
    program(
        tmp_path,
        "give(token='/'.join([*sys.argv[1:], os.environ['WHO'], str(info['spec'])]).replace(' ', ''))",
    )
    env = [{"name": "WHO", "value": "me"}]
    found = token(kubeconfig(tmp_path, args=["get", "-x"], env=env))
    assert found == "get/-x/me/{'interactive':False}"


def test_a_plugin_gets_cluster_info_on_request(tmp_path: Path) -> None:
    program(tmp_path, "give(token=json.dumps(info['spec']['cluster'], separators=(',', ':')))")
    extensions = [{"name": "client.authentication.k8s.io/exec", "extension": {"audience": "a"}}]
    cluster = {"tls-server-name": "api.test", "extensions": extensions}
    found = json.loads(token(kubeconfig(tmp_path, cluster=cluster, provideClusterInfo=True)))
    assert found == {
        "server": "http://127.0.0.1:1",
        "tls-server-name": "api.test",
        "config": {"audience": "a"},
        "extensions": extensions,
    }


def test_a_program_on_path_is_found_there(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    folder = tmp_path / "bin"
    folder.mkdir()
    program(folder, "give(token='t')", "cloud")
    monkeypatch.setenv("PATH", f"{folder}:/usr/bin:/bin")
    assert token(kubeconfig(tmp_path, command="cloud")) == "t"


@pytest.mark.parametrize(
    ("text", "plugin", "words"),
    [
        pytest.param("sys.exit('Error: log in first')", {}, "FG0753.*returned 1. Error: log in first", id="it fails"),
        pytest.param("pass", {}, "FG0753.*failed to decode", id="it says nothing"),
        pytest.param("print('[' * 100000)", {}, "FG0753", id="it writes nonsense"),
        pytest.param("print('[]')", {}, "FG0753.*malformed response", id="it writes a list"),
        pytest.param("give(version='v9', token='t')", {}, "FG0753.*does not match client", id="it writes another version"),
        pytest.param("give()", {}, "FG0753.*neither a token nor a certificate", id="it gives nothing"),
        pytest.param("give(clientCertificateData='c')", {}, "FG0753.*with its key", id="a key is missing"),
        pytest.param("give(token='t', expirationTimestamp='soon')", {}, "FG0753.*not an RFC 3339 time", id="no time"),
        pytest.param("give(token='a b')", {}, "FG0751.*invalid characters", id="a token with a blank"),
        pytest.param("give(token='a\\r\\nX: y')", {}, "FG0751.*invalid characters", id="a header in it"),
        pytest.param("", {"apiVersion": "client.authentication.k8s.io/v1alpha1"}, "FG0751.*v1alpha1", id="too old"),
        pytest.param("", {"command": ""}, "FG0751.*no command", id="no command"),
        pytest.param("", {"interactiveMode": "Always"}, "FG0751.*needs a terminal", id="it wants a terminal"),
        pytest.param("", {"command": "no-such-cloud"}, "FG0741.*no-such-cloud", id="it is not installed"),
    ],
)  # fmt: skip
def test_a_plugin_without_credentials_reports_why(
    tmp_path: Path, text: str, plugin: dict[str, Any], words: str
) -> None:
    program(tmp_path, text)
    with pytest.raises(ForgeError, match=words):
        token(kubeconfig(tmp_path, **plugin))


def test_a_missing_plugin_shows_the_install_hint(tmp_path: Path) -> None:
    with pytest.raises(ForgeError) as caught:
        token(kubeconfig(tmp_path, command="no-such-cloud", installHint="Install it from\n  https://x.test"))
    assert caught.value.hint == "Install it from https://x.test"
    assert caught.value.exit_code == 7


def test_nothing_secret_is_in_its_errors(tmp_path: Path) -> None:
    program(tmp_path, f"give(token={CANARY!r}); print(os.environ['KEY'], file=sys.stderr); sys.exit(3)")
    with pytest.raises(OperationFailed) as caught:
        token(kubeconfig(tmp_path, env=[{"name": "KEY", "value": CANARY}]))
    error = caught.value
    assert error.why == "process returned 3. ***"
    assert CANARY not in f"{error!r} {error.hint} {error.detail}"


def test_the_credential_repr_shows_no_secret(tmp_path: Path) -> None:
    program(tmp_path, f"give(token={CANARY!r})")
    assert CANARY not in repr(exec_plugin.get_credential(read(kubeconfig(tmp_path), "far")))


def test_a_plugin_that_hangs_times_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    os.mkfifo(tmp_path / "release")
    program(tmp_path, f"open({str(tmp_path / 'release')!r}).read()")
    monkeypatch.setattr(exec_plugin, "TIMEOUT_S", 0.1)
    with pytest.raises(OperationFailed, match=r"FG0753.*did not finish within 0.1 s"):
        token(kubeconfig(tmp_path))
    (tmp_path / "release").write_text("")


def test_a_plugin_may_use_the_terminal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program(tmp_path, "give(token=input()) if count == 1 else sys.exit(1)")
    keyboard, terminal = os.openpty()
    with (
        os.fdopen(keyboard, "wb", 0) as keys,
        os.fdopen(terminal, "w") as tty,
        monkeypatch.context() as patch,
    ):
        for stream in ("stdin", "stdout", "stderr"):
            patch.setattr(sys, stream, tty)
        keys.write(b"typed\n")
        assert token(kubeconfig(tmp_path, interactiveMode="Always")) == "typed"
        with pytest.raises(OperationFailed, match="FG0753"):
            token(kubeconfig(tmp_path, interactiveMode="IfAvailable"))


def until(delta: timedelta) -> str:
    return (datetime.fromtimestamp(time.time(), UTC) + delta).isoformat().replace("+00:00", "Z")


def test_credentials_are_cached_while_valid(tmp_path: Path) -> None:
    program(tmp_path, f"give(token=str(count), expirationTimestamp={until(timedelta(hours=1))!r})")
    session = ApiSession("far", kubeconfig(tmp_path), "far")
    assert [session_token(session), token(tmp_path / "config")] == ["1", "1"]
    assert runs(tmp_path) == 1


def test_expired_credentials_are_renewed(tmp_path: Path) -> None:
    program(tmp_path, f"give(token=str(count), expirationTimestamp={until(timedelta(seconds=5))!r})")
    session = ApiSession("far", kubeconfig(tmp_path), "far")
    assert session_token(session) == "2", "so near its end it is not used"


def test_concurrent_requests_run_the_plugin_once(tmp_path: Path) -> None:
    program(tmp_path, "time.sleep(0.2); give(token=str(count))")
    file = kubeconfig(tmp_path)
    found: list[str] = []
    threads = [threading.Thread(target=lambda: found.append(token(file))) for _ in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert found == ["1"] * 8


def test_rejected_credentials_are_renewed_once(tmp_path: Path) -> None:
    program(tmp_path, "give(token=f't{count}')")
    good = ["Bearer t2"]

    def script(method: str, path: str, body: Any) -> tuple[int, Any]:
        if api.headers[-1].get("authorization") not in good:
            return failure(401, "Unauthorized", "Unauthorized")
        return 200, {"metadata": {"name": "kube-system", "uid": "u"}}

    with scripted(script) as api:
        file = kubeconfig(tmp_path, api.url)
        kube = open_kube(ClusterAccess(file, "far", api.url, api.url, b""))
        assert [kube.identity(), kube.identity()] == ["u", "u"]
        assert runs(tmp_path) == 2
        good.clear()
        with pytest.raises(OperationFailed, match=r"FG0755|not allowed"):
            kube.identity()
        assert runs(tmp_path) == 3
        kube.close()


def test_a_static_token_overrides_the_plugin(tmp_path: Path) -> None:
    file = kubeconfig(tmp_path, command="no-such-cloud")
    document = json.loads(file.read_text())
    document["users"][0]["user"]["token"] = "static"
    file.write_text(json.dumps(document))
    assert token(file) == "static"


def test_an_extracted_kubeconfig_runs_the_same_plugin(tmp_path: Path) -> None:
    program(tmp_path, "give(token='t')")
    config = extract("far", {"KUBECONFIG": str(kubeconfig(tmp_path))})
    copy = tmp_path / "elsewhere" / "kubeconfig"
    copy.parent.mkdir()
    copy.write_bytes(config.text())
    assert token(copy) == "t"
