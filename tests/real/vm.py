"""Run a shell script on Debian's own kernel, under qemu's software emulation.

`python -m tests.real.vm` installs qemu and caches the kernel. The guest has no network device, and gets this
machine's sh, bash, ip, tc and busybox.
"""

import re
import shutil
import subprocess
import sys
from contextlib import AbstractContextManager
from pathlib import Path

from tests.kind import fetch

QEMU = "qemu-system-x86_64"
SUITE = "bookworm"
MODULES = (
    "llc",
    "stp",
    "bridge",
    "veth",
    "sch_htb",
    "cls_u32",
    "sch_ingress",
    "act_mirred",
    "ifb",
    "sch_netem",
)
_INIT = """#!/bin/sh
export PATH=/bin:/applets
/bin/busybox --install -s /applets
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t devtmpfs dev /dev
sh /script
poweroff -f
"""


def kernel() -> Path:
    """The folder with `vmlinuz` and MODULES, once `install` has run."""
    return fetch.cache().with_name("kernel") / SUITE


def install() -> None:
    install_missing({QEMU: "qemu-system-x86"})
    if kernel().exists():
        return
    with kernel_package("linux-image-cloud-amd64", SUITE) as tree:
        (tree / "kept").mkdir()
        next(tree.glob("boot/vmlinuz-*")).rename(tree / "kept/vmlinuz")
        for name in MODULES:
            next(tree.rglob(f"{name}.ko")).rename(tree / f"kept/{name}.ko")
        (tree / "kept").rename(kernel())


def install_missing(packages_by_program: dict[str, str]) -> None:
    for program, package in packages_by_program.items():
        if shutil.which(program) is None:
            fetch.run(["apt-get", "install", "-y", "-qq", "--no-install-recommends", package])


def kernel_package(metapackage: str, suite: str) -> AbstractContextManager[Path]:
    """Unpack the kernel that a metapackage depends on."""
    with fetch._debian_tree([metapackage], suite, kernel().parent) as tree:
        depends = fetch.run(["dpkg-deb", "--field", *map(str, tree.parent.glob("*.deb")), "Depends"])
    return fetch._debian_tree(re.findall(r"linux-image-\S+", depends), suite, kernel().parent)


def initial_tree(folder: Path, programs: tuple[str, ...]) -> Path:
    """Make the guest's first file system, with these programs of this machine."""
    root = folder / "root"
    for name in ("bin", "applets", "proc", "sys", "dev", "run", "var/run", "tmp"):
        (root / name).mkdir(parents=True)
    for name in programs:
        program = shutil.copy(shutil.which(name), root / "bin" / name)
        linked = subprocess.run(["ldd", program], capture_output=True, text=True, check=False).stdout
        for library in re.findall(r"(/\S+) \(0x", linked):
            (root / library[1:]).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(library, root / library[1:])
    return root


def pack(root: Path, init: str, script: str) -> None:
    (root / "script").write_text(script)
    (root / "init").write_text(init)
    (root / "init").chmod(0o755)
    fetch.run(["sh", "-c", "find . | busybox cpio -o -H newc > ../initrd"], root)


def boot_command(vmlinuz: Path) -> list[str]:
    """Boot the file `initrd` of the current directory, and write the file `console` there."""
    machine = ["-accel", "tcg", "-nic", "none", "-display", "none", "-no-reboot", "-serial", "file:console"]
    options = "console=ttyS0 quiet panic=-1 mitigations=off cryptomgr.notests"
    return [QEMU, *machine, "-kernel", str(vmlinuz), "-initrd", "initrd", "-append", options]


def run(script: str, folder: Path) -> str:
    """Return what the script prints. It finds the modules, not yet loaded, in /modules."""
    root = initial_tree(folder, ("sh", "bash", "ip", "tc", "busybox"))
    shutil.copytree(kernel(), root / "modules", ignore=shutil.ignore_patterns("vmlinuz"))
    pack(root, _INIT, script)
    # The guest's clock counts its instructions and skips idle time, so a busy host distorts no measurement.
    fetch.run([*boot_command(kernel() / "vmlinuz"), "-m", "256", "-icount", "shift=0,sleep=off"], folder)
    return (folder / "console").read_text(errors="replace")


if __name__ == "__main__":
    if not fetch.unsupported():
        install()
    sys.stdout.write(f"kernel: {fetch.unsupported() or kernel()}\n")
