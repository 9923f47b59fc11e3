"""Run scripts on the kernel that runs the containers, and find out which modules it lacks.

With Docker Desktop, that is a virtual machine's kernel and not this machine's.
"""

import gzip
import platform
import re
from collections.abc import Collection, Sequence
from contextlib import suppress
from pathlib import Path

from forge.host.engine.client import Engine
from forge.host.engine.errors import EngineError
from forge.plan.faults.links import MODULES

PROBE = """
command -v tc >/dev/null && command -v ip >/dev/null && tc qdisc replace dev lo root pfifo || exit 1
tc qdisc replace dev lo root netem || echo sch_netem
tc qdisc replace dev lo root handle 1: htb || echo sch_htb
ip link add probe type ifb || echo ifb
if tc qdisc add dev lo clsact; then at=ingress; else echo sch_ingress; at="parent 1:"; fi
tc filter add dev lo $at u32 match u32 0 0 flowid 1: || { echo cls_u32; exit 0; }
tc filter add dev lo $at u32 match u32 0 0 action mirred egress mirror dev lo || echo act_mirred
"""
"""A shell script that prints the traffic-control kernel modules, such as sch_netem, that are missing.

It changes the loopback device, so it must run in a network namespace of its own.
"""


def missing_modules(engine: Engine, images: Sequence[str]) -> frozenset[str] | None:
    """Return the traffic-control modules that the engine's kernel lacks, or None if that is unknown.

    They are tested in one of the *images* that is present, or else looked up in this machine's files.
    """
    for image in (image for image in images if engine.image_id(image)):
        with suppress(EngineError):
            return frozenset(run_as_admin(engine, image, "none", PROBE).split())
    release = release_of(engine)
    return missing_from_files(Path("/"), release) if release == platform.release() else None


def release_of(engine: Engine) -> str:
    return engine.info("{{.Host.Kernel}}" if engine.is_podman else "{{.KernelVersion}}").strip()


def missing_from_files(root: Path, release: str, modules: Collection[str] = MODULES) -> frozenset[str] | None:
    with suppress(OSError):
        lists = (root / "lib/modules" / release / name for name in ("modules.builtin", "modules.dep"))
        text = "\n".join(path.read_text(errors="replace") for path in lists)
        return frozenset(name for name in modules if f"/{name}.ko" not in text)
    with suppress(OSError):
        config = gzip.decompress((root / "proc/config.gz").read_bytes()).decode(errors="replace")
        return frozenset(
            n for n in modules if not re.search(rf"^CONFIG_(NET_)?{n.upper()}=", config, re.MULTILINE)
        )
    return None


def admin_options(network: str, pod: str = "", *, copies_sockets: bool = False) -> list[str]:
    """Return the options of `run` for a temporary container with a root shell and NET_ADMIN.

    Args:
        network: The value of `--network`, such as `none` or `container:ID`.
        pod: The Podman pod of that container. Podman lets only a member of the pod join its network.
        copies_sockets: Whether it may copy the sockets of the processes that it sees.
    """
    options = ["--rm", f"--network={network}", "--cap-add=NET_ADMIN", "--user=0", "--entrypoint=sh"]
    if pod:
        options.append(f"--pod={pod}")
    if copies_sockets:
        # Docker's AppArmor profile hides the processes of a container that has another profile, or none.
        options += ["--cap-add=SYS_PTRACE", "--security-opt=apparmor=unconfined"]
    return options


def run_as_admin(engine: Engine, image: str, network: str, script: str, pod: str = "") -> str:
    """Run a shell script in a container with `admin_options`, and return its output. Raises EngineError."""
    return engine.run("container", "run", *admin_options(network, pod), "--", image, "-c", script)
