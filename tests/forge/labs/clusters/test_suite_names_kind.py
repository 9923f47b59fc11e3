"""A test suite with kind's names as constants runs unchanged, and a user's own cluster of such a name is safe."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.runtime_labs import write_lab
from tests.kind.fixtures import left_over
from tests.kind.image import TOOLBOX
from tests.kit.images import python_image

pytestmark = [pytest.mark.kind, pytest.mark.long]

IMAGE = "praxis.test/suite:dev"
SUITE = f"""
kubectl --context kind-hub get node hub-control-plane
kubectl --context kind-spoke get node spoke-control-plane
kind get kubeconfig --name spoke >spoke.config
kubectl --kubeconfig spoke.config --context kind-spoke get node spoke-control-plane
docker exec spoke-control-plane ctr -n k8s.io snapshots --snapshotter=native ls | grep Committed
docker exec spoke-control-plane crictl images -o json | grep {IMAGE}
"""
NATIVE = '[plugins."io.containerd.grpc.v1.cri".containerd]\n  snapshotter = "native"'


@pytest.fixture
def forge(docker, kind, tmp_path):
    path = f"{Path(kind.env['FORGE_KIND']).parent}:{kind.env['PATH']}"
    env = {**kind.env, "PATH": path, "XDG_STATE_HOME": str(tmp_path / "xdg"), "FORGE_RUNTIME": "docker"}
    python_image(docker, IMAGE)
    clusters = [
        {"name": "hub", "nodeImage": kind.node_image},
        {"name": "spoke", "nodeImage": kind.node_image, "kindConfig": {"containerdConfigPatches": [NATIVE]}},
    ]
    write_lab(
        tmp_path,
        runtime={"clusterPrefix": ""},
        images=[{"name": IMAGE, "load": ["spoke"]}],
        clusters=clusters,
    )
    return ForkedForge(tmp_path, env, timeout_s=900)


def test_a_suite_finds_its_clusters_and_an_image_on_the_native_snapshotter(forge, docker):
    before = left_over(docker)
    forge("test", "--", "sh", "-ec", SUITE)
    assert left_over(docker) == before


def test_a_users_own_cluster_of_that_name_is_left_alone(forge, docker):
    labels = ["--label=io.x-k8s.kind.cluster=hub", "--label=io.x-k8s.kind.role=control-plane"]
    node = docker.run("create", "--name=hub-control-plane", *labels, IMAGE, "python3").strip()
    try:
        said = " ".join(forge("test", "--", "true", check=8).stderr.split())
        assert "kind delete cluster --name hub" in said
        forge("down", "-v")
        forge("gc")
    finally:
        docker.run("rm", node)


SCRIPT = """
kubectl --kubeconfig build/kubeconfig --context shop-host get node host-control-plane
kubectl --kubeconfig ~/.kube/shop-member.config get node member-control-plane
ip=$(docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' member-control-plane)
grep "server: https://$ip:6443" ~/.kube/shop-member.config
"""
ASK_MEMBER = """
import base64, re, ssl, urllib.request
field = dict(re.findall(r"([\\w-]+): (\\S+)", open("/member/config").read()))
pem = {name: base64.b64decode(value).decode() for name, value in field.items() if name.endswith("-data")}
open("/dev/shm/own.pem", "w").write(pem["client-certificate-data"] + pem["client-key-data"])
tls = ssl.create_default_context(cadata=pem["certificate-authority-data"])
tls.load_cert_chain("/dev/shm/own.pem")
urllib.request.urlopen(field["server"] + "/api/v1/nodes/member-control-plane", context=tls, timeout=30)
"""


def write_shop(folder, node_image, network):
    """The member's node also mounts a file that the host's first step writes."""
    mount = {"hostPath": ".forge/runtime/hook.txt", "containerPath": "/etc/hook.txt"}
    member_nodes = [{"role": "control-plane", "extraMounts": [mount]}]
    (folder / "hook.txt").write_text("from {{ cluster.name }}")
    steps = [
        {"type": "template-file", "source": "hook.txt", "target": mount["hostPath"]},
        {"type": "secret", "name": "member", "namespace": "default", "files": {"config": "build/member"}},
    ]
    write_lab(
        folder,
        runtime={"clusterPrefix": ""},
        network=network,
        clusters=[
            {"name": "host", "context": "shop-host", "nodeImage": node_image, "stacks": ["join"]},
            {"name": "member", "nodeImage": node_image, "kindConfig": {"nodes": member_nodes}},
        ],
        kubeconfigs=[
            {"path": "~/.kube/shop-member.config", "clusters": ["member"], "address": "node"},
            {"path": "build/member", "clusters": ["member"], "address": "node"},
            {"path": "build/kubeconfig", "clusters": ["host", "member"]},
        ],
        stacks={"join": {"steps": steps}},
    )


def pod_that_asks_the_member(name):
    container = {"name": "ask", "image": TOOLBOX, "command": ["python3", "-c", ASK_MEMBER]}
    container["volumeMounts"] = [{"name": "member", "mountPath": "/member"}]
    volume = {"name": "member", "secret": {"secretName": "member"}}
    spec = {"restartPolicy": "OnFailure", "containers": [container], "volumes": [volume]}
    return json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})


@pytest.fixture
def shell(forge, kind, tmp_path):
    """Run a script as the user would, who has the kind cluster `mine` and a home folder of their own."""
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/kind").symlink_to(kind.env["FORGE_KIND"])
    (tmp_path / "shop").mkdir()
    env = {
        **forge.env,
        "HOME": str(tmp_path),
        "KUBECONFIG": "",
        "PATH": f"{tmp_path / 'bin'}:{kind.env['PATH']}",
    }
    shop = ForkedForge(tmp_path / "shop", env, timeout_s=900)

    def run(script, stdin=""):
        command = ["sh", "-ec", script]
        folder = shop.folder if shop.folder.exists() else tmp_path
        done = subprocess.run(
            command, cwd=folder, env=shop.environ, input=stdin, text=True, capture_output=True, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.strip()

    try:
        run(f"kind create cluster --name mine --image {kind.node_image}")
        yield shop, run
    finally:
        run("kind delete clusters mine host member; docker network rm --force kind both-net")


@pytest.mark.parametrize("network", [{}, {"name": "kind"}], ids=["the lab's network", "the network kind"])
def test_a_script_finds_its_contexts_and_files_beside_the_users_own_cluster(shell, kind, tmp_path, network):
    forge, run = shell
    write_shop(forge.folder, kind.node_image, network)
    users_file = (tmp_path / ".kube/config").read_bytes()

    def check(pod):
        run(SCRIPT)
        forge("test", "--", "sh", "-ec", f"{SCRIPT}kubectl --context shop-host get node host-control-plane")
        on_host = "kubectl --kubeconfig build/kubeconfig"
        run(f"{on_host} create -f-", pod_that_asks_the_member(pod))
        run(f"{on_host} wait pod/{pod} --for=jsonpath={{.status.phase}}=Succeeded --timeout=300s")

    assert "cannot reach" not in forge("up").stderr
    assert run("docker exec member-control-plane cat /etc/hook.txt") == "from host"
    joined = run(
        "docker inspect -f '{{range $name, $_ := .NetworkSettings.Networks}}{{$name}}{{end}}' host-control-plane"
    )
    assert joined == network.get("name", "both-net")
    check("first")
    forge("stop")
    forge("start")
    check("second")

    if network:
        assert "not on the lab network" in forge("fault", "delay", "member", "--by", "40ms", check=2).stderr
        run("docker network disconnect kind member-control-plane")
        forge("cluster", "delete", "host")
        shutil.rmtree(forge.folder)
    else:
        forge("cluster", "load-image", "member", IMAGE)
        forge("fault", "partition", "member")
        assert "FORGE-PREROUTING" in run("docker exec member-control-plane iptables -t mangle -S")
        forge("fault", "restore", "--all")
        run("kind delete cluster --name member")
        run(f"docker create --name member-control-plane --label io.x-k8s.kind.cluster=member {IMAGE} python3")
        assert forge.data("cluster", "list")["clusters"][1]["state"] == "gone"
        assert "is gone" in forge("cluster", "load-image", "member", IMAGE, check=1).stderr
        run("docker rm member-control-plane")
        forge("down")
    ForkedForge(tmp_path, forge.env)("gc")
    assert run("kind get clusters") == "mine"
    assert run("kubectl get nodes -oname") == "node/mine-control-plane"
    assert (tmp_path / ".kube/config").read_bytes() == users_file
    assert not (tmp_path / ".kube/shop-member.config").is_symlink()
