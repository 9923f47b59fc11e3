"""Real etcd, kube-apiserver and kube-controller-manager on loopback. There is no node, so pods stay Pending."""

import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from tests.kind import fetch
from tests.kit.backends import free_port
from tests.kit.certs import Authority

_START_S = 120


@dataclass(frozen=True, slots=True)
class ControlPlane:
    """kubeconfig: gives cluster-admin rights under *context*."""

    kubeconfig: Path
    context: str = "real"
    restart_api: Callable[[], None] | None = None
    helm: int = 4

    @property
    def env(self) -> dict[str, str]:
        """Variables that point praxis-forge, kubectl and helm at this cluster and away from the user's files."""
        homes = ("KUBECACHEDIR", "HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME")
        folders = (*([fetch.helm_3()] if self.helm == 3 else []), fetch.kubernetes(), os.environ["PATH"])
        return {
            "KUBECONFIG": str(self.kubeconfig),
            "PATH": os.pathsep.join(map(str, folders)),
            **{name: str(self.kubeconfig.with_name(name.lower())) for name in homes},
        }

    def run(self, *argv: str, stdin: str = "", check: bool = True) -> str:
        """Run kubectl or helm and return its output."""
        env = os.environ | self.env
        done = subprocess.run(
            argv, input=stdin, env=env, capture_output=True, text=True, check=False, timeout=120
        )
        assert not (check and done.returncode), f"{' '.join(argv)}: {done.stderr}"
        return done.stdout


@pytest.fixture(scope="session")
def control_plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    """One shared cluster: use a namespace of your own. Mark tests that use it `apiserver`."""
    if reason := fetch.unsupported():
        pytest.skip(reason)
    try:
        fetch.kubernetes()
    except fetch.CannotFetch as error:
        pytest.skip(f"{error}; `make test-real` installs it")
    with started(tmp_path_factory.mktemp("control-plane")) as cluster:
        yield cluster


@contextmanager
def started(folder: Path) -> Iterator[ControlPlane]:
    """A new cluster whose data and logs are in *folder*."""
    authority = Authority(folder)
    server = authority.leaf("127.0.0.1")
    port, etcd, peer = free_port(), f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}"
    cluster = ControlPlane(folder / "kubeconfig")
    _write_kubeconfig(cluster, authority, port)
    with ExitStack() as stack:
        running = {}

        def start(program: str, **flags: object) -> None:
            argv = [fetch.kubernetes() / program, *(f"--{k.replace('_', '-')}={v}" for k, v in flags.items())]
            with (folder / f"{program}.log").open("w") as log:
                process = stack.enter_context(subprocess.Popen(argv, stdout=log, stderr=log))
            stack.callback(process.kill)
            running[program] = process, flags

        def restart_api() -> None:
            process, flags = running["kube-apiserver"]
            process.kill()
            process.wait()
            start("kube-apiserver", **flags)
            _wait(cluster, "--raw=/readyz")

        start(
            "etcd",
            data_dir=folder / "etcd",
            listen_client_urls=etcd,
            advertise_client_urls=etcd,
            listen_peer_urls=peer,
            initial_advertise_peer_urls=peer,
            initial_cluster=f"default={peer}",
            unsafe_no_fsync="true",
        )
        start(
            "kube-apiserver",
            etcd_servers=etcd,
            bind_address="127.0.0.1",
            advertise_address="127.0.0.1",
            endpoint_reconciler_type="none",
            secure_port=port,
            tls_cert_file=server.certificate,
            tls_private_key_file=server.key,
            client_ca_file=authority.path,
            authorization_mode="RBAC",
            service_account_issuer="https://kubernetes.default.svc",
            service_account_key_file=server.certificate,
            service_account_signing_key_file=server.key,
            service_cluster_ip_range="10.96.0.0/16",
        )
        _wait(cluster, "--raw=/readyz")
        start(
            "kube-controller-manager",
            kubeconfig=cluster.kubeconfig,
            leader_elect="false",
            secure_port=0,
            root_ca_file=authority.path,
            service_account_private_key_file=server.key,
            flex_volume_plugin_dir=folder / "plugins",
        )
        _wait(cluster, "serviceaccount/default")
        yield replace(cluster, restart_api=restart_api)


def _write_kubeconfig(cluster: ControlPlane, authority: Authority, port: int) -> None:
    admin, name = authority.leaf("admin", organizations=("system:masters",)), cluster.context
    sections = {
        "cluster": {"server": f"https://127.0.0.1:{port}", "certificate-authority": str(authority.path)},
        "user": {"client-certificate": str(admin.certificate), "client-key": str(admin.key)},
        "context": {"cluster": name, "user": name},
    }
    lists = {f"{key}s": [{"name": name, key: value}] for key, value in sections.items()}
    cluster.kubeconfig.write_text(
        json.dumps({"apiVersion": "v1", "kind": "Config", "current-context": name, **lists})
    )


def _wait(cluster: ControlPlane, target: str) -> None:
    deadline = time.monotonic() + _START_S
    while not cluster.run("kubectl", "get", target, check=False):
        assert time.monotonic() < deadline, f"no {target}: see the logs in {cluster.kubeconfig.parent}"
        time.sleep(0.2)
