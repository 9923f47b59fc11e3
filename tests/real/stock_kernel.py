"""Run pytest on Debian 13's kernel, which has cgroup v2 and netem, under qemu's software emulation.

The guest has no network device. It reads this machine's files, and keeps what it writes in its own memory.
`python -m tests.real.stock_kernel` installs qemu and caches the kernel.
"""

import lzma
import os
import shlex
import subprocess
import sys
from pathlib import Path

from tests.kind import fetch
from tests.kit.guides import ROOT
from tests.real import vm

SUITE = "trixie"
PASSED = "pytest exited with 0"
_BOOT_MODULES = ("virtio_pci", "9pnet_virtio", "9p", "overlay")
_INIT = """#!/bin/sh
export PATH=/bin:/applets
/bin/busybox --install -s /applets
for module in /modules/*; do insmod "$module"; done
mkdir /host /memory /new
mount -t 9p -o ro,trans=virtio,cache=loose,msize=512000 host /host
mount -t tmpfs tmpfs /memory
mkdir /memory/upper /memory/work
mount -t overlay -o lowerdir=/host,upperdir=/memory/upper,workdir=/memory/work overlay /new
cp /script /new/script
exec switch_root /new /bin/bash /script
"""
_SCRIPT = """export PATH={path} HOME={home} PRAXIS_TEST_SKIPS=fail
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t cgroup2 -o nsdelegate cgroup2 /sys/fs/cgroup
mount -t devtmpfs dev /dev
mkdir -p /dev/pts /dev/shm /lib/modules /scratch
ln -s /proc/self/fd /dev/fd
ln -s fd/0 /dev/stdin
ln -s fd/1 /dev/stdout
ln -s fd/2 /dev/stderr
mount -t devpts devpts /dev/pts
for folder in /run /dev/shm /scratch; do mount -t tmpfs -o size=90% tmpfs $folder; done
mount --bind {modules} /lib/modules
mount --make-rshared /
echo 1 >/proc/sys/kernel/yama/ptrace_scope
ip link set lo up
cd {project}
TMPDIR=/scratch {command}
echo "pytest exited with $?"
busybox poweroff -f
"""


def kernel() -> Path:
    """The unpacked package, once `install` has run."""
    return vm.kernel().with_name(SUITE)


def install() -> None:
    vm.install_missing({vm.QEMU: "qemu-system-x86", "depmod": "kmod"})
    if kernel().exists():
        return
    with vm.kernel_package("linux-image-amd64", SUITE) as tree:
        fetch.run(["depmod", f"--basedir={tree}/usr", _version(tree)])
        tree.rename(kernel())


def _version(tree: Path) -> str:
    return next(tree.glob("usr/lib/modules/*")).name


def run_pytest(arguments: list[str], folder: Path, memory_gib: int, *, may_trace: bool = True) -> str:
    """Return the guest's console, which is also in *folder* while the guest runs.

    Without *may_trace*, Yama treats pytest as it treats an ordinary user of Ubuntu.
    """
    root = vm.initial_tree(folder, ("sh", "busybox"))
    (root / "modules").mkdir()
    where = (f"--dirname={kernel()}/usr", f"--set-version={_version(kernel())}")
    needed = fetch.run(["modprobe", *where, "--show-depends", "--all", *_BOOT_MODULES])
    for number, line in enumerate(dict.fromkeys(needed.splitlines())):
        if line.startswith("insmod"):
            packed = Path(line.split()[1]).read_bytes()
            (root / f"modules/{number:02}.ko").write_bytes(lzma.decompress(packed))
    values = {
        "path": os.environ["PATH"],
        "home": Path.home(),
        "modules": kernel() / "usr/lib/modules",
        "project": ROOT,
    }
    quoted = {name: shlex.quote(str(value)) for name, value in values.items()}
    command = shlex.join(
        [
            sys.executable,
            "-m",
            "pytest",
            "-v",
            "--color=no",
            "--tb=short",
            "--log-cli-level=INFO",
            "-ofaulthandler_timeout=0",
            *arguments,
        ]
    )
    if not may_trace:
        command = f"setpriv --bounding-set=-sys_ptrace {command}"
    vm.pack(root, _INIT, _SCRIPT.format(command=command, **quoted))
    files = "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap"
    # While the guest works, its clock counts instructions, so the emulation's slowness expires no timeout.
    machine = ["-m", f"{memory_gib}G", "-cpu", "Westmere", "-icount", "shift=0", "-virtfs", files]
    subprocess.run(
        [*vm.boot_command(next(kernel().glob("boot/vmlinuz-*"))), *machine],
        cwd=folder,
        check=True,
        timeout=4 * 3600,
    )
    return (folder / "console").read_text(errors="replace")


if __name__ == "__main__":
    if not fetch.unsupported():
        install()
    sys.stdout.write(f"kernel: {fetch.unsupported() or kernel()}\n")
