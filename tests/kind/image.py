"""Build a KIND node image with real Kubernetes, without a registry.

`python -m tests.kind.image` downloads the Debian root file system into the cache; `build` then works offline.
The node has no systemd. Kubernetes' own images are all one small layer that links into the node's /usr,
which containerd mounts into every container.
"""

import gzip
import hashlib
import io
import json
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Mapping
from pathlib import Path

from forge.host.engine import Engine
from tests.kind import fetch

TAG = "praxis.test/node:dev"
TOOLBOX = "praxis.test/toolbox:dev"
"""An image on every node that runs the node's own programs: sh, python3, ip."""

_PACKAGES = (
    "busybox-static,containernetworking-plugins,etcd-server,iproute2,iptables,mawk,mount,procps,python3,runc"
)
_PROGRAMS = (
    *("kubeadm", "kubelet", "kubectl", "coredns"),
    *("kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy"),
)
_CNI_PLUGINS = ("ptp", "host-local", "portmap", "loopback")
_PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"
_ENTRYPOINTS = {
    "pause": ["/busybox", "sleep", "2147483647"],
    # The packaged CoreDNS is too old for kubeadm's Corefile.
    "coredns": ["/busybox", "sh", "-c", "exec coredns -conf /usr/local/share/node/Corefile"],
}


def unsupported() -> str | None:
    """Why the suites do not use this node here, if so. On cgroup v2, only one small lab has tried it."""
    if Path("/sys/fs/cgroup/cgroup.controllers").exists():
        return "this machine has cgroup v2, where the suites use the official KIND node"
    return fetch.unsupported()


def build(engine: Engine) -> None:
    """Import the image as TAG. Raises fetch.CannotFetch."""
    node = Path(__file__).parent / "node"
    files = [f"./{path.relative_to(node)}" for path in node.rglob("*") if path.is_file()]
    trees = ["-C", root_file_system(), ".", "-C", node, *files]
    programs = ["-C", fetch.kubernetes(), *_PROGRAMS, "--transform=s,^[a-z],./usr/local/bin/&,SH"]
    changes = ["-c", 'ENTRYPOINT ["/usr/local/bin/node-init"]', "-c", f"ENV {_PATH}"]
    tar = ["tar", "-c", "--mode=a+rX", *trees, *programs]
    docker = engine.argv("import", *changes, "-", TAG)
    with (
        subprocess.Popen(tar, stdout=subprocess.PIPE) as reader,
        subprocess.Popen(docker, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as importer,
        # The containerd store would take most of a minute to compress a plain archive.
        gzip.GzipFile(fileobj=importer.stdin, mode="wb", compresslevel=0, mtime=0) as stored,
    ):
        shutil.copyfileobj(reader.stdout, stored, 2**20)
    assert (reader.returncode, importer.returncode) == (0, 0)


def root_file_system() -> Path:
    """The cached Debian tree, rebuilt when this file changes. Raises fetch.CannotFetch."""
    recipe = hashlib.sha256(Path(__file__).read_bytes() + fetch.KUBERNETES.encode()).hexdigest()[:12]
    root = fetch.cache() / f"node-{recipe}"
    if not root.exists():
        root.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=root.parent) as folder:
            tree = Path(folder) / "tree"
            _install_debian(tree)
            fetch.containerd_2(tree / "usr/bin")
            _configure(tree)
            tree.rename(root)
    return root


def _install_debian(tree: Path) -> None:
    settings = tree.with_name("apt.conf")  # in a file, because a proxy address may hold a password
    keys = ("http", "https", "Check-Date", "Check-Valid-Until")
    settings.write_text(fetch.run(["apt-config", "dump", *(f"Acquire::{key}" for key in keys)]))
    options = ["--variant=essential", f"--include={_PACKAGES}", f"--aptopt={settings}"]
    options += ['--aptopt=Acquire::Retries "3"', '--aptopt=APT::Sandbox::User "root"']
    options += [f"--dpkgopt=path-exclude=/usr/share/{name}/*" for name in ("doc", "man", "locale")]
    fetch.run(["mmdebstrap", *options, "trixie", str(tree), fetch.debian_mirror()])
    (tree / "etc/apt/apt.conf.d/99mmdebstrap").unlink()


def _configure(tree: Path) -> None:
    for plugin in (tree / "usr/lib/cni").iterdir():
        if plugin.name not in _CNI_PLUGINS:
            plugin.unlink()
    for family in ("iptables", "ip6tables"):  # kube-proxy's container has no /etc/alternatives
        for suffix in ("", "-save", "-restore"):
            (tree / f"usr/local/sbin/{family}{suffix}").symlink_to("../../sbin/xtables-nft-multi")
    spec = json.loads(fetch.run(["chroot", str(tree), "ctr", "oci", "spec"]))
    spec["process"].pop("rlimits", None)  # raising them needs CAP_SYS_RESOURCE
    usr = {"destination": "/.node/usr", "source": "/usr", "type": "bind", "options": ["bind", "ro"]}
    spec["mounts"].append(usr)
    for folder in ("etc/containerd", "usr/lib/modules", "usr/local/share/node", "kind/images"):
        (tree / folder).mkdir(parents=True, exist_ok=True)
    (tree / "etc/containerd/base.json").write_text(json.dumps(spec))
    (tree / "kind/version").write_text(f"v{fetch.KUBERNETES}\n")
    (tree / "kind/images/kubernetes.tar").write_bytes(_preloaded_images(tree))


def _preloaded_images(tree: Path) -> bytes:
    """Kubernetes' images and the toolbox, in the format of `docker save`."""
    links = {"usr": ".node/usr", **{name: f"usr/{name}" for name in ("bin", "sbin", "lib", "lib64")}}
    folders = dict.fromkeys(("etc", "tmp", "run", "var", ".node", ".node/usr"))
    layer = _archive({**folders, **links, "busybox": (tree / "usr/bin/busybox").read_bytes()})
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]}
    kubeadm = [str(fetch.kubernetes() / "kubeadm"), "config", "images", "list"]
    files, manifest = {"layer.tar": layer}, []
    for reference in (*fetch.run([*kubeadm, f"--kubernetes-version={fetch.KUBERNETES}"]).split(), TOOLBOX):
        name = reference.rpartition("/")[2].partition(":")[0]
        config = {"Entrypoint": _ENTRYPOINTS.get(name), "Env": [_PATH], "Labels": {"name": name}}
        image = {"architecture": "amd64", "os": "linux", "config": config, "rootfs": rootfs}
        files[f"{name}.json"] = json.dumps(image).encode()
        manifest.append({"Config": f"{name}.json", "RepoTags": [reference], "Layers": ["layer.tar"]})
    return _archive({**files, "manifest.json": json.dumps(manifest).encode()})


def _archive(entries: Mapping[str, bytes | str | None]) -> bytes:
    """A tar archive in which bytes are a file, text is a symbolic link and None is a directory."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as archive:
        for name, content in entries.items():
            entry = tarfile.TarInfo(name)
            entry.mode = 0o755
            if isinstance(content, bytes):
                entry.size = len(content)
                archive.addfile(entry, io.BytesIO(content))
            else:
                entry.type, entry.linkname = (tarfile.SYMTYPE, content) if content else (tarfile.DIRTYPE, "")
                archive.addfile(entry)
    return out.getvalue()


if __name__ == "__main__":
    sys.stdout.write(f"node: {unsupported() or root_file_system()}\n")
